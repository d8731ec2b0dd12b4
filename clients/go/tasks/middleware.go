package tasks

import (
	"context"
	"slices"
	"sync"

	willow "github.com/willow-project/willow/clients/go"
)

// A Handler runs one attempt of a job: it decodes the input, calls the task's function, and sets job.Item.Output.
type Handler func(ctx context.Context, job *Job) error

// An Enqueuer sends the jobs of one call, and sets their ids. Those of a map are its members, followed by the merge, if any.
type Enqueuer func(ctx context.Context, jobs []*NewJob) error

// A NewJob is a validated job on its way to the server. Middleware may change it.
type NewJob struct {
	// The names of its task and its queue.
	Task, Queue string
	// Its item. The Data is a [json.RawMessage].
	Request willow.EnqueueRequest
	// Empty until the server has accepted it.
	ID willow.ID
	// Whether the server has created, updated or deduplicated it.
	Status willow.EnqueueStatus

	source *source
	task   *definition
}

// Use wraps every attempt of every task. The first middleware is the outermost. Use [willow.IsFailure] to tell a failure from
// a snooze.
func (a *App) Use(middleware func(ctx context.Context, job *Job, next Handler) error) (remove func()) {
	return a.middleware.add(func(next Handler) Handler {
		return func(ctx context.Context, job *Job) error { return middleware(ctx, job, next) }
	})
}

// UseEnqueue wraps every call that enqueues jobs. The first middleware is the outermost.
func (a *App) UseEnqueue(middleware func(ctx context.Context, jobs []*NewJob, next Enqueuer) error) (remove func()) {
	return a.enqueueMiddleware.add(func(next Enqueuer) Enqueuer {
		return func(ctx context.Context, jobs []*NewJob) error { return middleware(ctx, jobs, next) }
	})
}

// A chain is a list of middleware.
type chain[F any] struct {
	mutex sync.RWMutex
	// Pointers, because functions cannot be compared.
	links []*func(F) F
}

func (c *chain[F]) add(link func(F) F) (remove func()) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.links = append(c.links, &link)
	return func() {
		c.mutex.Lock()
		defer c.mutex.Unlock()
		c.links = slices.DeleteFunc(c.links, func(other *func(F) F) bool { return other == &link })
	}
}

func (c *chain[F]) around(inner F) F {
	c.mutex.RLock()
	defer c.mutex.RUnlock()
	for _, link := range slices.Backward(c.links) {
		inner = (*link)(inner)
	}
	return inner
}
