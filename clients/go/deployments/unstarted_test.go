package deployments

import (
	"context"
	"testing"
	"time"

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
		object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: revision, revisionOf: "2"})
		object.Object["status"].(map[string]any)["conditions"].([]any)[0].(map[string]any)["message"] = `ReplicaSet "web-5d" has successfully progressed.`
		r := newRollouts(t, object)
		if _, err := (&unstarted{r}).Reconcile(t.Context(), request); err != nil || own(r.get(t), Revision) != "2" || own(r.get(t), usedBy) != "2/web-5d" {
			t.Error(revision, err, r.get(t).GetAnnotations())
		}
	}
}
