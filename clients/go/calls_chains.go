package willow

import (
	"context"
	"iter"
)

// ItemChain says which lock or limit an item waits for, who has it, what this one waits for, and so on.
func (q *Queue) ItemChain(ctx context.Context, item ID) (*Chain, error) {
	return read[Chain](ctx, q.client, q.call("GET /v1/queues/{queue}/items/{item}/chain", string(item)))
}

// Chain says who has a lock, what this one waits for, and so on.
func (l Locks) Chain(ctx context.Context, lock ID) (*Chain, error) {
	return read[Chain](ctx, l.client, newCall("GET /v1/locks/{lock}/chain", string(lock)))
}

// Deadlocks lists the calls that wait for each other in a cycle.
func (c *Client) Deadlocks(ctx context.Context) (*Deadlocks, error) {
	return read[Deadlocks](ctx, c, newCall("GET /v1/deadlocks"))
}

// LockHistory has the calls for those who have had locks lately.
type LockHistory struct{ client *Client }

// LockHistory returns the calls for those who have had locks lately.
func (c *Client) LockHistory() LockHistory { return LockHistory{c} }

// Query returns one page of the past holders that match, the latest first.
func (h LockHistory) Query(ctx context.Context, search *Search) (*Page[PastHolder], error) {
	return page[PastHolder](ctx, h.finder(), search)
}

// All returns all past holders that match.
func (h LockHistory) All(ctx context.Context, search *Search) iter.Seq2[PastHolder, error] {
	return all[PastHolder](ctx, h.finder(), search)
}

func (h LockHistory) finder() finder {
	return finder{client: h.client, operation: "POST /v1/locks/history/query"}
}
