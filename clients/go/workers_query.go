package willow

import (
	"context"
	"sync/atomic"
)

// SetQuery replaces the query of the worker, also while it runs. Items that it has already taken are not affected.
func (w *Worker) SetQuery(search *Search) { w.query.set(search) }

// A workerQuery is the current query of a worker.
type workerQuery struct{ current atomic.Pointer[queryVersion] }

type queryVersion struct {
	search *Search
	// Ends when the query is replaced, and with it the waits for items.
	inUse   context.Context
	replace context.CancelFunc
}

func (q *workerQuery) set(search *Search) {
	next := &queryVersion{search: search}
	next.inUse, next.replace = context.WithCancel(context.Background())
	if previous := q.current.Swap(next); previous != nil {
		previous.replace()
	}
}

// resolve parses a query that is only text, so that no later request has to.
func (q *workerQuery) resolve(ctx context.Context, client *Client) error {
	current := q.current.Load()
	parsed := *current
	err := client.resolve(ctx, &parsed.search)
	q.current.CompareAndSwap(current, &parsed)
	return err
}
