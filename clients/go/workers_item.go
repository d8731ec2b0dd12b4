package willow

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/leases"
	"github.com/willow-project/willow/clients/go/internal/workers"
)

// ErrStopping is the cause of the context of work that did not end in the time of [Grace].
var ErrStopping = errors.New("the worker is stopping")

// ErrRelease returns an item to its queue, without counting a failed attempt. Return it from the function of a
// [Worker].
var ErrRelease = errors.New("the item was not worked on")

// ErrMaxRuntime is the cause of the context of work that has exceeded the MaxRuntime of its item. The attempt has failed. It
// is also an [ErrLeaseLost] and a [context.DeadlineExceeded].
var ErrMaxRuntime = leases.ErrMaxRuntime

// An Item is in the hands of your function. The client renews its lease until the function returns.
type Item struct {
	Delivery
	// What the work returns to callers of [Queue.Result]. Set it to anything that becomes JSON of at most 1 MiB.
	// It counts if the item is done.
	Output any

	lease    *leases.Lease
	reporter *workers.Reporter
	queue    *Queue
	// Replaces the lease and the queue of an item that was pushed.
	pushedTo *pushHandler
	usage    usage
	logs     *workers.Logs
	// The latest text of Report.
	progress atomic.Pointer[string]
	// Whether others need the capacity that it has borrowed.
	wantedBack atomic.Bool
	// Is closed when the latest report has its response.
	reported atomic.Pointer[chan struct{}]
}

// ValidUntil returns until when the item is certainly yours. The time is zero if it is lost. A [PushHandler] does not
// know the lease, so there it is the current time until the context ends.
func (i *Item) ValidUntil() time.Time {
	switch {
	case i.lease != nil:
		return i.lease.ValidUntil()
	case i.Context().Err() != nil:
		return time.Time{}
	}
	return time.Now()
}

// Context returns the context of the work on this item. In a batch, it can end before that of the whole batch.
func (i *Item) Context() context.Context {
	if i.reporter == nil {
		return context.Background()
	}
	return i.reporter.Working
}

// WantedBack reports whether others need the capacity that the item has borrowed. Then save your work and return [ErrRelease], because
// the lease of the item is not renewed any longer.
func (i *Item) WantedBack() bool { return i.wantedBack.Load() }

// workEnd is an error that says how to settle an item.
type workEnd struct {
	err          error
	again, retry *Millis
	givesUp      bool
	snooze       *Millis
	pauseKey     string
	declines     bool
	inputSchema  string
}

func (e *workEnd) Error() string {
	switch {
	case e.err != nil:
		return e.err.Error()
	case e.snooze != nil:
		return "the item is snoozed"
	case e.declines:
		return "the worker has declined the item"
	case e.givesUp:
		return "the item can never succeed"
	default:
		return "the item has to be done again"
	}
}

func (e *workEnd) Unwrap() error { return e.err }

// AgainIn says that an item is done, and has to be done again after this time. Earlier failures no longer count. Return
// it from the function of a [Worker].
func AgainIn(delay time.Duration) error { return &workEnd{again: new(MillisOf(delay))} }

// RetryIn says that the work on an item has failed, and when to try it again. Return it from the function of a
// [Worker]. For other errors, the backoff of the item decides.
func RetryIn(delay time.Duration, err error) error {
	return &workEnd{err: err, retry: new(MillisOf(delay))}
}

// GiveUp says that an item can never succeed. It becomes a dead letter at once, with the text of the error as its reason.
// Return it from the function of a [Worker].
func GiveUp(err error) error { return &workEnd{err: err, givesUp: true} }

// Decline says that this version of the worker cannot run an item. The item waits for another worker, without counting an
// attempt. Return it from the function of a [Worker].
func Decline(err error) error { return &workEnd{err: err, declines: true} }

// DeclineInput is [Decline] for invalid data. schema is that of the worker's [DeclaredTask]. The item becomes a dead letter,
// unless the cause may be a difference between versions.
func DeclineInput(schema string, err error) error {
	return &workEnd{err: err, declines: true, inputSchema: schema}
}

// Snooze returns an item to its queue for this time, without counting an attempt. In strict order, it keeps its place. Return
// it from the function of a [Worker].
func Snooze(delay time.Duration, options ...SnoozeOption) error {
	end := &workEnd{snooze: new(MillisOf(delay))}
	for _, option := range options {
		option(end)
	}
	return end
}

// A SnoozeOption changes a [Snooze].
type SnoozeOption func(*workEnd)

// PauseKey also pauses all items of the queue that have the item's value for this key, such as "tenant", for the same time.
func PauseKey(key string) SnoozeOption { return func(end *workEnd) { end.pauseKey = key } }

// IsFailure reports whether the work on an item has failed if the function of a [Worker] returns this error.
func IsFailure(err error) bool {
	_, isPostponed := errors.AsType[*SignalError](err)
	if end, isEnd := errors.AsType[*workEnd](err); isEnd {
		isPostponed = end.again != nil || end.snooze != nil || end.declines && end.inputSchema == ""
	}
	return err != nil && !isPostponed && !errors.Is(err, ErrRelease)
}

// ReportUsage says what this attempt has really used in total. When it ends, rate limits and quotas are corrected by the
// difference to its costs. A later amount replaces that of the same unit. "weight" corrects the rules without a unit.
//
// It only fails if a unit or an amount is not valid. The report is ignored then.
func (i *Item) ReportUsage(used Costs) error { return i.usage.report(used) }

// workingOn returns the context of the work on items. This work can outlive the context of its worker, so the resources of
// that one do not count.
func workingOn(ctx context.Context, client *Client, items ...*Item) context.Context {
	held := make([]calls.HeldResource, len(items))
	for i, item := range items {
		held[i] = client.heldResource(item.lease, "item:"+string(item.Item))
		held[i].Counter = maps.Clone(item.KeyValues)
	}
	return calls.WaitContextOf(ctx).Inherited().Enter(ctx, held...)
}
