package willow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/leases"
)

// A Lock is held until you release it. The client renews its lease.
type Lock struct {
	client    *Client
	session   SessionID
	grants    []LockGrant
	keyValues []map[string]any
	lease     *leases.Lease
}

// Lock acquires a lock. If others hold it, even after the time of [Wait], the error is a [LockHeldError].
//
// ctx is only for this call. Release the lock when you no longer need it:
//
//	lock, err := client.Lock(ctx, willow.KV{"deploy": "web"}, willow.Wait(time.Minute))
//	if err != nil {
//		return err
//	}
//	defer lock.Release(ctx)
//
// [Client.WithLock] does this for you.
func (c *Client) Lock(ctx context.Context, keyValues KV, options ...LockOption) (*Lock, error) {
	return c.LockAll(ctx, []KV{keyValues}, options...)
}

// LockAll acquires several locks at once: all or none.
func (c *Client) LockAll(ctx context.Context, keyValues []KV, options ...LockOption) (*Lock, error) {
	settings := lockSettings{request: AcquireRequest{TTL: MillisOf(leases.DefaultTTL)}}
	for _, option := range options {
		option.changeLock(&settings)
	}
	request := settings.request
	request.TTL = cmp.Or(request.TTL, MillisOf(leases.DefaultTTL))
	request.Owner = cmp.Or(request.Owner, calls.ProcessName())
	for _, pairs := range keyValues {
		spec := settings.spec
		spec.KeyValues = pairs
		request.Locks = append(request.Locks, spec)
	}
	return waitFor(request.Wait, ErrSessionExpired, func(wait Millis) (*Lock, error) {
		request.Wait = wait
		return c.lockOnce(ctx, request)
	})
}

func (c *Client) lockOnce(ctx context.Context, request AcquireRequest) (*Lock, error) {
	sent := clock.Now()
	reply, err := c.Locks().Acquire(ctx, request)
	if err != nil {
		return nil, err
	}
	lock := &Lock{client: c, session: reply.Session, grants: reply.Locks}
	if len(lock.grants) != len(request.Locks) || len(request.Locks) == 0 {
		c.core.background.Go("release a lock", lock.end)
		return nil, &ReplyError{Server: c.core.transport.CurrentURL(), Err: errors.New("it does not contain the requested locks")}
	}
	for _, spec := range request.Locks {
		lock.keyValues = append(lock.keyValues, maps.Clone(spec.KeyValues))
	}
	beating := c.withAttemptTimeout(request.TTL.Duration() / leases.TriesPerLease)
	renew := func(ctx context.Context) (time.Duration, error) { return renewLocks(ctx, beating, lock) }
	renewal := leases.Renewal{Renew: renew, Calls: len(lock.grants), Scheduler: &c.core.heartbeats}
	if lock.lease, err = leases.Begin(ctx, sent, reply.ExpiresIn.Duration(), renewal); err != nil {
		c.core.background.Go("release a lock", lock.end)
		return nil, err
	}
	return lock, nil
}

// renewLocks renews the session once through each of its locks, because a lock can be taken away by force while its
// session lives on. It sends all heartbeats at the same time, so that many locks take no longer than one.
func renewLocks(ctx context.Context, c *Client, lock *Lock) (time.Duration, error) {
	left, errs := make([]Millis, len(lock.grants)), make([]error, len(lock.grants))
	var beats sync.WaitGroup
	for i, grant := range lock.grants {
		beats.Go(func() {
			// Send no token: an upgrade through Lock.Session gives the lock a new one.
			reply, err := c.Locks().Heartbeat(ctx, grant.Lock, HeldLockRequest{Session: lock.session})
			if errs[i] = err; err == nil {
				left[i] = reply.ExpiresIn
			}
		})
	}
	beats.Wait()
	for _, err := range errs {
		// A refusal is certain. Other errors could hide it.
		if refusal := asRefusal(err); refusal != nil && !isTransient(err) {
			return 0, err
		}
	}
	if err := errors.Join(errs...); err != nil {
		return 0, err
	}
	shortest := left[0]
	for _, time := range left {
		shortest = min(shortest, time)
	}
	return shortest.Duration(), nil
}

// WithLock does work while it holds a lock. The context of the work ends when the lock is lost, and its cause then says
// why. WithLock returns the error of the work. If the lock was lost and the work has no error, it returns that.
func (c *Client) WithLock(
	ctx context.Context, keyValues KV, work func(ctx context.Context, lock *Lock) error, options ...LockOption,
) error {
	lock, err := c.Lock(ctx, keyValues, options...)
	if err != nil {
		return err
	}
	working, end := lock.Context(ctx)
	defer func() {
		end()
		// If this fails, the work was protected until its end all the same.
		_ = lock.Release(ctx)
	}()
	if err := work(calls.WaitContextOf(ctx).Enter(working, lock.heldResource()), lock); err != nil {
		return err
	}
	return lock.lease.Check()
}

// Token returns the fencing token of the first lock. Show it to what the lock protects: it must refuse a token that is
// smaller than one it has seen before.
func (l *Lock) Token() uint64 { return l.grants[0].Token }

// Grants returns the locks, in the order of the request.
func (l *Lock) Grants() []LockGrant { return l.grants }

// Session returns the session that holds the locks. It is a secret. If you release one of the locks with it, the Lock
// is lost.
func (l *Lock) Session() SessionID { return l.session }

// Lost is closed when the lock is lost: its lease could not be renewed in time, or it was taken away by force. The
// client notices the latter within a third of the lease.
func (l *Lock) Lost() <-chan struct{} { return l.lease.Lost() }

// Context returns a context that also ends when the lock is lost. Its cause then says why.
func (l *Lock) Context(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := l.lease.Context(parent)
	return ctx, func() { cancel(nil) }
}

// ValidUntil returns until when the lock is certainly yours. The time is zero if it is lost.
func (l *Lock) ValidUntil() time.Time { return l.lease.ValidUntil() }

// Release releases the lock. If ctx has ended, the client does this in the background. The error is [ErrSessionExpired]
// if the lock was lost before.
func (l *Lock) Release(ctx context.Context) error {
	l.lease.Stop()
	err := l.end(ctx)
	if err != nil && asRefusal(err) == nil {
		l.client.core.background.Go("release a lock", l.end)
	}
	return err
}

func (l *Lock) end(ctx context.Context) error {
	_, err := l.client.Sessions().End(ctx, l.session)
	return err
}

// Within returns a context for work that ends before you release the lock. If this work waits for a lock or a limit, the
// server shows this in chains, and refuses a wait that would deadlock. The work of [Client.WithLock] is within its
// lock already.
func (l *Lock) Within(ctx context.Context) context.Context {
	return calls.WaitContextOf(ctx).Enter(ctx, l.heldResource())
}

func (l *Lock) heldResource() calls.HeldResource {
	held := l.client.heldResource(l.lease)
	held.Locks = l.keyValues
	sessionEnd := l.session[max(len(l.session)-8, 0):]
	for _, grant := range l.grants {
		held.Names = append(held.Names, fmt.Sprintf("lock:%s:%d:%s", grant.Lock, grant.Token, string(sessionEnd)))
	}
	return held
}
