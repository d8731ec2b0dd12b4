package deployments

import (
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	willow "github.com/willow-project/willow/clients/go"
)

// refused returns a Deployment whose new version the API server refuses, as Kubernetes shows it.
func refused(revision string) *unstructured.Unstructured {
	object := Deployment.object()
	object.SetNamespace("shop")
	object.SetName("web")
	object.SetGeneration(3)
	object.SetAnnotations(map[string]string{Queue: "yes", Waiting: "2 before it", "deployment.kubernetes.io/revision": "1"})
	message := `Failed to create new replica set "web-68c9865494": replicasets.apps "web-68c9865494" is forbidden: ` +
		`ValidatingAdmissionPolicy 'willow-queue' with binding 'willow-queue' denied request: revision ` + revision +
		` waits for its turn in the queue of Willow`
	object.Object["spec"] = map[string]any{"replicas": int64(3)}
	object.Object["status"] = map[string]any{
		"observedGeneration": int64(2), "replicas": int64(3), "updatedReplicas": int64(3), "availableReplicas": int64(3),
		"conditions": []any{map[string]any{
			"type": "Progressing", "status": "False", "reason": createError, "message": message,
		}},
	}
	return object
}

func TestARefusedVersionGetsItsTurn(t *testing.T) {
	r := newRollouts(t, refused("2"))
	ended := r.start(t)
	for began := time.Now(); isHeld(Deployment, r.get(t)); time.Sleep(time.Millisecond) {
		if time.Since(began) > patience {
			t.Fatal("the object does not get its turn")
		}
	}
	object := r.get(t)
	annotations := object.GetAnnotations()
	if annotations[Revision] != "2" || annotations[Waiting] != "" || annotations[Queue] == "" {
		t.Errorf("the policy does not know that its turn has come: %v", annotations)
	}
	if _, isSet, _ := unstructured.NestedFieldNoCopy(object.Object, "spec", "paused"); isSet {
		t.Error("the pause belongs to people")
	}
	select {
	case err := <-ended:
		t.Fatal("the turn ends before Kubernetes has created the new version", err)
	case <-time.After(2 * lookEvery):
	}
	// A newer version comes during the rollout, and waits in line.
	object.Object["status"] = refused("3").Object["status"]
	if err := r.objects.Status().Update(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	mustEnd(t, ended)
}

func TestANewerVersionIsFoundBehindAnOldRefusal(t *testing.T) {
	object := refused("2")
	object.SetAnnotations(map[string]string{Queue: "yes", Revision: "2", Turn: "item/1-token"})
	r := newRollouts(t, object)
	r.objects = fake.NewClientBuilder().WithStatusSubresource(object).WithObjects(object).Build()
	turns := turns{rollouts: r, known: map[willow.ID]turn{}}
	item := willow.ItemInfo{ID: "item", KeyValues: willow.KV{"namespace": "shop", "name": "web"}}
	for _, isOld := range []bool{true, true, false} {
		if isRefusalOld(r.get(t)) != isOld {
			t.Errorf("the status should have an old refusal: %v", isOld)
		}
		turn, settlement, err := turns.lookAt(t.Context(), item)
		if err != nil || settlement != nil && settlement.Action == willow.SettleActionAck {
			t.Error("its turn ends", err)
		}
		turns.known["item"] = turn
	}
}

func TestRepairsGoFirst(t *testing.T) {
	good, broken, first, unfinished := refused("2"), refused("2"), refused("1"), refused("3")
	set := func(object *unstructured.Unstructured, field string, to int64) {
		if err := unstructured.SetNestedField(object.Object, to, "status", field); err != nil {
			t.Fatal(err)
		}
	}
	set(broken, "availableReplicas", 2)
	set(unfinished, "updatedReplicas", 1)
	first.SetAnnotations(map[string]string{Queue: "yes"})
	set(first, "availableReplicas", 0)
	for object, want := range map[*unstructured.Unstructured]bool{good: false, broken: true, first: false, unfinished: true} {
		if isBroken(Deployment, object) != want {
			t.Errorf("%v: %v", want, object.Object["status"])
		}
	}
}

func TestJobsThatBeginSuspendedWait(t *testing.T) {
	job := Job.object()
	job.Object["spec"] = map[string]any{"suspend": true}
	if isHeld(Job, job) {
		t.Error("the pause of a person looks like one of the queue")
	}
	job.SetAnnotations(map[string]string{Queue: "yes"})
	if !isHeld(Job, job) {
		t.Error("a job of the queue does not wait")
	}
	job.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token"})
	if isHeld(Job, job) {
		t.Error("a job that a person suspends during its turn waits in line again")
	}
}

func TestAStoppedJobCanReturnToTheQueue(t *testing.T) {
	job := Job.object()
	job.SetNamespace(request.Namespace)
	job.SetName(request.Name)
	job.SetAnnotations(map[string]string{Turn: "item/1-token"})
	job.Object["spec"] = map[string]any{"suspend": true}
	r := newRollouts(t, job)
	r.kind = Job
	if _, err := (&leftovers{r}).Reconcile(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	if err := r.objects.Get(t.Context(), request.NamespacedName, job); err != nil || !Job.isStopped(job) {
		t.Fatal("it does not stay stopped", err)
	}
	job.SetAnnotations(map[string]string{Queue: "yes", Turn: job.GetAnnotations()[Turn]})
	if !isHeld(Job, job) {
		t.Error("it gets no other turn")
	}
}

func TestADeletedJobRunsWhileItHasPods(t *testing.T) {
	for active, runs := range map[int64]bool{1: true, 0: false} {
		job := Job.object()
		job.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token"})
		job.Object["metadata"].(map[string]any)["deletionTimestamp"] = "2026-03-01T12:00:00Z"
		if job.Object["status"] = map[string]any{"active": active}; Job.isRunning(job) != runs {
			t.Errorf("with %d pods, it should keep its slot: %v", active, runs)
		}
	}
}

func TestACopyHasNoTurn(t *testing.T) {
	for owner, waits := range map[string]bool{"original": true, "copy": false, "": false} {
		deployment, job := refused("1"), Job.object()
		job.Object["spec"] = map[string]any{"suspend": true}
		for object, kind := range map[*unstructured.Unstructured]Kind{deployment: Deployment, job: Job} {
			object.SetUID("copy")
			object.SetAnnotations(map[string]string{Queue: "yes", Revision: "1", Turn: "old/1-token", TurnFor: owner})
			if isHeld(kind, object) != waits || kind.Kind == "Deployment" && isRefusalOld(object) == waits {
				t.Errorf("a %s with the turn of %q should wait: %v", kind.Kind, owner, waits)
			}
		}
	}
}

func TestACopyGetsATurnOfItsOwn(t *testing.T) {
	object := refused("1")
	object.SetUID("copy")
	object.SetAnnotations(map[string]string{Queue: "yes", Revision: "1", Turn: "old/1-token", TurnFor: "original"})
	r := newRollouts(t, object)
	_, _, err := r.begin(t.Context(), request, &claim{began: time.Now()})
	if annotations := r.get(t).GetAnnotations(); err != nil || annotations[TurnFor] != "copy" || annotations[Revision] != "1" {
		t.Error(annotations, err)
	}
}

func TestTurnsOfAnOlderControllerGetTheirOwner(t *testing.T) {
	for owner, want := range map[string]string{"": "mine", "original": "original"} {
		object := runs()
		object.SetUID("mine")
		object.SetAnnotations(map[string]string{Queue: "yes", Revision: "1", TurnFor: owner})
		r := newRollouts(t, object)
		_, err := (&leftovers{r}).Reconcile(t.Context(), request)
		if got := r.get(t).GetAnnotations()[TurnFor]; err != nil || got != want {
			t.Errorf("the turn of %q is for %q: %v", owner, got, err)
		}
	}
}
