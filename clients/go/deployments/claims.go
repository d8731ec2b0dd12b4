package deployments

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// A replica claims a slot before it lets an object go: it gives the item the long lease of a running rollout, so that the rollout keeps
// its slot even if Willow is unreachable from then on. The same call stores the lease token as the item's checkpoint. If the replica
// crashes before the object has the token, another one releases the item with it.

const (
	// claimTimeout is how long a claim may take.
	claimTimeout = 5 * time.Second
	// startWindow is how long after its turn a start may be sent. A later one needs a new turn, because there may be a freeze by now.
	startWindow = 15 * time.Second
	// claimLife is how long after a claim its start can take effect: the replica waits for the write, and then the API server may.
	claimLife = claimTimeout + 2*writeTimeout
)

// errStartTooLate says that the [startWindow] has passed. So no start is sent while another replica releases the item.
var errStartTooLate = errors.New("the start has taken too long")

// claim tracks the long lease of one turn.
type claim struct {
	// began is when the turn began.
	began time.Time
	// sent is when the last successful claim was sent.
	sent time.Time
}

// renew succeeds if a start may be sent now.
func (c *claim) renew(ctx context.Context, queue *willow.Queue, item willow.Delivered) error {
	sent := time.Now()
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	reply, err := queue.Settle(ctx, willow.SettleRequest{Items: []willow.Settlement{{
		Item: item.Item, LeaseToken: item.LeaseToken, Action: willow.SettleActionExtend, Lease: willow.MillisOf(turnLease),
		Checkpoint: item.LeaseToken,
	}}})
	if err != nil || len(reply.Results) != 1 || reply.Results[0].Status != willow.SettleStatusExtended {
		// An old or full server stores no checkpoint. For any other cause, this fails, too.
		if err := extend(ctx, queue, item); err != nil {
			return err
		}
	}
	if c.isLate() {
		return errStartTooLate
	}
	c.sent = sent
	return nil
}

func (c *claim) isLate() bool { return time.Since(c.began) >= startWindow }

// writeDeadline is when the replica stops waiting for the start. It also stops a replica that was suspended after its claim.
func (c *claim) writeDeadline() time.Time { return c.sent.Add(claimTimeout + writeTimeout) }

// extend gives an item the long lease of a running rollout.
func extend(ctx context.Context, queue *willow.Queue, item willow.Delivered) error {
	_, err := queue.Extend(ctx, item.Item, willow.ExtendRequest{LeaseToken: item.LeaseToken, Lease: willow.MillisOf(turnLease)})
	return err
}

// hasExpiredClaim reports whether an item has the long lease, and nobody has renewed it for [claimLife].
func hasExpiredClaim(item willow.ItemInfo) bool {
	left := item.LeaseExpiresIn
	return left != nil && left.Duration() > lease && left.Duration() < turnLease-claimLife
}

// abandonedToken returns the lease token of an item if its replica has claimed the slot, and certainly started nothing.
func (r *rollouts) abandonedToken(ctx context.Context, id willow.ID) (willow.LeaseToken, error) {
	item, err := r.queue.GetItem(ctx, id)
	var token willow.LeaseToken
	if err != nil || !hasExpiredClaim(*item) || json.Unmarshal(item.Checkpoint, &token) != nil {
		return "", err
	}
	// The cache may not have the start yet.
	object := r.kind.object()
	err = client.IgnoreNotFound(r.live.Get(ctx, keyOf(*item), object))
	if err != nil || tokenOf(object, id) == token || r.kind.isRunning(object) {
		return "", err
	}
	return token, nil
}
