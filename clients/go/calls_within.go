package willow

import (
	"context"
	"slices"

	"github.com/willow-project/willow/clients/go/internal/calls"
)

// Outside returns a context that is within no item, lock or hold. Use it for work that goes on in the background. It
// still ends with ctx, unless you also use [context.WithoutCancel].
func Outside(ctx context.Context) context.Context {
	return calls.WaitContext{}.Enter(ctx)
}

// WithinText returns what a context is within. If you wait for a child process, give it this in WILLOW_WITHIN.
func WithinText(ctx context.Context) string {
	return calls.WaitContextOf(ctx).Header(func(calls.HeldResource) bool { return true })
}

// within returns the header Willow-Within for a call that waits.
func (c *Client) within(ctx context.Context, call *call) string {
	var needs func(calls.HeldResource) bool
	switch request := call.Payload.(type) {
	case AcquireRequest:
		wanted := append([]LockSpec{{KeyValues: request.KeyValues}}, request.Locks...)
		needs = func(held calls.HeldResource) bool {
			return slices.ContainsFunc(wanted, func(spec LockSpec) bool { return held.HasLock(spec.KeyValues) })
		}
	case IncrementRequest:
		needs = func(held calls.HeldResource) bool { return calls.PairsInCommon(held.Counter, request.KeyValues) > 0 }
	default:
		if !call.isForResult {
			return ""
		}
		// The server reports a deadlock of this call, but never refuses it.
		needs = func(calls.HeldResource) bool { return false }
	}
	// If a call in doubt needs what the work has, it may be meant to run after the work.
	return calls.WaitContextOf(ctx).Header(func(held calls.HeldResource) bool {
		return c.hasSpaceOf(held) && !(held.IsInDoubt && needs(held))
	})
}

// hasSpaceOf reports whether the resource is in the client's space. The id of a hold is a secret, which no other server may get.
func (c *Client) hasSpaceOf(held calls.HeldResource) bool {
	return c.space == held.Space && c.core.transport.SharesServer(held.Transport)
}
