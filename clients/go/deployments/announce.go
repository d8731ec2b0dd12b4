package deployments

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// Other clusters learn only through Willow that a rollout runs without a slot: by its item with [runningPriority]. A full queue refuses
// that item, and a purge removes it, so a lock with the same keys says the same. Like a slot, it outlasts its controller by [turnLease].

// lossNotice is how long before the end of a lease its loss is announced, and how long a lock lasts that the next round replaces.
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
		_, err = r.standIn(ctx, keyOf(*item), lossNotice)
	}
	if claimed := checkpointOf(item); err == nil && isNear && claimed.isRegained() {
		// Rate limits would keep counting a lease that expires.
		release := willow.Settlement{Item: item.ID, LeaseToken: claimed.Token, Action: willow.SettleActionRelease, Unstarted: true}
		_, err = r.queue.Settle(ctx, willow.SettleRequest{Items: []willow.Settlement{release}})
	}
	return err
}

// announce holds the locks of these rollouts, and releases all others.
func (k *keeper) announce(ctx context.Context, running map[client.ObjectKey]bool) error {
	for key, session := range k.announced {
		var err error
		if running[key] {
			_, err = k.servers.Sessions().Heartbeat(ctx, session)
		} else {
			_, err = k.servers.Sessions().End(ctx, session)
		}
		if err != nil && !isRefusedByWillow(err) {
			return err
		}
		if err != nil || !running[key] {
			delete(k.announced, key)
		}
	}
	if k.announced == nil {
		k.announced = map[client.ObjectKey]willow.SessionID{}
	}
	for key := range running {
		if k.announced[key] == "" {
			reply, err := k.standIn(ctx, key, turnLease)
			if err != nil {
				return err
			}
			k.announced[key] = reply.Session
		}
	}
	return nil
}

// isLeftOver reports whether no replica renews a lock, although one has been running in its cluster for long enough to do so.
func (r *rollouts) isLeftOver(ctx context.Context, lock willow.LockInfo) bool {
	isRenewed := func(holder willow.Holder) bool {
		return holder.HeldFor.Duration() <= lossNotice || holder.ExpiresIn.Duration() > turnLease-lossNotice
	}
	if slices.ContainsFunc(lock.Holders, isRenewed) {
		return false
	}
	reporter := r.reporterLock(willow.KV{"cluster": lock.KeyValues["cluster"], "kind": lock.KeyValues["kind"]})
	page, err := r.servers.Locks().Query(ctx, &willow.Search{Where: whereEqual(reporter), Limit: 1})
	return err == nil && len(page.Items) > 0 &&
		slices.ContainsFunc(page.Items[0].Holders, func(holder willow.Holder) bool { return holder.HeldFor.Duration() > lossNotice })
}

// standInLock has the keys that all these locks share.
func (r *rollouts) standInLock() willow.KV {
	return willow.KV{"controller": r.queue.Name(), "purpose": "room"}
}

func (r *rollouts) standIn(ctx context.Context, key client.ObjectKey, ttl time.Duration) (*willow.AcquireReply, error) {
	lock := r.standInLock()
	maps.Copy(lock, r.keys)
	lock["namespace"], lock["name"] = key.Namespace, key.Name
	return r.servers.Locks().Acquire(ctx, willow.AcquireRequest{KeyValues: lock, Mode: willow.LockModeShared, TTL: willow.MillisOf(ttl)})
}

// regainingItems returns the waiting items that were added for running rollouts.
func (r *rollouts) regainingItems(ctx context.Context) ([]willow.ItemInfo, error) {
	where := map[string]willow.Tests{"_willow_priority": {Eq: int64(runningPriority)}}
	page, err := r.queue.Query(ctx, &willow.Search{Where: where, Limit: mostSettled}, willow.InStates(willow.ItemStateWaiting))
	if err != nil {
		return nil, err
	}
	return page.Items, nil
}

// waitingForSlots returns what all clusters have announced. One rollout can appear twice.
func (r *rollouts) waitingForSlots(ctx context.Context) ([]willow.ItemInfo, error) {
	var announced []willow.ItemInfo
	// This comes first, because a short lock ends only after its item exists.
	locks, err := r.servers.Locks().Query(ctx, &willow.Search{Where: whereEqual(r.standInLock()), Limit: mostSettled})
	if err == nil {
		for _, lock := range slices.DeleteFunc(locks.Items, func(lock willow.LockInfo) bool { return r.isLeftOver(ctx, lock) }) {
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
	items, err := r.regainingItems(ctx)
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
