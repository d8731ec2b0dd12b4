package deployments

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// A backup has no slots for the rollouts that began after it, and a new queue has none at all. They get new items with [runningPriority],
// which tolerate every taint.

// errNotRegained says that an object has its turn, but must leave its slot to a running rollout.
var errNotRegained = errors.New("a rollout runs without its slot since Willow was restored, or its queue was deleted")

// withoutItem has the name of a running rollout whose item Willow refuses, by [*rollouts]. All kinds share their limits.
var withoutItem sync.Map

// mayLackSlots reports whether Willow's data or the queue was ever replaced.
func (r *rollouts) mayLackSlots() bool {
	return r.restores.wasRestored() || !r.places.lastReplaced().IsZero()
}

// regainSlots adds these items, and looks after them until they are in flight.
func (k *keeper) regainSlots(ctx context.Context, taints []willow.QueryTaints) error {
	isNew := k.restores.noteFreeze(taints) || k.restores.isRecent() || time.Since(k.places.lastReplaced()) < regainTime
	if !k.mayLackSlots() {
		return nil
	}
	running := k.places.objects()
	inFlight := willow.InStates(willow.ItemStateInFlight)
	for item, err := range k.queue.Items(ctx, &willow.Search{Where: k.where(), Limit: mostSettled}, inFlight) {
		if err != nil {
			return err
		}
		delete(running, keyOf(item))
		delete(k.unplaced, keyOf(item))
	}
	waiting, err := k.waitingForSlots(ctx, k.where())
	if err != nil {
		return err
	}
	unplaced, refused := map[client.ObjectKey]bool{}, ""
	for key, isRunning := range running {
		hasItem := slices.ContainsFunc(waiting, func(item willow.ItemInfo) bool { return keyOf(item) == key })
		if !isRunning || !isNew && !hasItem && !k.unplaced[key] {
			continue
		}
		if unplaced[key] = true; !hasItem {
			refused = max(refused, key.String())
		}
		k.places.tolerateAll(key)
		k.places.add(key, runningPriority)
	}
	k.unplaced = unplaced
	withoutItem.Store(k.rollouts, refused)
	return nil
}

// refusedRollout returns the name of a running rollout in this queue and cluster that has no item. It is empty if all have one.
func (r *rollouts) refusedRollout() (name string) {
	withoutItem.Range(func(of, refused any) bool {
		if other := of.(*rollouts); other.servers == r.servers && other.queue.Name() == r.queue.Name() && other.keys["cluster"] == r.keys["cluster"] {
			name = max(name, refused.(string))
		}
		return true
	})
	return name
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

// checkRegained fails if a start could take the slot of a running rollout. Its priority does not prevent this: an object with tolerations
// has a request of its own, and no toleration passes a pause that the backup had.
func (r *rollouts) checkRegained(ctx context.Context, start client.Object) error {
	if r.restores.isRecent() {
		return errTooEarly
	}
	if !r.mayLackSlots() {
		return nil
	}
	if name := r.refusedRollout(); name != "" {
		return fmt.Errorf("%w: %s has no item, as in a queue that is drained or has too many waiting items", errNotRegained, name)
	}
	items, err := r.waitingForSlots(ctx, map[string]willow.Tests{"cluster": {Eq: r.restores.cluster}})
	if err != nil {
		return err
	}
	for _, item := range items {
		explanation, err := r.queue.ExplainItem(ctx, item.ID)
		if err != nil {
			return err
		}
		var reasons []willow.Reason
		if explanation.Channel != nil {
			reasons = explanation.Channel.Reasons
		}
		isPaused := slices.ContainsFunc(reasons, func(reason willow.Reason) bool { return reason.Reason == willow.ReasonPaused })
		sharesLimit := slices.ContainsFunc(reasons, func(reason willow.Reason) bool { return r.countsIn(reason, start) })
		switch {
		case !isPaused && !sharesLimit || !r.mayRun(ctx, item):
		case isPaused:
			return fmt.Errorf("%w: %s needs `willow queue resume`", errNotRegained, keyOf(item))
		default:
			return fmt.Errorf("%w: %s goes first", errNotRegained, keyOf(item))
		}
	}
	return nil
}

// countsIn reports whether an object may count in one of the full buckets of a reason.
func (r *rollouts) countsIn(reason willow.Reason, object client.Object) bool {
	counts := func(limit willow.Blocking) bool {
		for key, own := range map[string]string{"kind": r.kind.Kind, "namespace": object.GetNamespace(), "name": object.GetName()} {
			if value, has := limit.Bucket[key]; has && value != own {
				return false
			}
		}
		return true
	}
	// A rate limit says nothing about the slots that the rollout uses all the same.
	isRate := func(limit willow.Blocking) bool { return limit.Per != nil || limit.Each != "" }
	mayShare := len(reason.DeniedBy) == 0 || slices.ContainsFunc(reason.DeniedBy, isRate) || slices.ContainsFunc(reason.DeniedBy, counts)
	return reason.Reason == willow.ReasonLimited && mayShare
}

// mayRun reports whether the object of an item may be rolling out. It can be of another kind.
func (r *rollouts) mayRun(ctx context.Context, item willow.ItemInfo) bool {
	for _, kind := range []Kind{r.kind, Deployment, Job} {
		if kind.Kind == item.KeyValues["kind"] {
			object := kind.object()
			return client.IgnoreNotFound(r.live.Get(ctx, keyOf(item), object)) != nil || kind.isRunning(object)
		}
	}
	return true
}
