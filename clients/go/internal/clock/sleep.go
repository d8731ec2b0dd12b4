package clock

import (
	"context"
	"fmt"
	"time"

	"github.com/willow-project/willow/clients/go/internal/wait"
)

// Sleep waits, or returns why the context has ended.
func Sleep(ctx context.Context, duration time.Duration) error {
	if wait.For(ctx.Done(), duration) {
		return ContextError(ctx)
	}
	return nil
}

// ContextError returns the error of a context that has ended, together with its cause.
func ContextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if err == cause {
		return err
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// Add adds durations. The longest duration stands for all longer ones.
func Add(a, b time.Duration) time.Duration {
	if sum := a + b; sum >= a {
		return sum
	}
	return 1<<63 - 1
}
