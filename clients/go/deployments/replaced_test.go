package deployments

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	willow "github.com/willow-project/willow/clients/go"
)

// replacedIn returns a Deployment with these annotations and only old pods, and the ReplicaSet of its template.
func replacedIn(reason string, annotations map[string]string) (object, set *unstructured.Unstructured) {
	object, set = refused("3"), replicaSet("web-3", "3", "mine", 0, 0)
	object.SetUID("mine")
	all := map[string]string{Queue: "yes", revisionOf: "3"}
	maps.Copy(all, annotations)
	object.SetAnnotations(all)
	object.Object["spec"] = map[string]any{"paused": reason == "DeploymentPaused"}
	labels := []string{"spec", "template", "metadata", "labels"}
	_ = unstructured.SetNestedStringMap(object.Object, map[string]string{"app": "web"}, labels...)
	_ = unstructured.SetNestedStringMap(set.Object, map[string]string{"app": "web", "pod-template-hash": "3"}, labels...)
	if reason != createError {
		progress(false, reason)(object)
	}
	return object, set
}

// asStored lists ReplicaSets without the empty fields that the fake client adds. It can deny every patch.
func asStored(object, set *unstructured.Unstructured, denies bool) client.Client {
	funcs := interceptor.Funcs{
		List: func(_ context.Context, _ client.WithWatch, list client.ObjectList, _ ...client.ListOption) error {
			list.(*unstructured.UnstructuredList).Items = []unstructured.Unstructured{*set}
			return nil
		},
		Get: func(ctx context.Context, objects client.WithWatch, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
			err := objects.Get(ctx, key, into)
			into.(*unstructured.Unstructured).Object["spec"] = object.DeepCopy().Object["spec"]
			return err
		},
	}
	if denies {
		funcs.Patch = func(context.Context, client.WithWatch, client.Object, client.Patch, ...client.PatchOption) error {
			return errors.New("denied")
		}
	}
	return fake.NewClientBuilder().WithObjects(object.DeepCopy()).WithInterceptorFuncs(funcs).Build()
}

func TestAnnotationsDoNotDecideWhoKeepsASlot(t *testing.T) {
	r, item, _ := claimed(t)
	for name, annotations := range map[string]map[string]string{
		"none":               nil,
		"an earlier turn":    {Turn: "old/1-token", TurnFor: "mine", Revision: "2", usedBy: "2/web-2", turnTemplate: "2"},
		"an earlier attempt": {Turn: string(item.Item) + "/1-00000000", TurnFor: "mine"},
		"another object":     {Turn: "old/1-token", TurnFor: "other", Revision: "4"},
	} {
		for _, reason := range []string{"ReplicaSetUpdated", "DeploymentPaused", createError} {
			for _, denies := range []bool{false, true} {
				object, set := replacedIn(reason, annotations)
				r.objects = asStored(object, set, denies)
				r.live = r.objects
				// Its replica has crashed long ago.
				_, aging := r.queue.Extend(t.Context(), item.Item, willow.ExtendRequest{LeaseToken: item.LeaseToken, Lease: willow.MillisOf(turnLease / 3)})
				other := &turns{rollouts: r}
				looking := errors.Join(other.look(t.Context()), other.look(t.Context()))
				after, err := r.queue.GetItem(t.Context(), item.Item)
				if err := errors.Join(aging, looking, err); err != nil || after.LeaseExpiresIn == nil || after.LeaseExpiresIn.Duration() < turnLease/2 {
					t.Fatal("it loses its slot:", name, reason, denies, err)
				}
				if now := r.get(t); !denies && reason != createError && (own(now, Turn) != turnOf(item) || !Deployment.isRunning(now) || hasUnusedTurn(now)) {
					t.Error("it is not corrected:", name, reason, now.GetAnnotations())
				}
			}
		}
	}
}

func TestAnUndoBringsBackNoOldTokenOfAFinishedRollout(t *testing.T) {
	r, item, _ := claimed(t)
	object, set := replacedIn("NewReplicaSetAvailable", map[string]string{Turn: string(item.Item) + "/1-00000000", TurnFor: "mine"})
	progress(true, "NewReplicaSetAvailable")(object)
	r.objects = asStored(object, set, false)
	r.live = r.objects
	over := turn{token: item.LeaseToken, uid: "mine", overSince: time.Now().Add(-orphanedAfter)}
	if err := (&turns{rollouts: r, known: map[willow.ID]turn{item.Item: over}}).look(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := r.queue.GetItem(t.Context(), item.Item); !errors.Is(err, willow.ErrItemNotFound) {
		t.Error("it keeps its slot", err)
	}
}

func TestAPausedTemplateWithoutAReplicaSetDoesNotRun(t *testing.T) {
	object, _ := replacedIn("DeploymentPaused", nil)
	r := newRollouts(t, object)
	r.live = asStored(object, replicaSet("web-2", "2", "mine", 1, 1), false)
	if !mayRunUnseen(object) || r.runsUnseen(t.Context(), object) {
		t.Error("it keeps its slot")
	}
}

func TestAReplacedRolloutRegainsItsSlot(t *testing.T) {
	object, _ := replacedIn("ReplicaSetUpdated", nil)
	r, line := withQueue(t, object, "")
	if r.places.regain(); line["web"] != runningPriority {
		t.Error("it runs without a slot")
	}
}

func TestALostTurnMayStillCreateItsReplicaSet(t *testing.T) {
	released := refused("2")
	released.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: "2"})
	for revision, want := range map[string]error{"2": context.DeadlineExceeded, "3": nil} {
		r := newRollouts(t, refused(revision))
		r.doubtTime = time.Hour
		ctx, cancel := context.WithTimeout(t.Context(), 3*lookEvery)
		defer cancel()
		if err := r.watch(ctx, released, time.Time{}, time.Time{}); !errors.Is(err, want) {
			t.Error(revision, err)
		}
	}
}

func TestATurnIsInDoubtWithoutItsRevision(t *testing.T) {
	released, object := refused("2"), refused("2")
	released.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: "2"})
	object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token"})
	if !admissionOf(released).isInDoubt(object, time.Hour) {
		t.Error("its slot is freed at once")
	}
}
