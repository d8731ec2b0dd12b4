package leases

import (
	"context"
	"errors"
	"time"
)

// WithTimeout gives the context of work the end of its maximum runtime as a deadline, unless that is the zero time. The parent
// must end with the lease.
//
// [context.WithDeadline] does not fit: a lease is lost about one round trip before its timeout. The work must stop then, and
// its context would report [context.Canceled].
func WithTimeout(parent context.Context, timeout time.Time) context.Context {
	if timeout.IsZero() {
		return parent
	}
	ctx := &timeoutContext{parent, timeout, make(chan struct{})}
	context.AfterFunc(parent, func() { close(ctx.done) })
	return ctx
}

type timeoutContext struct {
	context.Context
	timeout time.Time
	// If this were the parent's channel, derived contexts would attach to the parent, and get its error.
	done chan struct{}
}

func (c *timeoutContext) Deadline() (time.Time, bool) { return c.timeout, true }

func (c *timeoutContext) Done() <-chan struct{} { return c.done }

func (c *timeoutContext) Err() error {
	err := c.Context.Err()
	if err == nil {
		return nil
	}
	<-c.done
	if errors.Is(context.Cause(c.Context), ErrMaxRuntime) {
		return context.DeadlineExceeded
	}
	return err
}
