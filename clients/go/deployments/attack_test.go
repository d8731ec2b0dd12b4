package deployments

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
)

// patience is how long a test waits for something that must happen. Only a failing test takes so long.
const patience = time.Minute

// held returns a Deployment that the policy holds back.
func held(uid types.UID, generation int64) *unstructured.Unstructured {
	object := Deployment.object()
	object.SetNamespace("shop")
	object.SetName("web")
	object.SetUID(uid)
	object.SetGeneration(generation)
	object.SetLabels(map[string]string{Label: "yes"})
	object.SetAnnotations(map[string]string{Held: "true", Waiting: "2 before it", "team": "shop"})
	object.Object["spec"] = map[string]any{"paused": true, "replicas": int64(1)}
	return object
}

var request = reconcile.Request{NamespacedName: types.NamespacedName{Namespace: "shop", Name: "web"}}

func newRollouts(t *testing.T, object *unstructured.Unstructured) *rollouts {
	// It renews every lease.
	server := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, _ *http.Request) {
		_, _ = answer.Write([]byte(`{"expires_in_ms": 600000}`))
	}))
	t.Cleanup(server.Close)
	servers, err := willow.New(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	r := &rollouts{
		kind: Deployment, objects: fake.NewClientBuilder().WithObjects(object).Build(), events: events.NewFakeRecorder(100),
		servers: servers, queue: servers.Queue("deployments"), items: &fakeItems{}, written: cache.NewExpiring(),
	}
	r.live = r.objects
	r.restores = &restores{rollouts: r, cluster: "main", namespace: "willow-system"}
	return r
}

// fakeItems has the same item for each object.
type fakeItems struct {
	left            []reconcile.Request
	failure         error
	yields, refunds int
}

func (f *fakeItems) Item(reconcile.Request) (willow.Delivered, bool) {
	return willow.Delivered{Item: "item", LeaseToken: "1-token"}, true
}
func (f *fakeItems) RecordFailure(_ reconcile.Request, err error) {
	if err != nil {
		f.failure = err
	}
}
func (f *fakeItems) Yield(reconcile.Request)         { f.yields++ }
func (f *fakeItems) Refund(reconcile.Request)        { f.refunds++ }
func (f *fakeItems) Leave(request reconcile.Request) { f.left = append(f.left, request) }

// start begins a turn, and returns what it ends with.
func (r *rollouts) start(t *testing.T) <-chan error {
	t.Helper()
	ended := make(chan error, 1)
	go func() {
		_, err := r.Reconcile(t.Context(), request)
		ended <- err
	}()
	for began := time.Now(); Deployment.isStopped(r.get(t)); time.Sleep(time.Millisecond) {
		if time.Since(began) > patience {
			t.Fatal("the object does not get its turn")
		}
	}
	return ended
}

func (r *rollouts) get(t *testing.T) *unstructured.Unstructured {
	t.Helper()
	object := Deployment.object()
	if err := r.objects.Get(t.Context(), request.NamespacedName, object); err != nil {
		t.Fatal(err)
	}
	return object
}

func mustEnd(t *testing.T, ended <-chan error) {
	t.Helper()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(patience):
		t.Error("the turn does not end")
	}
}

func TestATurnEndsWithItsObject(t *testing.T) {
	r := newRollouts(t, held("old", 17))
	ended := r.start(t)
	if err := r.objects.Delete(t.Context(), r.get(t)); err != nil {
		t.Fatal(err)
	}
	// The new one has the same name.
	if err := r.objects.Create(t.Context(), held("new", 1)); err != nil {
		t.Fatal(err)
	}
	mustEnd(t, ended)
	if !isHeld(Deployment, r.get(t)) {
		t.Error("the new object has not waited for its turn")
	}
}

// restarting is an API server that crashes after it has stored a change. Then it refuses changes, and its cache is behind.
type restarting struct {
	client.Client
	cached     *unstructured.Unstructured
	hasCrashed bool
}

func (s *restarting) Get(_ context.Context, _ client.ObjectKey, object client.Object, _ ...client.GetOption) error {
	s.cached.DeepCopyInto(object.(*unstructured.Unstructured))
	return nil
}

func (s *restarting) Patch(ctx context.Context, object client.Object, patch client.Patch, options ...client.PatchOption) error {
	if s.hasCrashed {
		return apierrors.NewForbidden(schema.GroupResource{}, object.GetName(), errors.New("the roles are not loaded yet"))
	}
	if err := s.Client.Patch(ctx, object, patch, options...); err != nil || len(options) > 0 {
		return err
	}
	s.hasCrashed = true
	return io.ErrUnexpectedEOF
}

func TestARolloutKeepsItsTurnIfTheResponseToItsStartIsLost(t *testing.T) {
	r := newRollouts(t, held("a", 2))
	r.objects = &restarting{Client: r.objects, cached: r.get(t)}
	object, _, err := r.begin(t.Context(), request, &claim{began: time.Now()})
	if err != nil || isHeld(Deployment, object) {
		t.Errorf("the rollout runs, but its turn ends with %v", err)
	}
}

func TestTheFailureOfAnEarlierVersionDoesNotCount(t *testing.T) {
	object := held("a", 2)
	status := map[string]any{
		"observedGeneration": int64(2), "replicas": int64(1), "conditions": []any{
			map[string]any{"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"},
		},
	}
	object.Object["status"] = status
	r := newRollouts(t, object)
	ended := r.start(t)
	for start := time.Now(); isHeld(Deployment, r.get(t)); time.Sleep(time.Millisecond) {
		if time.Since(start) > patience {
			t.Fatal("the object does not get its turn")
		}
	}
	// A controller that counted the old failure would end the turn during this time.
	time.Sleep(2 * lookEvery)
	object = r.get(t)
	object.Object["status"] = map[string]any{
		"observedGeneration": int64(2), "replicas": int64(1), "updatedReplicas": int64(1), "availableReplicas": int64(1),
	}
	if err := r.objects.Status().Update(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	mustEnd(t, ended)
}

func TestNobodyWaitsWithoutReason(t *testing.T) {
	for name, change := range map[string]func(object *unstructured.Unstructured){
		"a person has resumed it":        func(object *unstructured.Unstructured) { _ = Deployment.resume(object) },
		"a person has removed the label": func(object *unstructured.Unstructured) { object.SetLabels(nil) },
	} {
		object := held("a", 1)
		change(object)
		r := newRollouts(t, object)
		if !isLeftover(Deployment, object) {
			t.Error(name, "and nobody cares")
		}
		if _, err := (&leftovers{r}).Reconcile(t.Context(), request); err != nil {
			t.Error(name, err)
		}
		object = r.get(t)
		if annotations := object.GetAnnotations(); Deployment.isStopped(object) || len(annotations) != 1 || annotations["team"] != "shop" {
			t.Error(name, object)
		}
	}
	for name, object := range map[string]*unstructured.Unstructured{"waits": held("a", 1), "paused by a person": paused()} {
		if isLeftover(Deployment, object) {
			t.Error(name, "must stay so")
		}
	}
}

// paused returns a Deployment that a person has paused.
func paused() *unstructured.Unstructured {
	object := held("a", 1)
	object.SetAnnotations(nil)
	return object
}
