package deployments

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
)

// repairPriority lets the next version of a broken object go before all others.
const repairPriority = 100

// mostRepairs is how many repairs in a row go first. Otherwise, an object that changes faster than it rolls out would starve the others.
const mostRepairs = 3

// inLine adds objects to the queue, and removes deleted ones. Repairs go first.
func (r *rollouts) inLine() handler.EventHandler {
	type queue = workqueue.TypedRateLimitingInterface[reconcile.Request]
	add := func(object client.Object, to queue) {
		request := reconcile.Request{NamespacedName: client.ObjectKeyFromObject(object)}
		priorities, has := to.(priorityqueue.PriorityQueue[reconcile.Request])
		if !has {
			to.Add(request)
			return
		}
		// Without a priority, objects that have waited since before the controller started would go last.
		priorities.AddWithOpts(priorityqueue.AddOpts{Priority: new(priorityOf(r.kind, object))}, request)
	}
	return handler.Funcs{
		CreateFunc: func(_ context.Context, e event.CreateEvent, to queue) { add(e.Object, to) },
		UpdateFunc: func(_ context.Context, e event.UpdateEvent, to queue) { add(e.ObjectNew, to) },
		DeleteFunc: func(ctx context.Context, e event.DeleteEvent, _ queue) {
			// This context ends when the function returns.
			go r.afterDeletion(context.WithoutCancel(ctx), e.Object)
		},
	}
}

func priorityOf(kind Kind, object client.Object) int {
	if typed, isUnstructured := object.(*unstructured.Unstructured); isUnstructured && kind.isPausedMidway(typed) {
		return runningPriority
	}
	if isBroken(kind, object) && incompleteRollouts(object.(*unstructured.Unstructured)) <= mostRepairs {
		return repairPriority
	}
	return 0
}

// rollbacks counts the changes of the template during a turn. They need no turn, and alternating ones would keep the slot for ever.
type rollbacks struct {
	generation int64
	template   string
	count      int
}

// areTooMany looks at the object once more.
func (r *rollbacks) areTooMany(object *unstructured.Unstructured) bool {
	if object.GetGeneration() != r.generation {
		template := templateHash(object)
		if r.template != "" && template != r.template {
			r.count++
		}
		r.generation, r.template = object.GetGeneration(), template
	}
	return r.count > mostRepairs
}

// letOthersPass delays the next version of an object that has used up its repairs. Otherwise, Willow would hand it the slot in the
// step that frees it, before the waiting requests of other kinds and clusters.
func (r *rollouts) letOthersPass(ctx context.Context, key client.ObjectKey) {
	object := r.kind.object()
	if r.objects.Get(ctx, key, object) != nil || !isHeld(r.kind, object) || incompleteRollouts(object) <= mostRepairs {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	// After a failure, it goes first this once.
	_, _ = r.queue.ChangeItems(ctx, willow.ChangeItemsRequest{Query: &willow.Search{Where: r.whereObject(key)}, Delay: new(willow.MillisOf(time.Second))})
}

// incompleteRollouts counts the versions that have started since the last complete one. It is 0 if that is unknown.
func incompleteRollouts(object *unstructured.Unstructured) int {
	message, isNoted := conditionOf(object, rolledOut)["message"].(string)
	// Earlier releases write neither.
	if !isNoted && own(object, turnGeneration) == "" {
		return 0
	}
	var complete int
	_, _ = fmt.Sscanf(message, "revision %d", &complete)
	refused, _ := strconv.Atoi(refusedRevision(object))
	return max(refused-1, revisionNumber(object)) - complete
}

// isBroken reports whether an object lacks pods that work, or has pods of two versions: its last rollout has failed, or was
// interrupted by the version that waits now.
func isBroken(kind Kind, object client.Object) bool {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	// `kubectl replace` removes the annotation.
	hadVersion := object.GetAnnotations()[revisionOf] != "" || lastRefused(object) != "" && lastRefused(object) != "1"
	if !isUnstructured || !hadVersion || kind.GroupVersionKind != Deployment.GroupVersionKind {
		return false
	}
	if lastRefused(object) == "1" && conditionOf(typed, "Available") == nil {
		// It is new, and has the annotation from an exported manifest.
		return false
	}
	// The status is older than the spec. So who scales a waiting object does not get before others.
	replicas, updated := numberIn(typed, 0, "status", "replicas"), numberIn(typed, 0, "status", "updatedReplicas")
	lacksPods := replicas == 0 && numberIn(typed, 1, "spec", "replicas") > 0 || numberIn(typed, 0, "status", "unavailableReplicas") > 0
	return lacksPods || numberIn(typed, 0, "status", "availableReplicas") < replicas || 0 < updated && updated < replicas
}
