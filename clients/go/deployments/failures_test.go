package deployments

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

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
	after.Object["spec"] = map[string]any{"paused": true, "minReadySeconds": int64(2)}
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
	if object, _, err := r.begin(t.Context(), request, &claim{began: time.Now()}); object == nil || err != nil || patches != 2 {
		t.Error("the rollout runs without its slot", err, patches)
	}
}

func TestAStartInDoubtCountsIfTheNextVersionWaits(t *testing.T) {
	r, patches := newRollouts(t, refused("2")), 0
	r.live = newRollouts(t, refused("3")).objects
	r.objects = interceptor.NewClient(r.objects.(client.WithWatch), interceptor.Funcs{
		Patch: func(context.Context, client.WithWatch, client.Object, client.Patch, ...client.PatchOption) error {
			patches++
			return apierrors.NewTimeoutError("the response is lost", 0)
		},
	})
	slot := &claim{began: time.Now()}
	if object, _, err := r.begin(t.Context(), request, slot); err != nil || patches != 1 || !r.hasStarted(t.Context(), object, slot) {
		t.Error("one turn starts two versions, or is refunded", err, patches)
	}
}

func TestAStartThatARevertOvertakesDoesNotCount(t *testing.T) {
	r := newRollouts(t, refused("2"))
	r.objects = interceptor.NewClient(r.objects.(client.WithWatch), interceptor.Funcs{
		Patch: func(ctx context.Context, objects client.WithWatch, _ client.Object, _ client.Patch, _ ...client.PatchOption) error {
			reverted := r.get(t)
			progress(true, "NewReplicaSetAvailable")(reverted)
			if err := objects.Status().Update(ctx, reverted); err != nil {
				t.Error(err)
			}
			return apierrors.NewConflict(schema.GroupResource{}, "web", errors.New("it has changed"))
		},
	})
	slot := &claim{began: time.Now()}
	if object, _, err := r.begin(t.Context(), request, slot); err != nil || slot.sent.IsZero() || r.hasStarted(t.Context(), object, slot) {
		t.Error("it counts under rate limits", err, slot.sent)
	}
}

func TestAStartInDoubtCountsIfItsObjectIsGone(t *testing.T) {
	r := newRollouts(t, refused("2"))
	r.objects = interceptor.NewClient(r.objects.(client.WithWatch), interceptor.Funcs{
		Patch: func(ctx context.Context, objects client.WithWatch, object client.Object, _ client.Patch, _ ...client.PatchOption) error {
			return errors.Join(errors.New("the response is lost"), objects.Delete(ctx, object))
		},
	})
	slot := &claim{began: time.Now()}
	if object, _, err := r.begin(t.Context(), request, slot); err != nil || !r.hasStarted(t.Context(), object, slot) {
		t.Error("a Job that has run is refunded", err)
	}
}

func TestAJobThatAWebhookSuspendsAgainIsNotDone(t *testing.T) {
	job := Job.object()
	job.SetAnnotations(map[string]string{Queue: "yes"})
	job.Object["spec"] = map[string]any{"suspend": true}
	objects := interceptor.NewClient(newRollouts(t, runs()).objects.(client.WithWatch), interceptor.Funcs{
		Patch: func(_ context.Context, _ client.WithWatch, object client.Object, _ client.Patch, _ ...client.PatchOption) error {
			return unstructured.SetNestedField(object.(*unstructured.Unstructured).Object, true, "spec", "suspend")
		},
	})
	if err := letGo(t.Context(), objects, Job, job, map[string]string{Turn: "item/1-token"}); !errors.Is(err, errStoppedAgain) || !isRefusal(err) {
		t.Error("it stays suspended without a word", err)
	}
}

func TestOnlyTheLeaseOfAStartCounts(t *testing.T) {
	r := newRollouts(t, runs())
	item, _ := r.items.Item(request)
	for token, counts := range map[willow.LeaseToken]bool{item.LeaseToken: true, "0-lost": false} {
		if r.hasStarted(t.Context(), runs(), &claim{sent: time.Now(), token: token}) != counts {
			t.Error("it should count:", token, counts)
		}
	}
}

func TestARefusalAfterAHiddenRetryLeavesAStartInDoubt(t *testing.T) {
	for _, statuses := range [][]int{{http.StatusForbidden}, {http.StatusGatewayTimeout, http.StatusForbidden}} {
		left := statuses
		server := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, _ *http.Request) {
			answer.Header().Set("Retry-After", "0")
			answer.WriteHeader(left[0])
			left = left[1:]
		}))
		defer server.Close()
		mapper := meta.NewDefaultRESTMapper(nil)
		mapper.Add(Deployment.GroupVersionKind, meta.RESTScopeNamespace)
		objects, err := client.New(&rest.Config{Host: server.URL}, client.Options{Mapper: mapper})
		if err != nil {
			t.Fatal(err)
		}
		object := refused("2")
		object.SetResourceVersion("1")
		err = letGo(t.Context(), objects, Deployment, object, map[string]string{Revision: "2"})
		if !apierrors.IsForbidden(err) || isRefusal(err) != (len(statuses) == 1) {
			t.Error(statuses, err)
		}
	}
}

func TestATurnAdmitsAnyNameIfTheStatusCannotBeChanged(t *testing.T) {
	object := refused("2")
	object.SetAnnotations(map[string]string{Queue: "yes", Revision: "2"})
	r := newRollouts(t, object)
	deny := func(context.Context, client.Client, string, client.Object, client.Patch, ...client.SubResourcePatchOption) error {
		return apierrors.NewBadRequest("a policy denies this")
	}
	r.objects = interceptor.NewClient(r.objects.(client.WithWatch), interceptor.Funcs{SubResourcePatch: deny})
	object = r.get(t)
	if err := r.change(t.Context(), object, func(annotations map[string]string) { annotations[turnAdmits] = admitting(object, "2") }); err != nil {
		t.Fatal(err)
	}
	if err := r.askForName(t.Context(), object); err != nil || own(r.get(t), turnAdmits) != "" {
		t.Error("the version may never start", err)
	}
}

func TestATurnThatNeedsACorrectionIsLeftAlone(t *testing.T) {
	object := refused("2")
	object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: "2", turnAdmits: "2/web-earlier/" + templateHash(object)})
	r := newRollouts(t, object)
	version := r.get(t).GetResourceVersion()
	if err := r.askForName(t.Context(), r.get(t)); err != nil || r.get(t).GetResourceVersion() != version {
		t.Error("a slow correction would always conflict", err)
	}
}

func TestAnAnnotationCausesNoRolloutOfAnIdleDeployment(t *testing.T) {
	object := runs()
	object.SetAnnotations(map[string]string{Queue: "yes", Revision: "1", revisionOf: "1"})
	object.Object["status"].(map[string]any)["conditions"].([]any)[0].(map[string]any)["message"] = `ReplicaSet "web-5d" has progressed.`
	object.Object["spec"].(map[string]any)["template"] = withMemory("1Gi")
	r := newRollouts(t, object)
	addReplicaSet(t, r, "1Gi", 3)
	mutate := func(ctx context.Context, inner client.WithWatch, object client.Object, patch client.Patch, options ...client.PatchOption) error {
		err := inner.Patch(ctx, object, patch, options...)
		return errors.Join(err, unstructured.SetNestedField(object.(*unstructured.Unstructured).Object, "high", "spec", "template", "spec", "priorityClassName"))
	}
	r.objects = interceptor.NewClient(r.objects.(client.WithWatch), interceptor.Funcs{Patch: mutate})
	if err := r.bind(t.Context(), r.get(t)); !errors.Is(err, errWouldRestart) || own(r.get(t), usedBy) != "" {
		t.Error("the webhook has changed its template", err)
	}
}

func TestAWebhookThatAlwaysChangesTheTemplateIsNamed(t *testing.T) {
	object := refused("2")
	object.SetAnnotations(map[string]string{Queue: "yes", Revision: withdrawn + "2"})
	r := newRollouts(t, object)
	stamp := func(ctx context.Context, inner client.WithWatch, object client.Object, patch client.Patch, options ...client.PatchOption) error {
		err := inner.Patch(ctx, object, patch, options...)
		return errors.Join(err, unstructured.SetNestedField(object.(*unstructured.Unstructured).Object, "now", "spec", "template", "metadata", "name"))
	}
	r.objects = interceptor.NewClient(r.objects.(client.WithWatch), interceptor.Funcs{Patch: stamp})
	if err := <-r.start(t); !errors.Is(err, errTemplateChanges) || own(r.get(t), Turn) != "" || r.items.(*fakeItems).refunds != 1 {
		t.Error("it gets one turn after the other", err)
	}
}

func TestAnObjectThatIsBeingDeletedGetsNoTurn(t *testing.T) {
	object := refused("2")
	object.SetFinalizers([]string{"foregroundDeletion"})
	r := newRollouts(t, object)
	if err := r.objects.Delete(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	if err := <-r.start(t); err != nil || own(r.get(t), Turn) != "" || r.items.(*fakeItems).refunds != 1 {
		t.Error("it has had a turn", err)
	}
}
