package deployments

import (
	"context"
	"strconv"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
)

// repairPriority lets the next version of a broken object go before all others.
const repairPriority = 100

// mostRepairs is how many repairs in a row go first. Otherwise, an object that changes faster than it rolls out would starve the others.
const mostRepairs = 3

// mostRollbacks is how many rollbacks keep the slot of a rollout.
const mostRollbacks = 3

// inLine adds objects to the queue, and removes deleted ones. Repairs go first.
func (r *rollouts) inLine() handler.EventHandler {
	type queue = workqueue.TypedRateLimitingInterface[reconcile.Request]
	add := func(object client.Object, priority int, to queue) {
		request := reconcile.Request{NamespacedName: client.ObjectKeyFromObject(object)}
		priorities, has := to.(priorityqueue.PriorityQueue[reconcile.Request])
		if !has {
			to.Add(request)
			return
		}
		// Without a priority, objects that have waited since before the controller started would go last.
		priorities.AddWithOpts(priorityqueue.AddOpts{Priority: &priority}, request)
	}
	return handler.Funcs{
		CreateFunc: func(_ context.Context, e event.CreateEvent, to queue) {
			add(e.Object, priorityOf(r.kind, e.Object), to)
		},
		UpdateFunc: func(ctx context.Context, e event.UpdateEvent, to queue) {
			if hidesCompletion(e.ObjectOld, e.ObjectNew) {
				go r.noteEarlierCompletion(context.WithoutCancel(ctx), e.ObjectOld.(*unstructured.Unstructured))
			}
			add(e.ObjectNew, priorityAfter(r.kind, e.ObjectOld, e.ObjectNew), to)
		},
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
	if isBroken(kind, object) && mayGoFirst(object.(*unstructured.Unstructured)) {
		return repairPriority
	}
	return 0
}

// mayGoFirst is false after too many repairs, and after a turn that has created no ReplicaSet, because such turns cannot be counted.
func mayGoFirst(object *unstructured.Unstructured) bool {
	return incompleteRollouts(object) <= mostRepairs && own(object, Revision) != withdrawn+refusedRevision(object)
}

// priorityAfter also knows that a version has just interrupted a rollout. The slot is freed before the status shows the pods of that one.
func priorityAfter(kind Kind, before, after client.Object) int {
	old, isUnstructured := before.(*unstructured.Unstructured)
	if isUnstructured && before.GetUID() == after.GetUID() && kind.isRunning(old) && refusedRevision(after) != "" {
		if object := after.(*unstructured.Unstructured); incompleteRollouts(object) > 0 && mayGoFirst(object) {
			return max(repairPriority, priorityOf(kind, after))
		}
	}
	return priorityOf(kind, after)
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
	return r.count > mostRollbacks
}

// repaired takes [repairPriority] from the item of a waiting object at the moment when its pods are back. At other times, a person may
// have set that priority.
type repaired struct{ *rollouts }

func addRepaired(manager ctrl.Manager, rollouts *rollouts, name string) error {
	if rollouts.kind.GroupVersionKind != Deployment.GroupVersionKind {
		return nil
	}
	heals := predicate.Funcs{
		CreateFunc: func(event.CreateEvent) bool { return false },
		UpdateFunc: func(e event.UpdateEvent) bool {
			return isHeld(Deployment, e.ObjectOld) && isBroken(Deployment, e.ObjectOld) && !isBroken(Deployment, e.ObjectNew)
		},
		DeleteFunc: func(event.DeleteEvent) bool { return false },
	}
	return rollouts.addHelper(manager, name+"-repaired", heals, 4, &repaired{rollouts})
}

// Reconcile looks at one Deployment.
func (r *repaired) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	waiting := willow.InStates(willow.ItemStateWaiting, willow.ItemStateDelayed)
	page, err := r.queue.Query(ctx, &willow.Search{Where: r.whereObject(request.NamespacedName)}, waiting)
	// This comes second, so that the item is not newer than the object.
	object := r.kind.object()
	if r.objects.Get(ctx, request.NamespacedName, object) != nil || !isHeld(r.kind, object) || isBroken(r.kind, object) {
		return reconcile.Result{}, nil
	}
	if err == nil && len(page.Items) > 0 && page.Items[0].Priority == repairPriority {
		_, err = r.queue.ChangeItems(ctx, willow.ChangeItemsRequest{Query: r.ifUnchanged(page.Items[0]), Priority: new(int32(0))})
	}
	if err != nil {
		// The keeper reports an outage.
		return reconcile.Result{RequeueAfter: roundTimeout}, nil
	}
	return reconcile.Result{}, nil
}

// incompleteRollouts counts the versions that have started since the last complete one. It is 0 if that is unknown.
func incompleteRollouts(object *unstructured.Unstructured) int {
	// Earlier releases write neither.
	if conditionOf(object, rolledOut) == nil && own(object, turnGeneration) == "" {
		return 0
	}
	complete := completeRevision(object)
	refused, _ := strconv.Atoi(refusedRevision(object))
	if refused > 0 && withdrawnRevision(object) == "" {
		// The annotation of the revision may come from an exported manifest.
		return refused - 1 - complete
	}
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
