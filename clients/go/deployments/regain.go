package deployments

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

// A backup has no slots for the rollouts that began after it, and a new queue has none at all. A controller that starts does not know what
// has happened before. In each case, rollouts that run without a slot get new items with [runningPriority], which tolerate every taint.

// mayLackSlots reports whether Willow's data or the queue was ever replaced, or a rollout has yet to regain its slot.
func (r *rollouts) mayLackSlots() bool {
	return r.restores.wasRestored() || !r.places.lastReplaced().IsZero() || len(r.places.withoutSlots()) > 0
}

// surveyUntilDone finds the rollouts that run without a slot when the controller starts.
func (r *rollouts) surveyUntilDone(ctx context.Context) {
	for ctx.Err() == nil {
		err := r.survey(ctx)
		if err == nil {
			close(r.surveyed)
			return
		}
		log.FromContext(ctx).V(1).Info("cannot find out whether the running rollouts have their slots", "error", err.Error())
		wait.For(ctx.Done(), time.Second)
	}
}

func (r *rollouts) survey(ctx context.Context) error {
	objects := &unstructured.UnstructuredList{}
	objects.SetGroupVersionKind(r.kind.GroupVersion().WithKind(r.kind.Kind + "List"))
	if err := r.objects.List(ctx, objects, client.UnsafeDisableDeepCopy); err != nil {
		return err
	}
	unplaced := map[client.ObjectKey]bool{}
	for i := range objects.Items {
		if object := &objects.Items[i]; own(object, Turn) != "" && r.kind.isRunning(object) {
			unplaced[client.ObjectKeyFromObject(object)] = true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	if err := r.dropInFlight(ctx, unplaced); err != nil && !errors.Is(err, willow.ErrQueueNotFound) {
		return err
	}
	r.places.setWithoutSlots(unplaced)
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
	isNew := k.restores.noteFreeze(taints) || k.restores.isRecent() || time.Since(k.places.lastReplaced()) < regainTime
	if !k.isSurveyed(ctx, time.Second) || !k.mayLackSlots() {
		return nil
	}
	running, known := map[client.ObjectKey]bool{}, k.places.withoutSlots()
	maps.Copy(running, k.places.objects())
	maps.DeleteFunc(running, func(_ client.ObjectKey, isRunning bool) bool { return !isRunning })
	for key := range known {
		// After a start, the cache has an object before its event arrives.
		if object := k.kind.object(); k.objects.Get(ctx, key, object) == nil && k.kind.isRunning(object) {
			running[key] = true
		}
	}
	if err := k.dropInFlight(ctx, running); err != nil {
		return err
	}
	waiting, err := k.waitingForSlots(ctx, k.where())
	if err != nil {
		return err
	}
	maps.DeleteFunc(running, func(key client.ObjectKey, _ bool) bool {
		return !isNew && !known[key] && !slices.ContainsFunc(waiting, func(item willow.ItemInfo) bool { return keyOf(item) == key })
	})
	k.places.setWithoutSlots(running)
	for key := range running {
		k.places.tolerateAll(key)
		k.places.add(key, runningPriority)
	}
	return nil
}

// waitingForSlots returns the waiting items that were added for running rollouts.
func (r *rollouts) waitingForSlots(ctx context.Context, where map[string]willow.Tests) ([]willow.ItemInfo, error) {
	where["_willow_priority"] = willow.Tests{Eq: int64(runningPriority)}
	page, err := r.queue.Query(ctx, &willow.Search{Where: where, Limit: mostSettled}, willow.InStates(willow.ItemStateWaiting))
	if err != nil {
		return nil, err
	}
	return page.Items, nil
}
