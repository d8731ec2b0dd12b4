package deployments

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// checkOrder fails if a start would take the slot of one that is before it, and was postponed for lack of room.
// Otherwise, the first delay to end would win. Those that still lack room beside the `running` rollouts without a slot hold nobody back.
func (r *rollouts) checkOrder(ctx context.Context, start *willow.ItemInfo, read time.Time, running []willow.ItemInfo) error {
	page, err := r.queue.Query(ctx, &willow.Search{Limit: mostSettled}, willow.InStates(willow.ItemStateDelayed))
	if err != nil {
		return err
	}
	earlier := slices.DeleteFunc(page.Items, func(other willow.ItemInfo) bool {
		return !strings.Contains(other.Reason, errNotRegained.Error()) || !isBefore(other, start, read)
	})
	if len(earlier) == 0 {
		return nil
	}
	if err := r.leaveRoom(ctx, start, start, slices.Concat(running, earlier)); !errors.Is(err, errNotRegained) {
		return err
	}
	earlier = slices.DeleteFunc(earlier, func(other willow.ItemInfo) bool {
		return errors.Is(r.leaveRoom(ctx, &other, start, running), errNotRegained)
	})
	if err := r.leaveRoom(ctx, start, start, slices.Concat(running, earlier)); !errors.Is(err, errNotRegained) {
		return err
	}
	return fmt.Errorf("%w: others have waited longer for that", errNotRegained)
}
