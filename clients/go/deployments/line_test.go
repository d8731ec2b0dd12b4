package deployments

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
)

func TestObjectsKeepTheirPlaceWhenTheControllerStarts(t *testing.T) {
	r := newRollouts(t, refused("2"))
	broken := refused("2")
	if err := unstructured.SetNestedField(broken.Object, int64(1), "status", "availableReplicas"); err != nil {
		t.Fatal(err)
	}
	for object, want := range map[*unstructured.Unstructured]int{refused("2"): 0, broken: repairPriority} {
		queue := priorityqueue.New[reconcile.Request]("test")
		defer queue.ShutDown()
		first := event.CreateEvent{Object: object, IsInInitialList: true}
		r.inLine().Create(t.Context(), first, workqueue.TypedRateLimitingInterface[reconcile.Request](queue))
		if _, priority, _ := queue.GetWithPriority(); priority != want {
			t.Errorf("priority %d, not %d", priority, want)
		}
	}
}

func TestWhoScalesAWaitingObjectDoesNotGoFirst(t *testing.T) {
	object := refused("2")
	if err := unstructured.SetNestedField(object.Object, int64(10), "spec", "replicas"); err != nil {
		t.Fatal(err)
	}
	if isBroken(Deployment, object) {
		t.Error("it goes first")
	}
}

func TestADeletedObjectLeavesItsPlace(t *testing.T) {
	for name, test := range map[string]struct {
		object *unstructured.Unstructured
		want   string
	}{
		"there is no new one": {nil, "purge"},
		"there is a new one":  {refused("1"), "items/change"},
	} {
		var calls []string
		server := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
			calls = append(calls, strings.TrimPrefix(request.URL.Path, "/v1/queues/deployments/"))
			_, _ = answer.Write([]byte("{}"))
		}))
		defer server.Close()
		servers, err := willow.New(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		live := fake.NewClientBuilder()
		if test.object != nil {
			live.WithObjects(test.object)
		}
		r := &rollouts{kind: Deployment, live: live.Build(), queue: servers.Queue("deployments")}
		r.forget(t.Context(), request.NamespacedName)
		if !slices.Equal(calls, []string{test.want}) {
			t.Errorf("%s: %v", name, calls)
		}
	}
}

// runs returns a Deployment whose newest version runs, as after a change back to it.
func runs() *unstructured.Unstructured {
	object := refused("2")
	object.Object["status"] = map[string]any{
		"observedGeneration": object.GetGeneration(), "replicas": int64(3), "updatedReplicas": int64(3), "availableReplicas": int64(3),
		"conditions": []any{map[string]any{"type": "Progressing", "status": "True", "reason": "NewReplicaSetAvailable"}},
	}
	return object
}

func TestAnObjectThatWasChangedBackLeavesTheLine(t *testing.T) {
	paused := runs()
	if err := unstructured.SetNestedField(paused.Object, true, "spec", "paused"); err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		object *unstructured.Unstructured
		leaves bool
	}{
		"the version before runs again":   {runs(), true},
		"it has changed once more":        {refused("2"), false},
		"somebody has paused it meantime": {paused, false},
	} {
		var removed []string
		server := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
			body, _ := io.ReadAll(request.Body)
			removed = append(removed, string(body))
			_, _ = answer.Write([]byte("{}"))
		}))
		defer server.Close()
		servers, err := willow.New(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		r := &rollouts{kind: Deployment, live: fake.NewClientBuilder().WithObjects(test.object).Build(), queue: servers.Queue("deployments")}
		item := willow.ItemInfo{Revision: 7, KeyValues: willow.KV{"namespace": "shop", "name": "web"}}
		if err := r.dismiss(t.Context(), item); err != nil {
			t.Error(name, err)
		}
		// If it is added again at this moment, its item has another revision.
		if leaves := len(removed) == 1 && strings.Contains(removed[0], `"_willow_revision":{"eq":7}`); leaves != test.leaves {
			t.Errorf("%s: %v", name, removed)
		}
	}
}

func TestAnObjectThatWasChangedBackNoLongerSaysWhyItWaits(t *testing.T) {
	r := newRollouts(t, runs())
	if !isLeftover(Deployment, runs()) || isLeftover(Deployment, refused("2")) {
		t.Error("the controller cleans the wrong objects")
	}
	if _, err := (&leftovers{r}).Reconcile(t.Context(), request); err != nil {
		t.Error(err)
	}
	if text, isThere := r.get(t).GetAnnotations()[Waiting]; isThere {
		t.Errorf("it still says %q", text)
	}
}

// replicaSet returns a version of the Deployment "web", some of whose pods work.
func replicaSet(name, revision string, owner types.UID, pods, available int64) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "apps/v1", "kind": "ReplicaSet",
		"metadata": map[string]any{
			"namespace": "shop", "name": name, "labels": map[string]any{"app": "web"}, "annotations": map[string]any{revisionOf: revision},
			"ownerReferences": []any{map[string]any{
				"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": string(owner), "controller": true,
			}},
		},
		"spec":   map[string]any{"replicas": pods},
		"status": map[string]any{"replicas": pods, "readyReplicas": available, "availableReplicas": available},
	}}
}

func TestTheStatusOfAWaitingDeploymentIsRight(t *testing.T) {
	// Two versions have pods, because the version that waits has interrupted a rollout.
	object := counted(t, replicaSet("web-1", "1", "mine", 4, 3), replicaSet("web-2", "0", "mine", 1, 1), replicaSet("other", "1", "other", 9, 9))
	interrupted := map[string]int64{
		"replicas": 5, "updatedReplicas": 4, "readyReplicas": 4, "availableReplicas": 4, "unavailableReplicas": 1,
	}
	if got := podsIn(object); !maps.Equal(got, interrupted) || !isHeld(Deployment, object) || !isBroken(Deployment, object) {
		t.Errorf("%v, and not %v", got, interrupted)
	}
	// Otherwise, "kubectl rollout status" would say that the new version runs.
	object = counted(t, replicaSet("web-1", "1", "mine", 5, 5))
	none := map[string]int64{"replicas": 5, "updatedReplicas": 0, "readyReplicas": 5, "availableReplicas": 5, "unavailableReplicas": 0}
	if got := podsIn(object); !maps.Equal(got, none) || isBroken(Deployment, object) {
		t.Errorf("%v, and not %v", got, none)
	}
}

// podsIn returns the numbers of pods in the status.
func podsIn(object *unstructured.Unstructured) map[string]int64 {
	pods := map[string]int64{}
	for _, field := range []string{"replicas", "updatedReplicas", "readyReplicas", "availableReplicas", "unavailableReplicas"} {
		pods[field] = numberIn(object, 0, "status", field)
	}
	return pods
}

// counted returns a Deployment whose new version waits, after its pods were counted.
func counted(t *testing.T, sets ...client.Object) *unstructured.Unstructured {
	t.Helper()
	object := refused("3")
	object.SetUID("mine")
	object.Object["spec"] = map[string]any{"replicas": int64(5), "selector": map[string]any{"matchLabels": map[string]any{"app": "web"}}}
	_ = unstructured.SetNestedStringMap(object.Object, map[string]string{"version": "3"}, "spec", "template", "metadata", "labels")
	objects := fake.NewClientBuilder().WithStatusSubresource(object).WithObjects(append(sets, object)...).Build()
	r := &rollouts{kind: Deployment, objects: objects, live: objects}
	before := Deployment.object()
	if err := objects.Get(t.Context(), client.ObjectKeyFromObject(object), before); err != nil {
		t.Fatal(err)
	}
	if err := r.count(t.Context(), before); err != nil {
		t.Fatal(err)
	}
	after := Deployment.object()
	if err := objects.Get(t.Context(), client.ObjectKeyFromObject(object), after); err != nil {
		t.Fatal(err)
	}
	if before.GetResourceVersion() != after.GetResourceVersion() {
		t.Error("the reporter's next change would conflict")
	}
	return after
}

func TestADeletionIsNotedAfterItsEvent(t *testing.T) {
	calls := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		calls <- request.URL.Path
		_, _ = answer.Write([]byte("{}"))
	}))
	defer server.Close()
	servers, err := willow.New(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	r := &rollouts{kind: Deployment, live: fake.NewClientBuilder().Build(), queue: servers.Queue("deployments")}
	// The context of an event ends with its handler.
	ctx, cancel := context.WithCancel(t.Context())
	r.inLine().Delete(ctx, event.DeleteEvent{Object: refused("2")}, nil)
	cancel()
	select {
	case <-calls:
	case <-time.After(patience):
		t.Error("the object stays in line")
	}
}

func TestAPodThatFailsAfterTheRolloutTakesNoSlot(t *testing.T) {
	object := runs()
	object.SetAnnotations(map[string]string{Queue: "yes", revisionOf: "2"})
	r := newRollouts(t, object)
	r.restores.hasChecked.Store(true)
	if _, err := (&leftovers{r}).Reconcile(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	for _, reason := range []string{"NewReplicaSetAvailable", "DeploymentResumed", "ReplicaSetUpdated", "ProgressDeadlineExceeded"} {
		object = r.get(t)
		status := object.Object["status"].(map[string]any)
		status["availableReplicas"], status["conditions"].([]any)[0].(map[string]any)["reason"] = int64(2), reason
		if !r.needsNoTurn(object) || Deployment.isRunning(object) {
			t.Error("it takes a slot:", reason)
		}
		if object.SetAnnotations(map[string]string{Queue: "yes", revisionOf: "3"}); r.needsNoTurn(object) != (reason == "NewReplicaSetAvailable") {
			t.Error("the next version counts as complete:", reason)
		}
	}
}

func TestARollbackWithoutOldPodsIsNotTakenForComplete(t *testing.T) {
	for named, want := range map[string]bool{"1Gi": true, "2Gi": false} {
		object := runs()
		object.SetUID("uid")
		object.SetAnnotations(map[string]string{Queue: "yes", revisionOf: "3"})
		object.Object["spec"].(map[string]any)["template"] = withMemory("1Gi")
		editCondition(object, "Progressing", map[string]any{"message": `ReplicaSet "` + named + `" has successfully progressed.`})
		status := object.Object["status"].(map[string]any)
		status["availableReplicas"], status["conditions"] = int64(0), append(status["conditions"].([]any), completion("revision 2", nil))
		r := newRollouts(t, object)
		r.restores.hasChecked.Store(true)
		addReplicaSet(t, r, "1Gi", 3)
		_, err := (&leftovers{r}).Reconcile(t.Context(), request)
		if after := r.get(t); err != nil || hasCompleted(after) != want || wasTakenForComplete(object, after) == want {
			t.Error(named, after.Object["status"], err)
		}
	}
}

func TestAFailedRolloutLeavesTheQueueWithItsAnnotation(t *testing.T) {
	object := runs()
	progress(false, deadlineExceeded)(object)
	r := newRollouts(t, object)
	if r.needsNoTurn(object) {
		t.Error("it is not rechecked")
	}
	if object.SetAnnotations(nil); !r.needsNoTurn(object) {
		t.Error("it is still rechecked")
	}
}

func TestOnlyAFewRepairsInARowGoFirst(t *testing.T) {
	for revision, want := range map[string]int{"7": repairPriority, "9": repairPriority, "10": 0} {
		object := refused(revision)
		status := object.Object["status"].(map[string]any)
		status["replicas"], status["availableReplicas"] = int64(3), int64(2)
		status["conditions"] = append(status["conditions"].([]any), map[string]any{"type": rolledOut, "message": "revision 5, template a"})
		if priority := priorityOf(Deployment, object); priority != want {
			t.Errorf("revision %s has the priority %d", revision, priority)
		}
	}
}

func TestAVersionRepairsPodsThatWereNeverCreated(t *testing.T) {
	for field, count := range map[string]int64{"unavailableReplicas": 1, "replicas": 0} {
		object := refused("2")
		if object.Object["status"].(map[string]any)[field] = count; !isBroken(Deployment, object) {
			t.Errorf("with %s %d, it does not go first", field, count)
		}
	}
}

func TestTimeInTheQueueDoesNotCountTowardsTheDeadline(t *testing.T) {
	object := refused("2")
	object.Object["spec"] = map[string]any{"progressDeadlineSeconds": int64(3600)}
	for _, step := range []struct{ renewedAgo, age time.Duration }{{time.Hour, time.Hour}, {10 * time.Minute, 10 * time.Minute}, {0, 10 * time.Minute}} {
		if renewRefusal(object, time.Now().Add(-step.renewedAgo)); (errorAge(object) - step.age).Abs() > patience {
			t.Error(step, errorAge(object))
		}
	}
}

func TestAQueuedDeploymentWithoutEnoughPodsIsNotAvailable(t *testing.T) {
	object := refused("2")
	strategy := map[string]any{"rollingUpdate": map[string]any{"maxSurge": "25%", "maxUnavailable": "25%"}}
	object.Object["spec"] = map[string]any{"replicas": int64(4), "strategy": strategy}
	status := map[string]any{"conditions": []any{map[string]any{"type": "Available", "status": "True"}}}
	object.Object["status"] = status
	for _, pods := range []int64{3, 2, 4} {
		status["availableReplicas"] = pods
		if updateAvailability(object, time.Now()); hasCondition(object, "Available") != (pods >= 3) {
			t.Error(pods, status)
		}
	}
}
