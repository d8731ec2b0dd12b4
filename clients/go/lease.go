package willow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// triesPerLease: a heartbeat may spend at most 1/6 of the lease on one of several servers. The first heartbeat is sent
// after a third of the lease. So if two servers hang, there is still time to ask a third one.
const triesPerLease = 6

// ErrLeaseLost means that another client may have the lock, the hold or the item now, or has cancelled the item. It is
// the cause of the context of such work.
var ErrLeaseLost = errors.New("the lease is lost: stop immediately, because another client may have taken over")

// A cancellation is the cause of the context of cancelled work. It is also an [ErrLeaseLost], but no other client has begun.
type cancellation struct{ why error }

func (c *cancellation) Error() string { return "it was cancelled, so stop: " + c.why.Error() }

func (c *cancellation) Unwrap() []error { return []error{ErrLeaseLost, c.why} }

// ErrMaxRuntime is the cause of the context of work that has exceeded the MaxRuntime of its item. The attempt has failed. It
// is also an [ErrLeaseLost].
var ErrMaxRuntime error = maxRuntimeError{}

type maxRuntimeError struct{}

func (maxRuntimeError) Error() string { return "timed out: the attempt exceeded its maximum runtime" }

func (maxRuntimeError) Unwrap() error { return ErrLeaseLost }

// errStoodStill is why a lease is lost if the program could not renew it.
var errStoodStill = errors.New("this program could not renew it in time, because it was suspended: " +
	"perhaps its machine slept, or was overloaded")

const (
	// lookEvery is how often a lease looks at the clock by itself. A timer stands still while the machine sleeps.
	lookEvery = time.Second
	// doubtTimeout is how long a heartbeat may take that finds out whether the lease has ended, or the clock was set.
	doubtTimeout = time.Second
	// timeoutMargin: the server ends a lease at the maximum runtime. A lease that is lost at most so long before it has timed out.
	timeoutMargin = time.Second
	// minGain: within that margin, a heartbeat that can gain less than this is not sent.
	minGain = 50 * time.Millisecond
)

// A lease is renewed in the background until it is stopped or lost.
//
//	acquire ──► valid until sent + lease, by the clock of this machine
//	              │ every lease/3, or earlier with other leases: heartbeat ──► valid until sent + lease again
//	              │ refused (it ended, or was taken away by force), or no response until then, or this program stood still
//	              ▼
//	            lost, at the latest when the server may give it to another client
//
// The time is counted from before a request is sent. So this side never believes in a lease for longer than the server
// does. Time in which the machine slept counts, too.
type lease struct {
	// Ends when the lease is lost. Its cause says why.
	lost context.Context
	lose context.CancelCauseFunc
	// Ends when the lease is stopped or lost.
	running context.Context
	stop    context.CancelFunc
	renewal
	// Starts the goroutines that keep the lease. Most leases end before they need any.
	start *time.Timer
	// Brings the round in which to send the next heartbeat. It has a capacity of one.
	invited chan *round
	// Says that the next heartbeat is due now. It has a capacity of one.
	hurried chan struct{}
	// When the maximum runtime ends at the latest, or nil.
	timeout atomic.Pointer[time.Time]

	mutex sync.Mutex
	// When the last successful request was sent.
	sent moment
	// How long the lease lasts from then on.
	left time.Duration
	// Why the last heartbeat has failed.
	trouble error
}

// A renewal says how to renew a lease.
type renewal struct {
	// Sends a heartbeat, and returns how long the lease lasts from then on.
	renew func(ctx context.Context) (time.Duration, error)
	// How many calls this makes, all at the same time.
	calls int
	// Those of the client.
	heartbeats *heartbeats
}

// beginLease keeps a lease that a response gave for this time. sent is when its request was sent.
func beginLease(ctx context.Context, sent moment, left time.Duration, renewal renewal) (*lease, error) {
	if sent.age() <= left/3 {
		return startLease(sent, left, renewal), nil
	}
	// During a long wait, it is unknown when the lease began. A heartbeat gives it a known start.
	for answered := now(); ; {
		sent = now()
		renewed, err := renewal.renew(ctx)
		if err == nil {
			return startLease(sent, renewed, renewal), nil
		}
		// The server may just restart.
		if !mayRenewLater(err) || answered.age() >= min(left, defaultLease) || sleep(ctx, min(left/10, queuedPause)) != nil {
			return nil, err
		}
	}
}

// startLease keeps a lease that a response gave for this time. sent is when its request was sent.
func startLease(sent moment, left time.Duration, renewal renewal) *lease {
	running, stop := context.WithCancel(context.Background())
	lost, lose := context.WithCancelCause(context.Background())
	l := &lease{
		lost: lost, lose: lose, running: running, renewal: renewal, sent: sent, left: left,
		invited: make(chan *round, 1), hurried: make(chan struct{}, 1),
	}
	l.stop = func() {
		stop()
		l.start.Stop()
	}
	// The goroutines use l.start, and begin with this mutex.
	l.mutex.Lock()
	defer l.mutex.Unlock()
	// After a sixth, the lease can join the heartbeats of others.
	l.start = time.AfterFunc(min(left/6-sent.age(), lookEvery), func() {
		go l.watch(running)
		l.keep(running, left/3)
	})
	return l
}

// hurry sends the next heartbeat now.
func (l *lease) hurry() {
	select {
	case l.hurried <- struct{}{}:
	default:
	}
	if l.start.Stop() {
		l.start.Reset(0)
	}
}

// rest waits until the lease has this age, is stopped, or has to send its heartbeat early. It returns the round of this
// heartbeat, or nil. trouble is why the last one has failed.
func (l *lease) rest(running context.Context, next time.Duration, trouble error) *round {
	age, left := l.times()
	if trouble == nil {
		l.heartbeats.add(l, age, next)
	}
	for ; age < min(next, left); age, left = l.times() {
		select {
		case <-time.After(min(min(next, left)-age, lookEvery)):
		case round := <-l.invited:
			return round
		case <-l.hurried:
			return l.heartbeats.remove(l, false)
		case <-running.Done():
			return l.heartbeats.remove(l, false)
		}
	}
	if errors.Is(trouble, ErrNoAnswer) {
		// Another call of its batch may be the slow one, and must not cost this lease.
		return noRound
	}
	return l.heartbeats.remove(l, true)
}

// keep renews the lease until it is stopped or lost. next is the age at which the first heartbeat is due.
func (l *lease) keep(running context.Context, next time.Duration) {
	var trouble error
	for running.Err() == nil {
		round := l.rest(running, next, trouble)
		age, left := l.times()
		if running.Err() != nil || l.check() != nil {
			return
		}
		sent, limit := now(), min(left/3, left-age)
		if limit <= 0 {
			limit = doubtTimeout
		}
		// A connection can hang for ever, so there must be time for another one.
		limited, cancel := context.WithTimeoutCause(context.WithValue(running, roundKey{}, round), limit, ErrNoAnswer)
		renewed, err := l.renew(limited)
		cancel()
		age, _ = l.times()
		trouble = err
		switch {
		case running.Err() != nil:
			return
		case err == nil:
			l.extend(sent, renewed)
			next = renewed / 3
			if renewed <= timeoutMargin && l.timesOutWithin(renewed-sent.age()+minGain) {
				next = renewed
			}
		case mayRenewLater(err) && age < left:
			l.note(err)
			// This allows several tries in the rest of the lease, but does not overload a server in trouble.
			next = age + max(left/10, 10*time.Millisecond)
		default:
			l.end(err)
		}
	}
}

// watch ends the lease when its time is over, also while a heartbeat is in flight.
func (l *lease) watch(running context.Context) {
	for running.Err() == nil {
		if err := l.check(); err != nil {
			return
		}
		age, left := l.times()
		wait := lookEvery
		if age < left {
			wait = min(wait, left-age)
		}
		_ = sleep(running, wait)
	}
}

// check returns why the lease is lost, or nil. It looks at the clock, because the timer may not have fired in time.
func (l *lease) check() error {
	l.mutex.Lock()
	hasEnded, trouble := l.sent.isCertainly(l.left), l.trouble
	l.mutex.Unlock()
	if hasEnded {
		l.end(cmp.Or(trouble, errStoodStill))
	}
	return context.Cause(l.lost)
}

// end says that the lease is lost.
func (l *lease) end(why error) {
	if errors.Is(why, ErrItemCancelled) {
		l.lose(&cancellation{why})
	} else if l.timesOutWithin(timeoutMargin) {
		l.lose(ErrMaxRuntime)
	} else {
		l.lose(fmt.Errorf("%w: %w", ErrLeaseLost, why))
	}
	l.stop()
}

// noteCancelled tells the work to stop. No heartbeat follows, because it would let the next item begin beside this work.
func (l *lease) noteCancelled() {
	const title = "The work on the item was cancelled"
	l.end(&Error{Code: ErrItemCancelled, Status: http.StatusConflict, Title: title, Detail: title})
}

// isCancelled reports whether the lease was lost because the work was cancelled.
func (l *lease) isCancelled() bool { return errors.Is(context.Cause(l.lost), ErrItemCancelled) }

func (l *lease) timesOutWithin(duration time.Duration) bool {
	timeout := l.timeout.Load()
	return timeout != nil && time.Until(*timeout) <= duration
}

// hasTimedOut reports whether the lease was lost because the work has exceeded its maximum runtime.
func (l *lease) hasTimedOut() bool { return errors.Is(context.Cause(l.lost), ErrMaxRuntime) }

// times returns the time since the last successful request, and how long the lease lasts from then on.
func (l *lease) times() (age, left time.Duration) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.sent.age(), l.left
}

func (l *lease) extend(sent moment, left time.Duration) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.sent, l.left, l.trouble = sent, left, nil
}

func (l *lease) note(trouble error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.trouble = trouble
}

// mayRenewLater reports whether to retry a heartbeat. This does no harm, so try again if it is unknown whether this
// one worked. If the token has ended, there may soon be a new one in its file.
func mayRenewLater(err error) bool {
	return Retryable(err) || errors.Is(err, ErrNoAnswer) || errors.Is(err, ErrOutcomeUnknown) ||
		errors.Is(err, ErrUnauthenticated)
}

// validUntil returns until when the lease is certainly valid. The time is zero if it is lost.
func (l *lease) validUntil() time.Time {
	if age, left := l.times(); l.lost.Err() == nil && age < left {
		return time.Now().Add(left - age)
	}
	return time.Time{}
}

// context returns a context that also ends when the lease is lost, with the reason as its cause.
func (l *lease) context(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	unlink := context.AfterFunc(l.lost, func() { cancel(context.Cause(l.lost)) })
	return ctx, func(cause error) {
		unlink()
		cancel(cause)
	}
}
