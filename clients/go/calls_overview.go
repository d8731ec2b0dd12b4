package willow

import (
	"context"
	"iter"
)

// Overview says what goes on in the space, at a glance.
func (c *Client) Overview(ctx context.Context) (*Overview, error) {
	return read[Overview](ctx, c, newCall("GET /v1/overview"))
}

// Buckets are the calls for buckets: what is used of each limit.
type Buckets struct{ client *Client }

// Buckets returns the calls for buckets: what is used of each limit.
func (c *Client) Buckets() Buckets { return Buckets{c} }

// Query returns one page of the buckets that match.
func (b Buckets) Query(ctx context.Context, search *Search) (*Page[Bucket], error) {
	return page[Bucket](ctx, b.finder(), search)
}

// All returns all buckets that match.
func (b Buckets) All(ctx context.Context, search *Search) iter.Seq2[Bucket, error] {
	return all[Bucket](ctx, b.finder(), search)
}

func (b Buckets) finder() finder {
	return finder{client: b.client, operation: "POST /v1/limiter/buckets/query"}
}

// Query returns one page of the holds that match.
func (h Holds) Query(ctx context.Context, search *Search) (*Page[ListedHold], error) {
	return page[ListedHold](ctx, h.finder(), search)
}

// All returns all holds that match.
func (h Holds) All(ctx context.Context, search *Search) iter.Seq2[ListedHold, error] {
	return all[ListedHold](ctx, h.finder(), search)
}

func (h Holds) finder() finder {
	return finder{client: h.client, operation: "POST /v1/limiter/holds/query"}
}

// Query returns one page of the sessions that match.
func (s Sessions) Query(ctx context.Context, search *Search) (*Page[ListedSession], error) {
	return page[ListedSession](ctx, s.finder(), search)
}

// All returns all sessions that match.
func (s Sessions) All(ctx context.Context, search *Search) iter.Seq2[ListedSession, error] {
	return all[ListedSession](ctx, s.finder(), search)
}

func (s Sessions) finder() finder {
	return finder{client: s.client, operation: "POST /v1/sessions/query"}
}

// Consumers are the calls for the consumers that wait for items of one queue.
type Consumers struct{ queue *Queue }

// Consumers returns the calls for the consumers that wait for items of the queue.
func (q *Queue) Consumers() Consumers { return Consumers{q} }

// Query returns one page of the consumers that match.
func (c Consumers) Query(ctx context.Context, search *Search) (*Page[WaitingConsumer], error) {
	return page[WaitingConsumer](ctx, c.finder(), search)
}

// All returns all consumers that match.
func (c Consumers) All(ctx context.Context, search *Search) iter.Seq2[WaitingConsumer, error] {
	return all[WaitingConsumer](ctx, c.finder(), search)
}

func (c Consumers) finder() finder { return c.queue.finder("POST /v1/queues/{queue}/consumers/query") }

// Changes says who has changed rules, queues and other settings, and when, the newest first. It also has pauses, purges and
// locks that were taken away, but no normal work.
func (c *Client) Changes(ctx context.Context, request QueryChangesRequest) (*Changes, error) {
	return read[Changes](ctx, c, newCall("POST /v1/changes/query").json(request))
}
