package deployments

import (
	"context"
	"errors"
	"maps"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

// A backup has no slots for the rollouts that began after it, and a new queue has none at all. A lease expires in a long outage, a share
// preempts, a failed rollout can recover, and a controller that starts does not know what has happened before. In each case, rollouts that run
// without a slot get items with [runningPriority], which tolerate every taint.

// isRegaining reports whether Willow's data or the queue was replaced within [regainTime].
func (r *rollouts) isRegaining() bool {
	return r.restores.isRecent() || time.Since(r.places.lastReplaced()) < regainTime
}

// mayRegain reports whether an object needs a slot, and has not left the queue. One that has left keeps the annotations of its last turn.
func (r *rollouts) mayRegain(object *unstructured.Unstructured) bool {
	return isSelected(object) && r.kind.needsSlot(object)
}

// surveyUntilDone finds the rollouts that run without a slot when the controller starts.
func (r *rollouts) surveyUntilDone(ctx context.Context) {
	for isKnown, isDone := false, false; ctx.Err() == nil; wait.For(ctx.Done(), time.Second) {
		var unknown, failure error
		if !isKnown {
			unknown = r.noticeEarlierLoss(ctx)
			isKnown = unknown == nil
			r.isLossUnknown.Store(!isKnown)
		}
		// Running rollouts must not wait for the record, because other clusters do not.
		if !isDone {
			failure = r.survey(ctx)
			if isDone = failure == nil; isDone {
				close(r.surveyed)
			}
		}
		if isKnown && isDone {
			return
		}
		log.FromContext(ctx).V(1).Info("cannot find out whether the running rollouts have their slots", "error", errors.Join(unknown, failure).Error())
	}
}

// cached returns all objects of the kind. They must not be changed.
func (r *rollouts) cached(ctx context.Context) ([]unstructured.Unstructured, error) {
	objects := &unstructured.UnstructuredList{}
	objects.SetGroupVersionKind(r.kind.GroupVersion().WithKind(r.kind.Kind + "List"))
	err := r.objects.List(ctx, objects, client.UnsafeDisableDeepCopy)
	return objects.Items, err
}

func (r *rollouts) survey(ctx context.Context) error {
	began := time.Now()
	objects, err := r.cached(ctx)
	if err != nil {
		return err
	}
	unplaced := map[client.ObjectKey]bool{}
	for i := range objects {
		if object := &objects[i]; r.mayRegain(object) {
			unplaced[client.ObjectKeyFromObject(object)] = true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	if err := r.dropInFlight(ctx, unplaced); err != nil && !errors.Is(err, willow.ErrQueueNotFound) {
		return err
	}
	r.places.setWithoutSlots(unplaced, began)
	return nil
}

// isSurveyed waits for [rollouts.survey], at most for this long.
func (r *rollouts) isSurveyed(ctx context.Context, patience time.Duration) bool {
	if r.surveyed == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case <-r.surveyed:
	case <-ctx.Done():
	}
	select {
	case <-r.surveyed:
		return true
	default:
		return false
	}
}

// dropInFlight removes the objects that have a slot.
func (r *rollouts) dropInFlight(ctx context.Context, objects map[client.ObjectKey]bool) error {
	if len(objects) == 0 {
		return nil
	}
	inFlight := willow.InStates(willow.ItemStateInFlight)
	for item, err := range r.queue.Items(ctx, &willow.Search{Where: r.where(), Limit: mostSettled}, inFlight) {
		if err != nil {
			return err
		}
		delete(objects, keyOf(item))
	}
	return nil
}

// regainSlots adds the items of rollouts without a slot, and looks after them until they are in flight.
func (k *keeper) regainSlots(ctx context.Context, taints []willow.QueryTaints) error {
	isNew := k.restores.noteFreeze(taints) || k.isRegaining()
	if !k.isSurveyed(ctx, time.Second) {
		return nil
	}
	began := time.Now()
	running, err := k.lackingSlots(ctx, isNew)
	if err != nil {
		return err
	}
	k.places.setWithoutSlots(running, began)
	for key := range running {
		k.places.tolerateAll(key)
		k.places.add(key, runningPriority)
	}
	return k.announce(ctx, running)
}

// lackingSlots returns the running objects that must regain a slot. Others may run without one, because they have bypassed the queue.
func (r *rollouts) lackingSlots(ctx context.Context, areAllLost bool) (map[client.ObjectKey]bool, error) {
	// After a start, the cache has an object before its event arrives.
	known, candidates := r.places.withoutSlots(), map[client.ObjectKey]bool{}
	maps.Copy(candidates, r.places.objects())
	maps.Copy(candidates, known)
	lacking, others, turns := map[client.ObjectKey]bool{}, map[client.ObjectKey]bool{}, map[client.ObjectKey]willow.ID{}
	for key, mayRun := range candidates {
		object := r.kind.object()
		switch {
		case !mayRun || r.objects.Get(ctx, key, object, client.UnsafeDisableDeepCopy) != nil || !r.mayRegain(object):
		// A pause has no end, and a replica of an earlier release frees its slot.
		case areAllLost || known[key] || r.kind.isStopped(object) || r.places.hasRecovered(key):
			lacking[key] = true
		// A failed rollout seems to run until Kubernetes has seen its last change.
		case !hasMissedDeadline(object):
			others[key], turns[key] = true, itemOfTurn(object)
		}
	}
	if err := r.dropInFlight(ctx, others); err != nil {
		return nil, err
	}
	if err := r.addReturned(ctx, others, lacking); err != nil {
		return nil, err
	}
	for key := range others {
		if !lacking[key] && r.wasPurged(ctx, turns[key]) {
			lacking[key] = true
		}
	}
	return lacking, r.dropInFlight(ctx, lacking)
}

// wasPurged reports whether an item was removed while it waited. Unlike a cancellation, that is not meant to free a slot.
func (r *rollouts) wasPurged(ctx context.Context, item willow.ID) bool {
	if item == "" {
		return false
	}
	job, err := r.queue.Jobs().Get(ctx, item)
	return err == nil && job.State == willow.JobStatePurged
}

// addReturned finds the running objects whose items are back in the queue, for example because their leases have expired.
func (r *rollouts) addReturned(ctx context.Context, running, to map[client.ObjectKey]bool) error {
	if len(running) == 0 {
		return nil
	}
	returned := willow.InStates(willow.ItemStateWaiting, willow.ItemStateDelayed)
	for field, test := range map[string]willow.Tests{"_willow_attempts": {Gt: int64(0)}, "_willow_priority": {Eq: int64(runningPriority)}} {
		where := r.where()
		where[field] = test
		for item, err := range r.queue.Items(ctx, &willow.Search{Where: where, Limit: mostSettled}, returned) {
			if err != nil {
				return err
			}
			if running[keyOf(item)] {
				to[keyOf(item)] = true
			}
		}
	}
	return nil
}

// correctPriority takes [runningPriority] from the item of a rollout that no longer runs, because other clusters would leave room for it.
// It also raises an item that the work queue has brought back after a loss, which all later versions would overtake.
func (r *rollouts) correctPriority(ctx context.Context, item willow.ItemInfo, object *unstructured.Unstructured) error {
	// The retry of a failed repair keeps its priority through later versions.
	isUsedUp := item.Priority == repairPriority && !mayGoFirst(object)
	if item.Priority != runningPriority && item.Priority != handler.LowPriority && !isUsedUp {
		return nil
	}
	_, err := r.queue.ChangeItems(ctx, willow.ChangeItemsRequest{Query: r.ifUnchanged(item), Priority: new(int32(priorityOf(r.kind, object)))})
	return err
}
