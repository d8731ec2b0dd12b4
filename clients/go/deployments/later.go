package deployments

import (
	"context"
	"slices"

	willow "github.com/willow-project/willow/clients/go"
)

// Several starts can get slots together, although only some have room beside a rollout without a slot. If each counted all others, all
// would be postponed, again and again. So a start does not count later ones that have yet to claim their slots. Those count it, and look
// once more after their claims, so of two starts, at least one sees the other.

// laterStarts returns the items in flight that are after this one, and have not claimed their slots.
func (r *rollouts) laterStarts(ctx context.Context, own willow.ID) ([]willow.ItemInfo, error) {
	page, err := r.queue.Query(ctx, &willow.Search{Limit: mostSettled}, willow.InStates(willow.ItemStateInFlight))
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(page.Items, func(item willow.ItemInfo) bool { return item.ID == own })
	if at < 0 {
		return nil, nil
	}
	start := page.Items[at]
	return slices.DeleteFunc(page.Items, func(other willow.ItemInfo) bool {
		isUnclaimed := other.LeaseExpiresIn != nil && other.LeaseExpiresIn.Duration() <= lease
		if !isUnclaimed || !isAfter(other, start) {
			return true
		}
		// A rollout that has just regained its slot does not return it.
		return other.Priority >= runningPriority || r.isLocal(other) && r.mayRun(ctx, other, map[string]bool{})
	}), nil
}

// isAfter compares two items of the same page. It is true for exactly one of them.
func isAfter(item, other willow.ItemInfo) bool {
	if item.Priority != other.Priority {
		return item.Priority < other.Priority
	}
	return item.Age < other.Age || item.Age == other.Age && item.ID > other.ID
}

// stillLater returns those of the [rollouts.laterStarts] that are so now, too. They were in flight during any read in between.
func (r *rollouts) stillLater(ctx context.Context, own willow.ID, before []willow.ItemInfo) ([]willow.ItemInfo, error) {
	if len(before) == 0 {
		return nil, nil
	}
	now, err := r.laterStarts(ctx, own)
	return slices.DeleteFunc(now, func(item willow.ItemInfo) bool {
		return !slices.ContainsFunc(before, func(other willow.ItemInfo) bool { return other.ID == item.ID })
	}), err
}
