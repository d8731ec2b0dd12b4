package deployments

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// A backup has no slots for the rollouts that began after it. They get new items with [runningPriority], which tolerate every taint.

// errNotRegained says that an object has its turn, but must leave its slot to a running rollout.
var errNotRegained = errors.New("a rollout runs without its slot since Willow was restored")

// regainSlots adds these items after a restore, and looks after them until they are in flight.
func (k *keeper) regainSlots(ctx context.Context, taints []willow.QueryTaints) error {
	isNew := k.restores.noteFreeze(taints) || k.restores.isRecent()
	if !k.restores.mayLackSlots() {
		return nil
	}
	running := k.places.objects()
	inFlight := willow.InStates(willow.ItemStateInFlight)
	for item, err := range k.queue.Items(ctx, &willow.Search{Where: k.where(), Limit: mostSettled}, inFlight) {
		if err != nil {
			return err
		}
		delete(running, keyOf(item))
	}
	waiting, err := k.waitingForSlots(ctx, k.where())
	for key, isRunning := range running {
		isOwn := func(item willow.ItemInfo) bool { return keyOf(item) == key }
		if isRunning && (isNew || slices.ContainsFunc(waiting, isOwn)) {
			k.places.tolerateAll(key)
			k.places.add(key, runningPriority)
		}
	}
	return err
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
	if !r.restores.mayLackSlots() {
		return nil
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
	return reason.Reason == willow.ReasonLimited && (len(reason.DeniedBy) == 0 || slices.ContainsFunc(reason.DeniedBy, counts))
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
