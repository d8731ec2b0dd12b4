package deployments

import (
	"context"
	"fmt"
	"slices"

	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// A backup has no slots for the rollouts that began after it. They get new items with [runningPriority], which tolerate every taint.

// regainSlots adds these items after a restore, and looks after them until they are in flight.
func (k *keeper) regainSlots(ctx context.Context, taints []willow.QueryTaints) error {
	isNew, running := k.restores.noteFreeze(taints) || k.restores.isRecent(), k.places.objects()
	if !k.restores.mayLackSlots() {
		return nil
	}
	inFlight := willow.InStates(willow.ItemStateInFlight)
	for item, err := range k.queue.Items(ctx, &willow.Search{Where: k.where(), Limit: mostSettled}, inFlight) {
		if err != nil {
			return err
		}
		delete(running, keyOf(item))
	}
	waiting, err := k.waitingForSlots(ctx, k.where())
	for key, isRunning := range running {
		hasItem := slices.ContainsFunc(waiting, func(item willow.ItemInfo) bool { return keyOf(item) == key })
		if isRunning && (isNew || hasItem) {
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

// checkRegained fails if a start could take the slot of a running rollout. No toleration passes a pause that the backup had.
func (r *rollouts) checkRegained(ctx context.Context) error {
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
		isPaused := func(reason willow.Reason) bool { return reason.Reason == willow.ReasonPaused }
		if explanation.Channel != nil && slices.ContainsFunc(explanation.Channel.Reasons, isPaused) && r.mayRun(ctx, item) {
			return fmt.Errorf("%s runs without its slot, because Willow was restored with a pause for it; resume it", keyOf(item))
		}
	}
	return nil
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
