// Package local lets package taskstest prepare and observe an attempt that runs without a server, and leave out schedules.
package local

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// An Attempt has what the server would give to a job, and get from it.
type Attempt struct {
	sync.Mutex
	Number     int
	IsLast     bool
	Checkpoint json.RawMessage
	Progress   []string
	Used       willow.Costs
	Snoozed    *time.Duration
}

type key struct{}

// With returns a context whose next call of a task uses this attempt.
func With(ctx context.Context, attempt *Attempt) context.Context {
	return context.WithValue(ctx, key{}, attempt)
}

// Take returns the attempt of a context, or a new one, and a context in which nested calls get their own.
func Take(ctx context.Context) (context.Context, *Attempt) {
	if attempt, _ := ctx.Value(key{}).(*Attempt); attempt != nil {
		return With(ctx, nil), attempt
	}
	return ctx, &Attempt{}
}

type schedulesKey struct{}

// WithoutSchedules returns a context in which a worker declares no schedules, whose jobs would depend on the time of a test.
func WithoutSchedules(ctx context.Context) context.Context {
	return context.WithValue(ctx, schedulesKey{}, true)
}

// OmitsSchedules reports whether a context comes from [WithoutSchedules].
func OmitsSchedules(ctx context.Context) bool { return ctx.Value(schedulesKey{}) != nil }

// Record changes the attempt under its mutex. It does nothing if the attempt is nil, as in a worker.
func (a *Attempt) Record(change func()) {
	if a != nil {
		a.Lock()
		defer a.Unlock()
		change()
	}
}
