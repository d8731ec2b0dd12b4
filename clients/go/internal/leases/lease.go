// Package leases renews the leases of locks, holds and items, and notices when one is lost.
package leases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

// DefaultTTL is the lease of locks and holds that ask for no other one.
const DefaultTTL = 30 * time.Second

// TriesPerLease: a heartbeat may spend at most 1/6 of the lease on one of several servers. The first heartbeat is sent
// after a third of the lease. So if two servers hang, there is still time to ask a third one.
const TriesPerLease = 6

// ErrLost is published as willow.ErrLeaseLost.
var ErrLost = errors.New("the lease is lost: stop immediately, because another client may have taken over")

// A cancellation is the cause of the context of cancelled work. It is also an [ErrLost], but no other client has begun.
type cancellation struct{ why error }

func (c *cancellation) Error() string { return "it was cancelled, so stop: " + c.why.Error() }

func (c *cancellation) Unwrap() []error { return []error{ErrLost, c.why} }

// ErrMaxRuntime is published as willow.ErrMaxRuntime. It is also an [ErrLost] and a [context.DeadlineExceeded].
var ErrMaxRuntime error = maxRuntimeError{}

type maxRuntimeError struct{}

func (maxRuntimeError) Error() string { return "timed out: the attempt exceeded its maximum runtime" }

func (maxRuntimeError) Unwrap() []error { return []error{ErrLost, context.DeadlineExceeded} }

// ErrSuspended is why a lease is lost if the program could not renew it.
var ErrSuspended = errors.New("this program could not renew it in time, because it was suspended: " +
	"perhaps its machine slept, or was overloaded")

const (
	// ClockCheckInterval is how often a lease looks at the clock by itself. A timer stands still while the machine sleeps.
	ClockCheckInterval = time.Second
	// probeTimeout is how long a heartbeat may take that finds out whether the lease has ended, or the clock was set.
	probeTimeout = time.Second
	// timeoutMargin: the server ends a lease at the maximum runtime. A lease that is lost at most so long before it has timed out.
	timeoutMargin = time.Second
	// minGain: within that margin, a heartbeat that can gain less than this is not sent.
	minGain = 50 * time.Millisecond
)

// A Lease is renewed in the background until it is stopped or lost.
//
//	acquire ──► valid until sent + lease, by the clock of this machine
//	              │ every lease/3, or earlier with other leases: heartbeat ──► valid until sent + lease again
//	              │ refused (it ended, or was taken away by force), or no response until then, or this program was suspended
//	              ▼
//	            lost, at the latest when the server may give it to another client
//
// The time is counted from before a request is sent. So this side never believes in a lease for longer than the server
// does. Time in which the machine slept counts, too.
type Lease struct {
	// Ends when the lease is lost. Its cause says why.
	lost context.Context
	lose context.CancelCauseFunc
	// Ends when the lease is stopped or lost.
	running context.Context
	stop    context.CancelFunc
	Renewal
	// Starts the goroutines that keep the lease. Most leases end before they need any.
	start *time.Timer
	// Brings the round in which to send the next heartbeat. It has a capacity of one.
	rounds chan *transport.Round
	// Says that the next heartbeat is due now. It has a capacity of one.
	renewNow chan struct{}
	// When the maximum runtime ends at the latest, or nil.
	timeout atomic.Pointer[time.Time]

	mutex sync.Mutex
	// When the last successful request was sent.
	sent clock.Moment
	// How long the lease lasts from then on.
	left time.Duration
	// Why the last heartbeat has failed.
	lastErr error
}

// A Renewal says how to renew a lease.
type Renewal struct {
	// Sends a heartbeat, and returns how long the lease lasts from then on.
	Renew func(ctx context.Context) (time.Duration, error)
	// How many calls this makes, all at the same time.
	Calls int
	// That of the client.
	Scheduler *Scheduler
}

// Begin is like [Start], but first renews a lease whose request was sent long ago.
func Begin(ctx context.Context, sent clock.Moment, left time.Duration, renewal Renewal) (*Lease, error) {
	if sent.Age() <= left/3 {
		return Start(sent, left, renewal), nil
	}
	// During a long wait, it is unknown when the lease began. A heartbeat gives it a known start.
	for answered := clock.Now(); ; {
		sent = clock.Now()
		renewed, err := renewal.Renew(ctx)
		if err == nil {
			return Start(sent, renewed, renewal), nil
		}
		// The server may just restart.
		mayRetry := renewal.Scheduler.IsTransient(err) && answered.Age() < min(left, DefaultTTL)
		if !mayRetry || clock.Sleep(ctx, min(left/10, transport.MaxQueuedDelay)) != nil {
			return nil, err
		}
	}
}

// Start keeps a lease that a response gave for this time. sent is when its request was sent.
func Start(sent clock.Moment, left time.Duration, renewal Renewal) *Lease {
	running, stop := context.WithCancel(context.Background())
	lost, lose := context.WithCancelCause(context.Background())
	l := &Lease{
		lost: lost, lose: lose, running: running, Renewal: renewal, sent: sent, left: left,
		rounds: make(chan *transport.Round, 1), renewNow: make(chan struct{}, 1),
	}
	l.stop = func() {
		stop()
		l.start.Stop()
	}
	// The goroutines use l.start, and begin with this mutex.
	l.mutex.Lock()
	defer l.mutex.Unlock()
	// After a sixth, the lease can join the heartbeats of others.
	l.start = time.AfterFunc(min(left/6-sent.Age(), ClockCheckInterval), func() {
		go l.expireLoop(running)
		l.renewLoop(running, left/3)
	})
	return l
}

// Stop stops the heartbeats.
func (l *Lease) Stop() { l.stop() }

// Running returns a context that ends when the lease is stopped or lost.
func (l *Lease) Running() context.Context { return l.running }

// Lost is closed when the lease is lost.
func (l *Lease) Lost() <-chan struct{} { return l.lost.Done() }

// Cause returns why the lease is lost, or nil.
func (l *Lease) Cause() error { return context.Cause(l.lost) }

// SetTimeout says when the maximum runtime of the work ends at the latest.
func (l *Lease) SetTimeout(at time.Time) { l.timeout.Store(&at) }

// Timeout returns the time of [Lease.SetTimeout], or the zero time.
func (l *Lease) Timeout() time.Time {
	if timeout := l.timeout.Load(); timeout != nil {
		return *timeout
	}
	return time.Time{}
}

// SimulateSuspend is for tests. It lets the machine sleep for this time, as far as the lease sees it.
func (l *Lease) SimulateSuspend(duration time.Duration) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.sent.SimulateSuspend(duration)
}

// RenewNow sends the next heartbeat now.
func (l *Lease) RenewNow() {
	select {
	case l.renewNow <- struct{}{}:
	default:
	}
	if l.start.Stop() {
		l.start.Reset(0)
	}
}

// waitUntilDue waits until the lease has this age, is stopped, or has to send its heartbeat early. It returns the round of this
// heartbeat, or nil. lastErr is why the last one has failed.
func (l *Lease) waitUntilDue(running context.Context, next time.Duration, lastErr error) *transport.Round {
	age, left := l.times()
	if lastErr == nil {
		l.Scheduler.add(l, age, next)
	}
	for ; age < min(next, left); age, left = l.times() {
		select {
		case <-time.After(min(min(next, left)-age, ClockCheckInterval)):
		case round := <-l.rounds:
			return round
		case <-l.renewNow:
			return l.Scheduler.remove(l, false)
		case <-running.Done():
			return l.Scheduler.remove(l, false)
		}
	}
	if errors.Is(lastErr, transport.ErrNoResponse) {
		// Another call of its batch may be the slow one, and must not cost this lease.
		return transport.NoRound
	}
	return l.Scheduler.remove(l, true)
}

// renewLoop renews the lease until it is stopped or lost. next is the age at which the first heartbeat is due.
func (l *Lease) renewLoop(running context.Context, next time.Duration) {
	var lastErr error
	for running.Err() == nil {
		round := l.waitUntilDue(running, next, lastErr)
		age, left := l.times()
		if running.Err() != nil || l.Check() != nil {
			return
		}
		sent, limit := clock.Now(), min(left/3, left-age)
		if limit <= 0 {
			limit = probeTimeout
		}
		// A connection can hang for ever, so there must be time for another one.
		limited, cancel := context.WithTimeoutCause(transport.InRound(running, round), limit, transport.ErrNoResponse)
		renewed, err := l.Renew(limited)
		cancel()
		age, _ = l.times()
		lastErr = err
		switch {
		case running.Err() != nil:
			return
		case err == nil:
			l.extend(sent, renewed)
			next = renewed / 3
			if renewed <= timeoutMargin && l.timesOutWithin(renewed-sent.Age()+minGain) {
				next = renewed
			}
		case l.Scheduler.IsTransient(err) && age < left:
			l.setError(err)
			// This allows several tries in the rest of the lease, but does not overload a server in trouble.
			next = age + max(left/10, 10*time.Millisecond)
		default:
			l.End(err)
		}
	}
}

// expireLoop ends the lease when its time is over, also while a heartbeat is in flight.
func (l *Lease) expireLoop(running context.Context) {
	for running.Err() == nil {
		if err := l.Check(); err != nil {
			return
		}
		age, left := l.times()
		wait := ClockCheckInterval
		if age < left {
			wait = min(wait, left-age)
		}
		_ = clock.Sleep(running, wait)
	}
}

// Check returns why the lease is lost, or nil. It looks at the clock, because the timer may not have fired in time.
func (l *Lease) Check() error {
	l.mutex.Lock()
	hasEnded, lastErr := l.sent.IsCertainly(l.left), l.lastErr
	l.mutex.Unlock()
	if hasEnded {
		l.End(cmp.Or(lastErr, ErrSuspended))
	}
	return context.Cause(l.lost)
}

// End says that the lease is lost.
func (l *Lease) End(why error) {
	if errors.Is(why, l.Scheduler.ErrCancelled) {
		l.lose(&cancellation{why})
	} else if l.timesOutWithin(timeoutMargin) {
		l.lose(ErrMaxRuntime)
	} else {
		l.lose(fmt.Errorf("%w: %w", ErrLost, why))
	}
	l.stop()
}

// IsCancelled reports whether the lease was lost because the work was cancelled.
func (l *Lease) IsCancelled() bool { return errors.Is(l.Cause(), l.Scheduler.ErrCancelled) }

func (l *Lease) timesOutWithin(duration time.Duration) bool {
	timeout := l.timeout.Load()
	return timeout != nil && time.Until(*timeout) <= duration
}

// HasTimedOut reports whether the lease was lost because the work has exceeded its maximum runtime.
func (l *Lease) HasTimedOut() bool { return errors.Is(context.Cause(l.lost), ErrMaxRuntime) }

// times returns the time since the last successful request, and how long the lease lasts from then on.
func (l *Lease) times() (age, left time.Duration) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.sent.Age(), l.left
}

func (l *Lease) extend(sent clock.Moment, left time.Duration) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.sent, l.left, l.lastErr = sent, left, nil
}

func (l *Lease) setError(lastErr error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.lastErr = lastErr
}

// ValidUntil returns until when the lease is certainly valid. The time is zero if it is lost.
func (l *Lease) ValidUntil() time.Time {
	if age, left := l.times(); l.lost.Err() == nil && age < left {
		return time.Now().Add(left - age)
	}
	return time.Time{}
}

// Context returns a context that also ends when the lease is lost, with the reason as its cause.
func (l *Lease) Context(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	unlink := context.AfterFunc(l.lost, func() { cancel(context.Cause(l.lost)) })
	return ctx, func(cause error) {
		unlink()
		cancel(cause)
	}
}
