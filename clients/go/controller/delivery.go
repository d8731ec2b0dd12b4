package controller

import (
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// delivery is an item that this replica has a lease for.
type delivery[T comparable] struct {
	key      T
	item     willow.ID
	token    willow.LeaseToken
	priority int
	// attempt counts the deliveries of this version of the item, and failures what went wrong before it.
	attempt, failures int
	// renewed is when the lease was renewed last.
	renewed time.Time
	// begun is set when a worker has it.
	begun   bool
	beganAt time.Time
	// cancelled is set if the item was cancelled. Then there is no other try, but changes still count.
	cancelled bool
	// isLeft is set if the work goes on without this replica. Then it stays in flight when the worker ends.
	isLeft bool
	// isRefunded and yields are set by the methods of [Yielder].
	isRefunded, yields bool
	// reason says why this attempt has failed, if its worker has said so.
	reason string
	// again is set if the key was added while a worker had it, and change if it was added at once, as after a change.
	again, change *wish
}

// settlement says how the work on a key has ended.
type settlement[T comparable] struct {
	willow.Settlement
	key T
	// again is when the work has to go on, if Willow does not know the item any more. change is the same if it was cancelled.
	again, change *wish
	// yields is set if the key goes behind all others. demoteTo is the priority that its item gets afterwards, if that needs another.
	yields   bool
	demoteTo *int32
}

// wantAgain notes that there is more work after the present one.
func (d *delivery[T]) wantAgain(wanted wish) { d.again = earliest(d.again, wanted) }

// noteChange notes that the key has changed during the work.
func (d *delivery[T]) noteChange(wanted wish) {
	d.wantAgain(wanted)
	d.change = earliest(d.change, wanted)
}

func earliest(known *wish, wanted wish) *wish {
	if known != nil {
		wanted = known.and(wanted)
	}
	return &wanted
}

func (d *delivery[T]) settlement(action willow.SettleAction) settlement[T] {
	return settlement[T]{
		Settlement: willow.Settlement{Item: d.item, LeaseToken: d.token, Action: action},
		key:        d.key,
	}
}

// end says what to tell Willow when the work has ended, after as many failures in a row. If Willow cannot keep the item with
// this count, the key has to be added once more.
func (d *delivery[T]) end(failures int, now time.Time) (ended settlement[T], add *wish) {
	ended = d.settlement(willow.SettleActionAck)
	if d.isRefunded {
		ended.Used = map[string]uint64{"weight": 0}
	}
	if d.again == nil {
		return ended, nil
	}
	after := willow.MillisOf(d.again.after(now))
	switch {
	case d.yields:
		delay := max(d.again.after(now), yieldDelay)
		ended.Action, ended.Delay, ended.Reason = willow.SettleActionNack, new(willow.MillisOf(delay)), d.reason
		if ended.yields = true; d.priority > 0 {
			ended.demoteTo = new(int32(0))
		}
		return ended, &wish{due: now.Add(delay), reason: d.reason}
	case d.again.priority != d.priority:
		return ended, d.again
	case d.isRefunded && d.reason == "" && d.change == nil && after == 0:
		ended.Action = willow.SettleActionRelease
	case failures == d.failures+d.attempt || d.reason != "":
		ended.Action, ended.Delay, ended.Reason = willow.SettleActionNack, &after, d.reason
		if d.isRefunded {
			// Nothing has started, so an item that an operator has moved to the front stays there.
			ended.Position = willow.PositionFront
		}
	case failures == d.failures:
		ended.AgainIn = &after
	default:
		return ended, d.again
	}
	ended.again, ended.change = d.again, d.change
	return ended, nil
}
