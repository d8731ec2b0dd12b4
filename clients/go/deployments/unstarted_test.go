package deployments

import (
	"context"
	"errors"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"

	willow "github.com/willow-project/willow/clients/go"
)

func TestATurnWithoutAReplicaSetIsWithdrawn(t *testing.T) {
	object := refused("2")
	object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: "2"})
	progress(false, createError)(object)
	r := newRollouts(t, object)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := r.watch(ctx, refused("2"), time.Time{}, time.Time{}); err == nil || ctx.Err() != nil {
		t.Fatal("the rollout has not failed")
	}
	if after := r.get(t); own(after, Revision) == "2" || refusedRevision(after) != "2" {
		t.Error("it does not wait for another turn", after.GetAnnotations())
	}
	if newVersions(Deployment).Update(event.UpdateEvent{ObjectOld: object, ObjectNew: r.get(t)}) {
		t.Error("the withdrawal ends the backoff")
	}
}

func TestATurnRevealsTheErrorBehindTheRefusalOfADeploymentThatHasLeftTheQueue(t *testing.T) {
	object := refused("2")
	object.SetAnnotations(map[string]string{Revision: "2", Turn: "item/1-token"})
	r := newRollouts(t, object)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	go func() {
		defer cancel()
		for current := r.kind.object(); ctx.Err() == nil; time.Sleep(lookEvery) {
			if r.objects.Get(ctx, request.NamespacedName, current) == nil && conditionOf(current, "Progressing") == nil {
				return
			}
		}
	}()
	if err := r.watch(ctx, object, time.Time{}, time.Time{}); !errors.Is(err, context.Canceled) {
		t.Error("Kubernetes cannot report that it fails to create the ReplicaSet:", err)
	}
}

func TestATurnWithoutASlotIsWithdrawn(t *testing.T) {
	r, item, slot := claimed(t)
	if err := r.release(t.Context(), r.get(t), item, slot); err != nil {
		t.Fatal(err)
	}
	if _, err := (&unstarted{r}).Reconcile(t.Context(), request); err != nil || !hasUnusedTurn(r.get(t)) {
		t.Fatal("it loses its turn although it has a slot", err)
	}
	if err := r.queue.Release(t.Context(), item.Item, willow.LeaseRequest{LeaseToken: item.LeaseToken}); err != nil {
		t.Fatal(err)
	}
	for began := time.Now(); hasUnusedTurn(r.get(t)); time.Sleep(lookEvery) {
		if _, err := (&unstarted{r}).Reconcile(t.Context(), request); err != nil || time.Since(began) > patience {
			t.Fatal("it can begin without a slot", err)
		}
	}
}

func TestAnOldErrorAboutAReplicaSetIsRefreshed(t *testing.T) {
	object := refused("2")
	progress(false, createError)(object)
	r := newRollouts(t, object)
	if _, err := (&unstarted{r}).Reconcile(t.Context(), request); err != nil || lacksReplicaSet(r.get(t)) {
		t.Error("the version is never queued", err)
	}
}

func TestAnEarlierTurnEndsWhenANewerVersionWaits(t *testing.T) {
	object := refused("3")
	object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: "2", revisionOf: "2"})
	r := newRollouts(t, object)
	if _, err := (&unstarted{r}).Reconcile(t.Context(), request); err != nil || openRevision(r.get(t)) != "" {
		t.Error("the version begins if the newest ReplicaSet is deleted", err)
	}
}

func TestAUsedNumberAdmitsNoOtherVersion(t *testing.T) {
	object := refused("2")
	object.SetAnnotations(map[string]string{Queue: "yes", Revision: "2"})
	if binding(object) != "" {
		t.Error("a turn is bound before it is used")
	}
	conditions := []any{map[string]any{"type": "Progressing", "message": `ReplicaSet "web-5d" is progressing.`}}
	object.Object["status"] = map[string]any{"conditions": conditions}
	object.SetAnnotations(map[string]string{Queue: "yes", Revision: "2", usedBy: "2/"})
	next := refused("2")
	next.SetAnnotations(map[string]string{Queue: "yes", Revision: "2", usedBy: binding(object)})
	if binding(object) != "2/web-5d" || !isHeld(Deployment, next) {
		t.Error("another version with this number is not queued", binding(object))
	}
}

func TestACancelledTurnGoesBackToTheRunningVersion(t *testing.T) {
	for _, revision := range []string{"3", withdrawn + "3"} {
		object := runs()
		object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: revision, revisionOf: "2", turnTemplate: "cancelled"})
		object.Object["status"].(map[string]any)["conditions"].([]any)[0].(map[string]any)["message"] = `ReplicaSet "web-5d" has successfully progressed.`
		object.Object["spec"].(map[string]any)["template"] = withMemory("1Gi")
		r := newRollouts(t, object)
		// After a rollback, the status may name another ReplicaSet.
		addReplicaSet(t, r, "1Gi", 3)
		if _, err := (&unstarted{r}).Reconcile(t.Context(), request); err != nil || own(r.get(t), usedBy) != "2/1Gi" || binding(r.get(t)) != "" {
			t.Error(revision, err, r.get(t).GetAnnotations())
		}
		if own(r.get(t), turnTemplate) != templateHash(r.get(t)) {
			t.Error("the cancelled version would keep a slot if it is paused")
		}
	}
}

func TestATurnCountsAfterItsReplicaSetIsDeleted(t *testing.T) {
	turn := map[string]string{Revision: "3", Turn: "item/1-token"}
	begun, _ := replacedIn(createError, turn)
	for message, want := range map[string]bool{`Created new replica set "web-3"`: true, "Deployment is paused": false} {
		seen, _ := replacedIn("NewReplicaSetCreated", turn)
		editCondition(seen, "Progressing", map[string]any{"message": message})
		undone, _ := replacedIn("NewReplicaSetAvailable", map[string]string{revisionOf: "2"})
		r := newRollouts(t, undone)
		r.live = asStored(undone, replicaSet("web-2", "2", "mine", 3, 3), false)
		for _, object := range []client.Object{begun, seen, undone} {
			r.places.noteAll(Deployment).Create(event.CreateEvent{Object: object})
		}
		if r.hasStarted(t.Context(), begun, &claim{sent: time.Now(), token: "1-token"}) != want {
			t.Error(message)
		}
	}
}

func TestATurnWhoseVersionIsRevertedOrPausedAtOnceDoesNotCount(t *testing.T) {
	for name, revision := range map[string]string{"it is bound to the running version": "2", "it is paused": "3"} {
		begun, _ := replacedIn(createError, map[string]string{Revision: "3", Turn: "item/1-token"})
		object, _ := replacedIn("NewReplicaSetAvailable", map[string]string{Revision: revision, Turn: "item/1-token", revisionOf: "2"})
		editCondition(object, "Progressing", map[string]any{"message": `ReplicaSet "web-2" has successfully progressed.`})
		if revision == "3" {
			editCondition(object, "Progressing", map[string]any{"reason": "DeploymentPaused", "message": "Deployment is paused"})
			object.Object["spec"].(map[string]any)["paused"] = true
		}
		object.Object["status"].(map[string]any)["observedGeneration"] = object.GetGeneration()
		r := newRollouts(t, object)
		r.live = asStored(object, replicaSet("web-2", "2", "mine", 3, 3), false)
		r.places.noteAll(Deployment).Create(event.CreateEvent{Object: object})
		if r.hasStarted(t.Context(), begun, &claim{sent: time.Now(), token: "1-token"}) {
			t.Error(name)
		}
	}
}

func TestOnlyATurnThatStartsARolloutCounts(t *testing.T) {
	for name, test := range map[string]struct {
		revision                    string
		isSent, hasReplicaSet, want bool
	}{
		"it was replaced by the next version": {"", true, true, true},
		"the next version is rejected":        {withdrawn + "3", true, true, true},
		"an undo has removed its ReplicaSet":  {"4", true, false, true},
		"it is only rechecked":                {"3", false, true, false},
		"it has got no ReplicaSet":            {withdrawn + "3", true, false, false},
		"its ReplicaSet may yet come":         {"3", true, false, true},
	} {
		begun, set := replacedIn(createError, map[string]string{Revision: "3"})
		newest := map[bool]string{true: "4", false: "2"}[test.revision == "4"]
		object, _ := replacedIn(createError, map[string]string{Revision: test.revision, revisionOf: newest})
		if !test.hasReplicaSet {
			set = replicaSet("web-2", "2", "mine", 3, 3)
		}
		r, slot := newRollouts(t, object), &claim{}
		if r.live = asStored(object, set, false); test.isSent {
			slot.sent, slot.token = time.Now(), "1-token"
		}
		if r.hasStarted(t.Context(), begun, slot) != test.want {
			t.Error(name)
		}
	}
}

func TestScalingEndsNoBackoff(t *testing.T) {
	scaled, pushed := refused("2"), refused("2")
	scaled.Object["spec"] = map[string]any{"replicas": int64(4)}
	pushed.Object["spec"] = map[string]any{"replicas": int64(4), "template": map[string]any{"image": "web:3"}}
	for after, want := range map[*unstructured.Unstructured]bool{scaled: false, pushed: true} {
		after.SetGeneration(4)
		if newVersions(Deployment).Update(event.UpdateEvent{ObjectOld: refused("2"), ObjectNew: after}) != want {
			t.Error(after.Object["spec"])
		}
	}
}

func TestATurnAdmitsOnlyTheTemplateThatHadIt(t *testing.T) {
	hash := templateHash(newRollouts(t, refused("2")).get(t))
	for admits, want := range map[string][2]string{
		"2/web-68c9865494/" + hash: {"2", "2/web-68c9865494/" + hash},
		"2/web-earlier/" + hash:    {"2", "2/web-68c9865494/" + hash},
		"2/web-68c9865494/other":   {withdrawn + "2", "2/web-68c9865494/other"},
	} {
		object := refused("2")
		object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: "2", revisionOf: "1", turnAdmits: admits})
		r := newRollouts(t, object)
		if missesItsTurn(r.get(t)) {
			if err := r.correctTurn(t.Context(), r.get(t)); err != nil {
				t.Fatal(err)
			}
		}
		if got := [2]string{own(r.get(t), Revision), own(r.get(t), turnAdmits)}; got != want {
			t.Error(admits, got)
		}
	}
}

func TestAVersionThatLostItsReplicaSetIsNoLongerComplete(t *testing.T) {
	r, item, slot := claimed(t)
	if err := r.noteCompletion(t.Context(), r.get(t)); err != nil {
		t.Fatal(err)
	}
	if err := r.release(t.Context(), r.get(t), item, slot); err != nil || conditionOf(r.get(t), rolledOut) != nil {
		t.Error("its turn ends before any pod is ready", err)
	}
}

func TestAVersionWithoutATurnIsBoundToo(t *testing.T) {
	for _, revision := range []string{"", "2", withdrawn + "3"} {
		object := runs()
		object.SetAnnotations(map[string]string{Queue: "yes", Revision: revision, revisionOf: "3"})
		conditionsOf := object.Object["status"].(map[string]any)["conditions"].([]any)
		conditionsOf[0] = map[string]any{"type": "Progressing", "reason": "ReplicaSetUpdated", "message": `ReplicaSet "web-5d" is progressing.`}
		if binding(object) != "3/web-5d" {
			t.Error(revision, binding(object))
		}
		if object.SetGeneration(4); binding(object) != "" {
			t.Error(revision, "it is bound by an outdated status")
		}
	}
}

func TestAReasonBeginsWithItsCause(t *testing.T) {
	object := refused("2")
	message := `Failed to create new replica set "web-5d": replicasets.apps "web-5d" is forbidden: exceeded quota`
	object.Object["status"] = map[string]any{"conditions": []any{map[string]any{"type": "Progressing", "reason": createError, "message": message}}}
	if _, err := deploymentProgress(object); err == nil || err.Error() != "its ReplicaSet cannot be created: exceeded quota" {
		t.Error(err)
	}
}

func TestAVersionThatWasRevertedGetsNoTurn(t *testing.T) {
	object := refused("2")
	object.Object["spec"].(map[string]any)["template"] = withMemory("1Gi")
	object.Object["status"].(map[string]any)["observedGeneration"] = object.GetGeneration()
	r := newRollouts(t, object)
	addReplicaSet(t, r, "1Gi", 3)
	if mustEnd(t, r.start(t)); own(r.get(t), Revision) != "" || isHeld(Deployment, r.get(t)) {
		t.Error("the running version has had a turn", r.get(t).GetAnnotations())
	}
}

func TestAWriteThatIsUndoneIsNotRepeatedAtOnce(t *testing.T) {
	r := newRollouts(t, runs())
	for _, step := range []struct {
		value string
		want  error
	}{{"2/", nil}, {"2/web-5d", nil}, {"2/", errJustWritten}} {
		object := r.get(t)
		write := func() error {
			return r.change(t.Context(), object, func(annotations map[string]string) { annotations[usedBy] = step.value })
		}
		if err := r.throttled(object, usedBy, step.value, write); !errors.Is(err, step.want) {
			t.Error(step, err)
		}
	}
}

func TestAnEmergencyRollbackClearsTheRefusalWithoutWillow(t *testing.T) {
	object := refused("2")
	object.Object["spec"].(map[string]any)["template"] = withMemory("1Gi")
	r := newRollouts(t, object)
	r.servers, r.queue = nil, nil
	addReplicaSet(t, r, "1Gi", 3)
	if _, err := (&catchUp{r}).Reconcile(t.Context(), request); err != nil || isHeld(Deployment, r.get(t)) {
		t.Error("the next undo would be rejected", err)
	}
}

func TestATemplateHasOneHashOnAllVersionsOfKubernetes(t *testing.T) {
	before, after := runs(), runs()
	before.Object["spec"] = map[string]any{"template": map[string]any{"metadata": map[string]any{"creationTimestamp": nil}}}
	after.Object["spec"] = map[string]any{"template": map[string]any{}}
	if templateHash(before) != templateHash(after) {
		t.Error("replicas on two API servers would correct each other")
	}
}

func TestANewDeploymentFromAnExportIsNoRepair(t *testing.T) {
	object := refused("1")
	unstructured.RemoveNestedField(object.Object, "status", "replicas")
	if isBroken(Deployment, object) {
		t.Error("it goes first")
	}
}
