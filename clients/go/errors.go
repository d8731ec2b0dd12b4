package willow

import (
	"errors"
	"fmt"
)

// Code is a stable error code of Willow. It is an error itself, so that you can ask for it:
//
//	if errors.Is(err, willow.ErrQueueNotFound) {
//
// The page of each code says what to do. It is at /docs/errors on every server.
type Code string

// Error returns the code.
func (c Code) Error() string { return string(c) }

// An Error is a refusal by the server (RFC 9457), with a stable code and the facts that belong to it.
//
// Some refusals have types of their own, which wrap an Error: [LockHeldError] and [LimitReachedError]. A call can also
// fail with a [ConnectionError], and with the error of its context.
type Error struct {
	// The path of the page that explains this code, on the same server.
	Type string `json:"type"`
	// A short description, which is the same for every error with this code.
	Title string `json:"title"`
	// The HTTP status.
	Status int `json:"status"`
	// The stable code, to match on.
	Code Code `json:"code"`
	// What has happened this time, and what to do.
	Detail string `json:"detail"`
	// Whether the same call may succeed later.
	Retryable bool `json:"retryable"`
	// The time after which it may help to try again.
	RetryAfter *Millis `json:"retry_after_ms,omitzero"`
	// The field, parameter or header that is wrong. It is a path, such as items[3].key_values.
	Field string `json:"field,omitzero"`
	// What the field may be, such as "1 to 1000".
	Bounds string `json:"bounds,omitzero"`
	// The lock concerned.
	Lock ID `json:"lock,omitzero"`
	// Who holds the lock.
	Holders []Holder `json:"holders,omitzero"`
	// The position in the wait queue that the caller had, or would have had.
	Position *uint32 `json:"position,omitzero"`
	// Every limit that does not have enough capacity.
	DeniedBy []Blocking `json:"denied_by,omitzero"`
	// The call was refused without waiting, because it would wait for itself. The cycle starts with what the call wants,
	// and ends with its caller.
	Circle *Chain `json:"circle,omitzero"`
	// The item concerned.
	Item ID `json:"item,omitzero"`
	// The resource that is in the way.
	Existing ID `json:"existing,omitzero"`
	// The current revision of the resource.
	CurrentRevision *uint64 `json:"current_revision,omitzero"`
	// How much you can take from the counter.
	Available *uint64 `json:"available,omitzero"`
	// The most items that the queue may hold.
	MaxItems *uint64 `json:"max_items,omitzero"`
	// The most bytes that a body may have.
	MaxBytes *uint64 `json:"max_bytes,omitzero"`
	// The node that leads.
	Leader *uint64 `json:"leader,omitzero"`
	// What has happened, without what to do. It comes with Advice, and Detail has both.
	Reason string `json:"reason,omitzero"`
	// What to do. The fields, headers and calls of the API in it are in backticks. [Error.Error] has the names of this
	// package instead.
	Advice string `json:"advice,omitzero"`
}

// Error returns the code, and what to do.
func (e *Error) Error() string { return string(e.Code) + ": " + e.explain() }

// Is reports whether target is the code of this error.
func (e *Error) Is(target error) bool {
	code, isCode := target.(Code)
	return isCode && code == e.Code
}

// A LockHeldError says who holds the lock that you asked for.
type LockHeldError struct {
	// The lock.
	Lock ID
	// Who holds it. The first in the list has had it the longest.
	Holders []Holder
	// Your position in the wait queue, or the one that you would have had.
	Position uint32
	// Who waits for whom, if the call was refused at once because it would wait for itself.
	Circle *Chain

	refusal *Error
}

// Error returns the code, and what to do.
func (e *LockHeldError) Error() string { return e.refusal.Error() }

// Unwrap returns the [Error].
func (e *LockHeldError) Unwrap() error { return e.refusal }

// A LimitReachedError names every limit that is in the way.
type LimitReachedError struct {
	// The limits, with their rules and with who uses them.
	DeniedBy []Blocking
	// Who waits for whom, if the call was refused at once because it would wait for itself.
	Circle *Chain

	refusal *Error
}

// Error returns the code, and what to do.
func (e *LimitReachedError) Error() string { return e.refusal.Error() }

// Unwrap returns the [Error].
func (e *LimitReachedError) Unwrap() error { return e.refusal }

// refusalOf gives some refusals a type of their own.
func refusalOf(refusal *Error) error {
	switch refusal.Code {
	case ErrLockHeld:
		held := &LockHeldError{Lock: refusal.Lock, Holders: refusal.Holders, Circle: refusal.Circle, refusal: refusal}
		if refusal.Position != nil {
			held.Position = *refusal.Position
		}
		return held
	case ErrLimitReached, ErrBacklogFull:
		return &LimitReachedError{DeniedBy: refusal.DeniedBy, Circle: refusal.Circle, refusal: refusal}
	default:
		return refusal
	}
}

// asRefusal returns the refusal of an error, or nil.
func asRefusal(err error) *Error {
	var refusal *Error
	if errors.As(err, &refusal) {
		return refusal
	}
	return nil
}

// A ConnectionError says that a server did not answer, or that something between you and the server did. The call may
// have taken effect. The client has retried it already if that is safe.
type ConnectionError struct {
	// The URL of the server.
	Server string
	// What went wrong. It is [ErrNoAnswer] if the server took too long.
	Err error
}

// Error names the server.
func (e *ConnectionError) Error() string { return fmt.Sprintf("%s: %v", e.Server, e.Err) }

// Unwrap returns what went wrong.
func (e *ConnectionError) Unwrap() error { return e.Err }

// A ReplyError says that the client does not understand a response. Check that the URL belongs to a Willow server of the
// same version.
type ReplyError struct {
	// The URL of the server.
	Server string
	// What is wrong with the response.
	Err error
}

// Error names the server.
func (e *ReplyError) Error() string {
	return fmt.Sprintf("unexpected answer from %s: %v; check that this is a Willow server of the same version", e.Server, e.Err)
}

// Unwrap returns what is wrong.
func (e *ReplyError) Unwrap() error { return e.Err }

// Retryable reports whether the same call may succeed later: the server says so, or it could not be reached.
func Retryable(err error) bool {
	if refusal := asRefusal(err); refusal != nil {
		return refusal.Retryable
	}
	var broken *ConnectionError
	return errors.As(err, &broken)
}
