package willow

import (
	"context"
	"iter"
)

// Locks are the calls for locks. [Client.Lock] is simpler, and keeps a lock until you release it.
type Locks struct{ client *Client }

// Locks returns the calls for locks.
func (c *Client) Locks() Locks { return Locks{c} }

// Acquire acquires one lock, or several at once. If others hold one, the error is a [LockHeldError].
func (l Locks) Acquire(ctx context.Context, request AcquireRequest) (*AcquireReply, error) {
	call := newCall("POST /v1/locks").json(request).waits(request.Wait)
	return change[AcquireReply](ctx, l.client, call, request.RequestID)
}

// Heartbeat renews the lease of the session that holds the lock. It fails if the lock was taken away.
func (l Locks) Heartbeat(ctx context.Context, lock ID, request HeldLockRequest) (*RenewedReply, error) {
	// A retried heartbeat does no harm, so it needs no request id and no record.
	return sendIdempotent[RenewedReply](ctx, l.client, newCall("POST /v1/locks/{lock}/heartbeat", string(lock)).json(request))
}

// Release releases the lock.
func (l Locks) Release(ctx context.Context, lock ID, request HeldLockRequest) (*ReleaseReply, error) {
	call := newCall("POST /v1/locks/{lock}/release", string(lock)).json(request)
	return change[ReleaseReply](ctx, l.client, call, request.RequestID)
}

// Downgrade turns an exclusive lock into a shared one.
func (l Locks) Downgrade(ctx context.Context, lock ID, request HeldLockRequest) (*LockGrant, error) {
	call := newCall("POST /v1/locks/{lock}/downgrade", string(lock)).json(request)
	return change[LockGrant](ctx, l.client, call, request.RequestID)
}

// Validate reports whether the lock is now held with this token.
func (l Locks) Validate(ctx context.Context, lock ID, request ValidateRequest) (*ValidateReply, error) {
	return sendIdempotent[ValidateReply](ctx, l.client, newCall("POST /v1/locks/{lock}/validate", string(lock)).json(request))
}

// Get returns one lock.
func (l Locks) Get(ctx context.Context, lock ID) (*LockInfo, error) {
	return read[LockInfo](ctx, l.client, newCall("GET /v1/locks/{lock}", string(lock)))
}

// ForceRelease takes the lock away from all its holders. The audit log shows who did it, and the reason.
func (l Locks) ForceRelease(ctx context.Context, lock ID, by, reason string) (*ForceReleaseReply, error) {
	call := newCall("DELETE /v1/locks/{lock}", string(lock)).parameter("by", by).parameter("reason", reason)
	return change[ForceReleaseReply](ctx, l.client, call, "")
}

// Query returns one page of the locks that match.
func (l Locks) Query(ctx context.Context, search *Search) (*Page[LockInfo], error) {
	return page[LockInfo](ctx, l.finder(), search)
}

// All returns all locks that match.
func (l Locks) All(ctx context.Context, search *Search) iter.Seq2[LockInfo, error] {
	return all[LockInfo](ctx, l.finder(), search)
}

func (l Locks) finder() finder { return finder{client: l.client, operation: "POST /v1/locks/query"} }

// Sessions are the calls for sessions, which hold locks together.
type Sessions struct{ client *Client }

// Sessions returns the calls for sessions.
func (c *Client) Sessions() Sessions { return Sessions{c} }

// Create starts a session.
func (s Sessions) Create(ctx context.Context, request CreateSessionRequest) (*Session, error) {
	call := newCall("POST /v1/sessions").json(request)
	return change[Session](ctx, s.client, call, request.RequestID)
}

// Heartbeat renews the lease of a session.
func (s Sessions) Heartbeat(ctx context.Context, session SessionID) (*RenewedReply, error) {
	call := newCall("POST /v1/sessions/heartbeat").json(SessionRequest{Session: session})
	return sendIdempotent[RenewedReply](ctx, s.client, call)
}

// End ends a session, and releases everything that it holds.
func (s Sessions) End(ctx context.Context, session SessionID) (*EndSessionReply, error) {
	call := newCall("POST /v1/sessions/end").json(SessionRequest{Session: session})
	return change[EndSessionReply](ctx, s.client, call, "")
}
