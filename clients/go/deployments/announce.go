package deployments

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// Other clusters learn only through Willow that a rollout runs without a slot: by its item with [runningPriority]. A full queue refuses
// that item, so a lock with the same keys stands in for it. Nobody releases the lock; it is acquired again in each round.

// lossNotice is how long before the end of a lease its loss is announced, and how long such a lock lasts.
const lossNotice = 4 * compareEvery

// expectLoss adds the item with which a rollout regains its slot. A share or a maximum runtime is about to take that, but cannot stop the
// rollout. The next one gets its turn in the same step, and must then find this item, whichever cluster it is in.
func (r *rollouts) expectLoss(ctx context.Context, renewal willow.SettleResult) error {
	isNear := renewal.ExpiresIn != nil && renewal.ExpiresIn.Duration() < lossNotice
	if !isNear && !renewal.WantedBack {
		return nil
	}
	item, err := r.queue.GetItem(ctx, renewal.Item)
	if err != nil {
		return err
	}
	_, err = r.queue.Enqueue(ctx, willow.EnqueueRequest{
		KeyValues: item.KeyValues, Data: item.Data, Updatable: new(true), MaxAttempts: item.MaxAttempts, Priority: new(int32(runningPriority)),
	})
	if isRefusedByWillow(err) {
		err = r.standIn(ctx, keyOf(*item))
	}
	if claimed := checkpointOf(item); err == nil && isNear && claimed.isRegained() {
		// Rate limits would keep counting a lease that expires.
		release := willow.Settlement{Item: item.ID, LeaseToken: claimed.Token, Action: willow.SettleActionRelease, Unstarted: true}
		_, err = r.queue.Settle(ctx, willow.SettleRequest{Items: []willow.Settlement{release}})
	}
	return err
}

// announceRefused acquires the locks of those rollouts that have no such item.
func (r *rollouts) announceRefused(ctx context.Context, running map[client.ObjectKey]bool) error {
	if len(running) == 0 {
		return nil
	}
	items, err := r.regainingItems(ctx, r.where())
	if err != nil {
		return err
	}
	refused := maps.Clone(running)
	for _, item := range items {
		delete(refused, keyOf(item))
	}
	for key := range refused {
		if err := r.standIn(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

// standInLock has the keys that all these locks share.
func (r *rollouts) standInLock() willow.KV {
	return willow.KV{"controller": r.queue.Name(), "purpose": "room"}
}

func (r *rollouts) standIn(ctx context.Context, key client.ObjectKey) error {
	lock := r.standInLock()
	maps.Copy(lock, r.keys)
	lock["namespace"], lock["name"] = key.Namespace, key.Name
	_, err := r.servers.Locks().Acquire(ctx, willow.AcquireRequest{KeyValues: lock, Mode: willow.LockModeShared, TTL: willow.MillisOf(lossNotice)})
	return err
}

// regainingItems returns the waiting items that were added for running rollouts. It adds to `where`.
func (r *rollouts) regainingItems(ctx context.Context, where map[string]willow.Tests) ([]willow.ItemInfo, error) {
	where["_willow_priority"] = willow.Tests{Eq: int64(runningPriority)}
	page, err := r.queue.Query(ctx, &willow.Search{Where: where, Limit: mostSettled}, willow.InStates(willow.ItemStateWaiting))
	if err != nil {
		return nil, err
	}
	return page.Items, nil
}

// waitingForSlots returns what all clusters have announced. One rollout can appear twice.
func (r *rollouts) waitingForSlots(ctx context.Context) ([]willow.ItemInfo, error) {
	var announced []willow.ItemInfo
	// This comes first, because a lock ends only after its item exists.
	locks, err := r.servers.Locks().Query(ctx, &willow.Search{Where: whereEqual(r.standInLock()), Limit: mostSettled})
	if err == nil {
		for _, lock := range locks.Items {
			delete(lock.KeyValues, "controller")
			delete(lock.KeyValues, "purpose")
			announced = append(announced, willow.ItemInfo{KeyValues: lock.KeyValues})
		}
	} else if !errors.Is(err, willow.ErrForbidden) {
		return nil, err
	}
	returned := willow.InStates(willow.ItemStateWaiting, willow.ItemStateDelayed)
	for _, reason := range expiries {
		where := map[string]willow.Tests{"_willow_reason": {Prefix: &reason}}
		expired, err := r.queue.Query(ctx, &willow.Search{Where: where, Limit: mostSettled}, returned)
		if err != nil {
			return nil, err
		}
		announced = append(announced, slices.DeleteFunc(expired.Items, func(item willow.ItemInfo) bool { return !hasJustExpired(item) })...)
	}
	items, err := r.regainingItems(ctx, map[string]willow.Tests{})
	return append(announced, items...), err
}

// expiries begin the reasons of items whose lease Willow has ended.
var expiries = []string{"the lease expired", "timed out: "}

// hasJustExpired reports whether the controller of an item may not have had time to announce it. A single server lets leases expire
// while it is down, and then all controllers return at about the same time.
func hasJustExpired(item willow.ItemInfo) bool {
	isExpiry := slices.ContainsFunc(expiries, func(reason string) bool { return strings.HasPrefix(item.Reason, reason) })
	return isExpiry && (item.Waited == nil || item.Waited.Duration() < regainTime)
}
