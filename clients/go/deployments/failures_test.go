package deployments

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/event"

	willow "github.com/willow-project/willow/clients/go"
)

func TestARefusedStartHasAReasonAndAnEvent(t *testing.T) {
	for _, refusal := range []error{
		apierrors.NewBadRequest("a webhook denies this"),
		apierrors.NewInternalError(errors.New(`failed calling webhook "policy": connection refused`)),
		apierrors.NewInternalError(errors.New(`admission webhook "policy" denied the request: it has crashed`)),
		apierrors.NewInternalError(errors.New("add operation does not apply: doc is missing path")),
		apierrors.NewConflict(appsv1.Resource("deployments"), "web", errors.New(`admission webhook "policy" denied the request`)),
		apierrors.NewForbidden(appsv1.Resource("daemonsets"), "web", errors.New(`cannot patch resource "daemonsets" in API group "apps"`)),
	} {
		r := newRollouts(t, held("a", 1))
		r.objects = interceptor.NewClient(r.objects.(client.WithWatch), interceptor.Funcs{
			Patch: func(context.Context, client.WithWatch, client.Object, client.Patch, ...client.PatchOption) error {
				return refusal
			},
		})
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		_, _ = r.Reconcile(ctx, request)
		cancel()
		if failure := r.items.(*fakeItems).failure; !errors.Is(failure, refusal) {
			t.Errorf("%v: the reason is %v", refusal, failure)
		}
		if apierrors.IsForbidden(refusal) {
			// The log names a missing permission instead.
			continue
		}
		if recorded := r.events.(*events.FakeRecorder).Events; len(recorded) != 1 || !strings.Contains(<-recorded, refusal.Error()) {
			t.Errorf("%v: there is not one event with it", refusal)
		}
	}
}

func TestANewReasonIsNoNewVersion(t *testing.T) {
	after := held("a", 2)
	after.SetAnnotations(map[string]string{Held: "true", Waiting: "has failed"})
	if isNewGeneration(held("a", 1), after) {
		t.Error("the report ends the backoff")
	}
	after.Object["spec"] = map[string]any{"paused": true, "replicas": int64(2)}
	if !isNewGeneration(held("a", 1), after) {
		t.Error("a change beside the report is missed")
	}
}

func TestARefusalDoesNotEndAnEarlierDoubt(t *testing.T) {
	r := newRollouts(t, held("a", 1))
	patches := 0
	r.objects = interceptor.NewClient(r.objects.(client.WithWatch), interceptor.Funcs{
		Patch: func(ctx context.Context, objects client.WithWatch, object client.Object, patch client.Patch, options ...client.PatchOption) error {
			if len(options) > 0 {
				// A dry run.
				return nil
			}
			if patches++; patches == 1 {
				return apierrors.NewTimeoutError("etcd is slow", 0)
			}
			// The first write is stored only now.
			return errors.Join(apierrors.NewTooManyRequestsError("later"), objects.Patch(ctx, object, patch))
		},
	})
	if object, _, err := r.begin(t.Context(), request); object == nil || err != nil || patches != 2 {
		t.Error("the rollout runs without its slot", err, patches)
	}
}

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
	}
}
