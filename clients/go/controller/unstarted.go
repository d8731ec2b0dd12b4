package controller

import (
	"context"
	"encoding/json"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// yieldDelay is the shortest wait of a key that has yielded. Other keys get its capacity meanwhile, and it loses its priority.
const yieldDelay = 5 * time.Second

// A Yielder is a queue in which an attempt that has achieved nothing need not hold other keys back. The queues of this package are
// Yielders. Call its methods before Done.
type Yielder[T comparable] interface {
	// Refund returns what this attempt has counted under rate limits. If the key is also requeued without a failure or a delay, its item
	// returns to its position.
	Refund(key T)
	// Yield counts this attempt as failed, and makes its retry a new item at the back of the queue, without a priority. A retry normally
	// keeps both, so keys that fail slowly can starve the others under a concurrency limit.
	Yield(key T)
}

var _ Yielder[string] = &queue[string]{}

// Refund implements [Yielder].
func (q *queue[T]) Refund(key T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if held := q.held[key]; held != nil {
		held.isRefunded = true
	}
}

// Yield implements [Yielder].
func (q *queue[T]) Yield(key T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if held := q.held[key]; held != nil {
		held.yields = true
	}
}

// ReasonOfYield returns why the key of an item has failed before it yielded. It is empty for other items.
func ReasonOfYield(item *willow.ItemInfo) string {
	var data struct{ Reason string }
	// Items of other clients have any data.
	_ = json.Unmarshal(item.Data, &data)
	return data.Reason
}

// yieldInPlace reports whether a key that Willow refuses has yielded. Its old item then stays, and goes behind the others by its priority.
func (q *queue[T]) yieldInPlace(refused outgoing[T]) bool {
	ended := q.followed[refused.key]
	if ended.yields {
		ended.demoteTo = new(int32(-1))
		q.followed[refused.key] = ended
	}
	return ended.yields
}

// demote lowers the priority of a key that has yielded. Even a new item inherits that of the old one.
func (q *queue[T]) demote(key T, priority int32) {
	ctx, cancel := context.WithTimeout(q.ctx, q.options.lease)
	defer cancel()
	if err := q.server.Demote(ctx, q.options.keyValues(key, slotOf(key)), priority); err != nil {
		q.failed("a failed item keeps its priority", err)
	}
}
