package deployments

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// checkOrder fails if a start would take the slot of one that was postponed for lack of room, and has room now. Otherwise, the first delay
// to end would win. It ends their delays, so that Willow decides between them all, with its priorities and shares and `willow item front`.
func (r *rollouts) checkOrder(ctx context.Context, start *willow.ItemInfo, running []willow.ItemInfo, postponedFor time.Duration) error {
	page, err := r.queue.Query(ctx, &willow.Search{Limit: mostSettled}, willow.InStates(willow.ItemStateDelayed))
	if err != nil {
		return err
	}
	postponed := slices.DeleteFunc(page.Items, func(other willow.ItemInfo) bool {
		// An operator has set any longer delay.
		return !strings.Contains(other.Reason, errNotRegained.Error()) || other.DueIn == nil || other.DueIn.Duration() > postponedFor
	})
	if len(postponed) == 0 || r.hasReturnedEnough(start) {
		return nil
	}
	if err := r.leaveRoom(ctx, start, start, slices.Concat(running, postponed)); !errors.Is(err, errNotRegained) {
		return err
	}
	postponed = slices.DeleteFunc(postponed, func(other willow.ItemInfo) bool {
		return errors.Is(r.leaveRoom(ctx, &other, start, running), errNotRegained)
	})
	if err := r.leaveRoom(ctx, start, start, slices.Concat(running, postponed)); !errors.Is(err, errNotRegained) {
		return err
	}
	for _, other := range postponed {
		_, err := r.queue.ChangeItems(ctx, willow.ChangeItemsRequest{Item: other.ID, Delay: new(willow.Millis(0))})
		if err != nil && !isRefusedByWillow(err) {
			return err
		}
	}
	return r.returnItem(start)
}
