package willow

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

// reconnectDelay is the pause before a stream that has ended is opened again.
const reconnectDelay = 200 * time.Millisecond

// EventKind says what has happened.
type EventKind string

// The values of EventKind.
const (
	// Forget all resources. The present ones follow.
	EventReset EventKind = "reset"
	// A resource is new or has changed.
	EventChanged EventKind = "changed"
	// A resource is gone, or no longer matches.
	EventRemoved EventKind = "removed"
	// All present resources have been sent. From now on, events are news.
	EventReady EventKind = "ready"
)

// An Event is a part of a stream. A stream begins with a reset, all present resources, and ready. A reset can also come
// later, if the servers do not know any more what has changed during an interruption.
type Event[T any] struct {
	// What has happened.
	Event EventKind `json:"event"`
	// With EventChanged: the resource.
	Resource *T `json:"resource,omitzero"`
	// With EventRemoved: its id.
	ID ID `json:"id,omitzero"`
	// With EventRemoved: its key values.
	KeyValues KV `json:"key_values,omitzero"`
}

// Follow follows the locks that match the text of a query. It can have only conditions for key values, and an empty one
// matches all.
//
// The events go on until ctx ends, also if a server fails. If no server answers for some time, you get an error. You
// can then end the loop, or let it go on. After a refusal, it ends by itself.
func (l Locks) Follow(ctx context.Context, query string) iter.Seq2[Event[LockInfo], error] {
	return follow[LockInfo](ctx, l.client, newCall("GET /v1/locks/events").parameter("query", query))
}

// Follow follows the live items that match the text of a query, as [Locks.Follow] does.
func (q *Queue) Follow(ctx context.Context, query string) iter.Seq2[Event[ItemInfo], error] {
	return follow[ItemInfo](ctx, q.client, q.call("GET /v1/queues/{queue}/items/events").parameter("query", query))
}

func follow[T any](ctx context.Context, c *Client, call *call) iter.Seq2[Event[T], error] {
	return func(yield func(Event[T], error) bool) {
		// Each loop over the events begins anew.
		call := *call
		for {
			isOver, err := followOnce(ctx, c, &call, yield)
			if isOver {
				return
			}
			if err != nil {
				// The caller decides whether to go on.
				if !yield(Event[T]{}, err) || ctx.Err() != nil || !Retryable(err) {
					return
				}
			}
		}
	}
}

// followOnce follows one stream until it ends. It reports whether the caller wants no more, or why the stream could not
// be opened.
func followOnce[T any](
	ctx context.Context, c *Client, call *call, yield func(Event[T], error) bool,
) (isOver bool, err error) {
	call.IsStream = true
	if _, err := c.send(ctx, call); err != nil {
		return false, err
	}
	defer call.Stream.Close()
	idle := time.AfterFunc(transport.StreamIdleTimeout, func() { call.Stream.Close() })
	defer idle.Stop()
	messages := transport.NewEventReader(call.Stream)
	for messages.Next() {
		idle.Stop()
		if messages.HasID {
			call.LastEventID = messages.ID
		}
		var event Event[T]
		// An older client ignores the events of a newer server that it does not know.
		if json.Unmarshal(messages.Data, &event) == nil && !yield(event, nil) {
			return true, nil
		}
		idle.Reset(transport.StreamIdleTimeout)
	}
	if ctx.Err() != nil {
		return false, clock.ContextError(ctx)
	}
	return false, clock.Sleep(ctx, reconnectDelay)
}
