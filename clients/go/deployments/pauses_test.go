package deployments

import (
	"testing"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func TestOnlyAnUnfinishedRolloutRunsWhileItIsPaused(t *testing.T) {
	for updated, want := range map[int64]bool{0: false, 1: true, 3: false} {
		object := refused("2")
		object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token"})
		object.Object["spec"] = map[string]any{"paused": true, "replicas": int64(3)}
		progress(false, "DeploymentPaused")(object)
		status := object.Object["status"].(map[string]any)
		status["replicas"], status["updatedReplicas"] = int64(3), updated
		if keepsSlot, runs := Deployment.isPausedMidway(object), Deployment.isRunning(object); keepsSlot != want || runs != want {
			t.Error(updated, keepsSlot, runs)
		}
		object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: "2", revisionOf: "2", turnTemplate: templateHash(object)})
		if Deployment.isRunning(object) != (updated < 3) {
			t.Error(updated, "with its ReplicaSet, it runs as long as old pods are left")
		}
	}
}

func TestARunningRolloutGetsTheHashOfItsTemplate(t *testing.T) {
	object := refused("2")
	object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: "2", usedBy: "2/web-5d"})
	progress(false, "ReplicaSetUpdated")(object)
	conditions := object.Object["status"].(map[string]any)["conditions"].([]any)
	conditions[0].(map[string]any)["message"] = `ReplicaSet "web-5d" is progressing.`
	object.Object["spec"].(map[string]any)["template"] = withMemory("1Gi")
	r := newRollouts(t, object)
	if _, err := (&unstarted{r}).Reconcile(t.Context(), request); err != nil || own(r.get(t), turnTemplate) != "" {
		t.Error("a pause would keep a slot for a template without a ReplicaSet", err)
	}
	addReplicaSet(t, r, "1Gi", 1)
	if _, err := (&unstarted{r}).Reconcile(t.Context(), request); err != nil || own(r.get(t), turnTemplate) != templateHash(r.get(t)) {
		t.Error("a pause before its first pod frees its slot", err)
	}
}

func TestASuspendedJobKeepsNoSlot(t *testing.T) {
	job := Job.object()
	job.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token"})
	job.Object["spec"] = map[string]any{"suspend": true}
	if Job.isPausedMidway(job) {
		t.Error("it keeps its slot")
	}
}

func withMemory(memory string) map[string]any {
	return map[string]any{"spec": map[string]any{"containers": []any{
		map[string]any{"resources": map[string]any{"limits": map[string]any{"memory": memory}}},
	}}}
}

func addReplicaSet(t *testing.T, r *rollouts, memory string, pods int64) {
	t.Helper()
	set := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"replicas": pods, "template": withMemory(memory)}}}
	set.SetGroupVersionKind(Deployment.GroupVersion().WithKind("ReplicaSet"))
	set.SetNamespace("shop")
	set.SetName(memory)
	set.SetOwnerReferences([]meta.OwnerReference{*meta.NewControllerRef(r.get(t), Deployment.GroupVersionKind)})
	if err := r.objects.Create(t.Context(), set); err != nil {
		t.Fatal(err)
	}
}

func TestAnOutdatedStatusFreesNoPausedSlot(t *testing.T) {
	for oldPods, want := range map[int64]bool{0: false, 3: true} {
		object := refused("2")
		object.SetUID("uid")
		object.Object["spec"] = map[string]any{"paused": true, "replicas": int64(3), "template": withMemory("2Gi")}
		editCondition(object, "Progressing", map[string]any{"reason": "DeploymentPaused"})
		r := newRollouts(t, object)
		addReplicaSet(t, r, "1Gi", oldPods)
		addReplicaSet(t, r, "2Gi", 1)
		if keepsSlot := r.runsUnseen(t.Context(), r.get(t)); keepsSlot != want {
			t.Error(oldPods, keepsSlot)
		}
	}
}

func TestAMissingPodKeepsAPausedSlotOnlyIfItIsOld(t *testing.T) {
	for oldPods, want := range map[int64]bool{0: false, 1: true} {
		object := refused("2")
		object.SetUID("uid")
		object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token"})
		object.Object["spec"] = map[string]any{"paused": true, "replicas": int64(2), "template": withMemory("2Gi")}
		progress(true, "DeploymentPaused")(object)
		object.Object["status"].(map[string]any)["unavailableReplicas"] = int64(1)
		r := newRollouts(t, object)
		addReplicaSet(t, r, "1Gi", oldPods)
		addReplicaSet(t, r, "2147483648", 2)
		if keepsSlot := Deployment.isRunning(object) || r.runsUnseen(t.Context(), r.get(t)); keepsSlot != want {
			t.Error(oldPods, keepsSlot)
		}
	}
}
