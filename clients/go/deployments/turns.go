package deployments

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/calls"
)

const (
	// orphanedAfter is how long a rollout is over, and its turn is not, until its replica must have stopped. This is also long enough to
	// tell a failure from that of an earlier version.
	orphanedAfter = oldStatus
	// mostSettled is the most items that Willow takes in one call.
	mostSettled = 1000
)

// turns looks after rollouts whose replica has stopped or crashed. Kubernetes goes on with them, so they must keep their slots under
// the limits.
//
//	dequeue ─► lease of 10 s ─► [claim], lease of 10 min ─► object let go, with the annotation Turn ─► over ─► ack
//	           the replica renews the lease                 the replica or turns renew it, and end it
type turns struct {
	*rollouts
	// known has the running turns, by item.
	known map[willow.ID]turn
}

type turn struct {
	token willow.LeaseToken
	// uid is that of the object that has the turn.
	uid types.UID
	// overSince is when the rollout was first seen to be over. It is zero while the rollout runs.
	overSince time.Time
	// isRefusalOld is whether [isRefusalOld] was so when the controller last looked.
	isRefusalOld bool
	stall        stall
	rollbacks    rollbacks
}

// turnOf returns the value of the annotation Turn.
func turnOf(item willow.Delivered) string { return string(item.Item) + "/" + string(item.LeaseToken) }

// itemOfTurn is empty if the object names no turn.
func itemOfTurn(object client.Object) willow.ID {
	id, _, _ := strings.Cut(own(object, Turn), "/")
	return willow.ID(id)
}

// tokenOf returns the lease token of an item from the annotation of its object. It is empty if the annotation is about another item.
func tokenOf(object client.Object, item willow.ID) willow.LeaseToken {
	of, token, _ := strings.Cut(object.GetAnnotations()[Turn], "/")
	if of != string(item) {
		return ""
	}
	return willow.LeaseToken(token)
}

// endTurn ends the turn of a deleted object if its replica has crashed and does not. The lease token is gone with the object, so only
// replicas that have seen it can do this. If there are none, the lease ends by itself.
func (r *rollouts) endTurn(ctx context.Context, deleted client.Object) {
	inFlight := willow.InStates(willow.ItemStateInFlight)
	page, err := r.queue.Query(ctx, &willow.Search{Where: r.whereObject(client.ObjectKeyFromObject(deleted))}, inFlight)
	if err == nil {
		for _, item := range page.Items {
			// A new object with the same name may have a turn of its own.
			if token := tokenOf(deleted, item.ID); token != "" {
				ack := willow.Settlement{Item: item.ID, LeaseToken: token, Action: willow.SettleActionAck}
				_, err = r.queue.Settle(ctx, willow.SettleRequest{Items: []willow.Settlement{ack}})
			}
		}
	}
	if err != nil {
		log.FromContext(ctx).Info("a deleted object may keep its place for some minutes", "object", deleted.GetName(), "error", err.Error())
	}
}

// look renews the leases of rollouts, and ends the turns that no replica ends.
func (t *turns) look(ctx context.Context) error {
	var settlements []willow.Settlement
	known := map[willow.ID]turn{}
	inFlight := willow.InStates(willow.ItemStateInFlight)
	for item, err := range t.queue.Items(ctx, &willow.Search{Where: t.where()}, inFlight) {
		if err != nil {
			return err
		}
		turn, settlement, err := t.lookAt(ctx, item)
		if err != nil {
			return err
		}
		if turn.token != "" {
			known[item.ID] = turn
		}
		if settlement != nil {
			t.refundIfRegained(ctx, settlement)
			settlements = append(settlements, *settlement)
		}
	}
	t.known = known
	return t.settle(ctx, settlements)
}

// lookInTime is [turns.look], which waits for Kubernetes. Meanwhile, it renews the leases of running rollouts, to learn of preemptions.
func (t *turns) lookInTime(ctx context.Context) error {
	looked := make(chan error, 1)
	go func() { looked <- t.look(ctx) }()
	for {
		select {
		case err := <-looked:
			return err
		case <-time.After(reportEvery):
			if err := t.renewRunning(ctx); err != nil {
				log.FromContext(ctx).V(1).Info("cannot renew the leases of rollouts", "error", err.Error())
			}
		}
	}
}

// renewRunning needs only the cache and Willow.
func (r *rollouts) renewRunning(ctx context.Context) error {
	var renewals []willow.Settlement
	for item, err := range r.queue.Items(ctx, &willow.Search{Where: r.where()}, willow.InStates(willow.ItemStateInFlight)) {
		if err != nil {
			return err
		}
		if object, err := r.objectOf(ctx, item); err == nil && r.kind.needsSlot(object) && tokenOf(object, item.ID) != "" {
			renewals = append(renewals, willow.Settlement{
				Item: item.ID, LeaseToken: tokenOf(object, item.ID), Action: willow.SettleActionExtend, Lease: willow.MillisOf(turnLease),
			})
		}
	}
	return r.settle(ctx, renewals)
}

// settle also prepares for the losses that the replies announce.
func (r *rollouts) settle(ctx context.Context, settlements []willow.Settlement) error {
	var failures []error
	for batch := range slices.Chunk(settlements, mostSettled) {
		// If a turn has ended meanwhile, Willow refuses this, as it should.
		reply, err := r.queue.Settle(ctx, willow.SettleRequest{Items: batch})
		if err != nil {
			return err
		}
		for _, result := range reply.Results {
			failures = append(failures, r.expectLoss(ctx, result))
		}
	}
	return errors.Join(failures...)
}

// refundIfRegained does for the end of an orphaned turn what [rollouts.Reconcile] does for its own. In doubt, the turn counts.
func (t *turns) refundIfRegained(ctx context.Context, end *willow.Settlement) {
	if end.Action != willow.SettleActionAck && end.Action != willow.SettleActionNack {
		return
	}
	if item, err := t.queue.GetItem(ctx, end.Item); err == nil && checkpointOf(item) == (checkpoint{Token: end.LeaseToken}) {
		end.Used = map[string]uint64{"weight": 0}
	}
}

// lookAt says what to do with an item in flight, if there is something to do.
func (t *turns) lookAt(ctx context.Context, item willow.ItemInfo) (turn, *willow.Settlement, error) {
	turn := t.known[item.ID]
	object, err := t.objectOf(ctx, item)
	if err != nil && !apierrors.IsNotFound(err) {
		return turn, nil, err
	}
	exists := err == nil
	runs, token := exists && (t.kind.isRunning(object) || t.runsUnseen(ctx, object)), tokenOf(object, item.ID)
	if runs {
		token, err = t.liveToken(ctx, object, item.ID, turn.token)
	} else {
		token, err = t.validToken(ctx, item.ID, turn.token, token)
	}
	if err != nil {
		return turn, nil, err
	}
	if hasExpiredClaim(item) && !runs {
		release, err := t.abandoned(ctx, item.ID)
		if err != nil && !errors.Is(err, willow.ErrItemNotFound) {
			log.FromContext(ctx).Error(err, "a start that has not happened may keep its slot for some minutes")
		}
		// A known token was in the object, so that start has happened.
		if release != nil && release.LeaseToken != turn.token {
			return turn, release, nil
		}
	}
	if token != "" {
		if turn.token != token {
			turn.overSince, turn.stall, turn.rollbacks = time.Time{}, stall{}, rollbacks{}
		}
		turn.token, turn.uid = token, object.GetUID()
	}
	isOver, failure := true, error(nil)
	// Another object with the same name does not have this turn.
	hasTurn := exists && turn.token != "" && turn.uid == object.GetUID()
	if hasTurn {
		isOver, failure = t.kind.isOver(object)
		if withdrawnRevision(object) != "" {
			_, failure = t.kind.Progress(object)
			// The reporter counts only the pods of waiting items.
			processRefusals.say(ctx, t.count(ctx, object))
		}
		wasOld := turn.isRefusalOld
		turn.isRefusalOld = isRefusalOld(object)
		if wasOld && turn.isRefusalOld {
			if err := t.askForName(ctx, object); err != nil && !apierrors.IsConflict(err) && !processRefusals.say(ctx, err) {
				log.FromContext(ctx).Error(err, "a rollout may keep its place for too long")
			}
		}
	}
	// A replica that still renews the lease knows which revision it has admitted.
	isRenewed := item.LeaseExpiresIn != nil && item.LeaseExpiresIn.Duration() > turnLease-orphanedAfter
	isInDoubt := token == "" || own(object, Revision) == "" || isRenewed
	isRevoked := withdrawnRevision(object) != "" || hasTurn && isInDoubt && conditionOf(object, "Progressing")["reason"] == createError
	settlement := &willow.Settlement{Item: item.ID, LeaseToken: turn.token}
	switch {
	case turn.token == "":
		// Its replica has not let it go yet.
		return turn, nil, nil
	case hasTurn && runs && turn.rollbacks.areTooMany(object):
		settlement.Action = willow.SettleActionAck
	case runs || !isOver || hasTurn && t.kind.isPausedMidway(object):
		turn.overSince = time.Time{}
		if turn.stall.begins(object, time.Now()) {
			t.warnOfStall(object)
		}
		// Only a renewal tells of a cancellation or a preemption.
		settlement.Action, settlement.Lease = willow.SettleActionExtend, willow.MillisOf(turnLease)
	case turn.overSince.IsZero():
		turn.overSince = time.Now()
		return turn, nil, nil
	case time.Since(turn.overSince) < orphanedAfter:
		return turn, nil, nil
	case failure != nil && hasUnusedTurn(object):
		t.withdraw(ctx, object)
		turn.overSince = time.Now()
		return turn, nil, nil
	case isRevoked && time.Since(turn.overSince) < 2*orphanedAfter+t.doubtTime:
		// Kubernetes may be creating the ReplicaSet right now.
		return turn, nil, nil
	case failure != nil:
		settlement.Action, settlement.Reason = willow.SettleActionNack, calls.Truncate(failure.Error())
		if withdrawnRevision(object) != "" && !t.places.hasUsed(object) && !t.mayHaveReplicaSet(ctx, object, admittedHash(object)) {
			settlement.Used = map[string]uint64{"weight": 0}
		}
		t.report(object, failure)
	default:
		settlement.Action = willow.SettleActionAck
		if isDone, _ := t.kind.Progress(object); hasTurn && isDone {
			t.report(object, nil)
		}
	}
	return turn, settlement, nil
}
