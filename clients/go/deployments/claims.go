package deployments

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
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

// checkpoint is what a claim stores in its item.
type checkpoint struct {
	Token willow.LeaseToken `json:"token"`
	// Version is the [waitingVersion] that is about to start. It is empty if the rollout runs already.
	Version string `json:"version,omitempty"`
}

// isRegained reports whether the delivery with this token has only given a running rollout its slot back.
func (c checkpoint) isRegained() bool { return c.Token != "" && c.Version == "" }

// checkpointOf is zero for the items of earlier releases.
func checkpointOf(item *willow.ItemInfo) checkpoint {
	var stored checkpoint
	_ = json.Unmarshal(item.Checkpoint, &stored)
	return stored
}

// waitingVersion stays the same for as long as a held object has not started. Only this proves that a start has had no effect: the
// annotations of a turn can be lost, and the next version is held, too.
func waitingVersion(kind Kind, object client.Object) string {
	if !isHeld(kind, object) {
		return ""
	}
	number := cmp.Or(refusedRevision(object), object.GetAnnotations()[revisionOf], strconv.FormatInt(object.GetGeneration(), 10))
	return string(object.GetUID()) + "/" + number
}

// claim tracks the long lease of one turn.
type claim struct {
	// began is when the turn began.
	began time.Time
	// sent is when the last successful claim was sent.
	sent time.Time
	// version is the [waitingVersion] of the last start.
	version string
	// token is that of the last successful claim.
	token willow.LeaseToken
	// isInDoubt is set if the object was deleted before a read could show whether the start has taken effect.
	isInDoubt bool
	// isUnused is set if the object no longer waited before any start could take effect.
	isUnused bool
}

// renew succeeds if a start may be sent now.
func (c *claim) renew(ctx context.Context, queue *willow.Queue, item willow.Delivered) error {
	sent := time.Now()
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	reply, err := queue.Settle(ctx, willow.SettleRequest{Items: []willow.Settlement{{
		Item: item.Item, LeaseToken: item.LeaseToken, Action: willow.SettleActionExtend, Lease: willow.MillisOf(turnLease),
		Checkpoint: checkpoint{Token: item.LeaseToken, Version: c.version},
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
	c.sent, c.token = sent, item.LeaseToken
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
	if item.MaxRuntime != nil && item.Worked != nil && item.Worked.Duration() < startWindow+claimLife {
		// A maximum runtime shortens even a fresh lease.
		return false
	}
	left := item.LeaseExpiresIn
	return left != nil && left.Duration() > lease && left.Duration() < turnLease-claimLife
}

// abandoned returns the release of an item if its replica has claimed the slot, and nothing runs with it. Rate limits get a refund only
// if it has certainly started nothing.
func (r *rollouts) abandoned(ctx context.Context, id willow.ID) (*willow.Settlement, error) {
	item, err := r.queue.GetItem(ctx, id)
	if err != nil || !hasExpiredClaim(*item) {
		return nil, err
	}
	// The cache may not have the start yet.
	object, claimed := r.kind.object(), checkpointOf(item)
	err = client.IgnoreNotFound(r.live.Get(ctx, keyOf(*item), object))
	if err != nil || claimed.Token == "" || tokenOf(object, id) == claimed.Token || r.kind.isRunning(object) {
		return nil, err
	}
	isUnstarted := claimed.isRegained() || claimed.Version == waitingVersion(r.kind, object)
	return &willow.Settlement{Item: id, LeaseToken: claimed.Token, Action: willow.SettleActionRelease, Unstarted: isUnstarted}, nil
}
