package controller

import (
	"context"
	"slices"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

// A Tolerator is a queue in which single keys can tolerate taints. The queues of this package are Tolerators.
type Tolerator[T comparable] interface {
	// Tolerate replaces the tolerations that a key has in addition to those of the option [Tolerate]. Call it in all replicas. Each
	// such key needs a waiting request, so remove its tolerations when it no longer waits.
	Tolerate(key T, tolerations ...willow.Toleration)
}

var _ Tolerator[string] = &queue[string]{}

// ownerPause is how often a replica checks whether it has gained the slot of a key with tolerations.
const ownerPause = time.Second

// An exception is a key with tolerations of its own.
type exception struct {
	tolerations []willow.Toleration
	end         context.CancelFunc
}

// Tolerate replaces the tolerations of a key.
func (q *queue[T]) Tolerate(key T, tolerations ...willow.Toleration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	known, exists := q.exceptions[key]
	if slices.Equal(known.tolerations, tolerations) {
		return
	}
	if exists {
		known.end()
		delete(q.exceptions, key)
	}
	if len(tolerations) > 0 {
		ctx, end := context.WithCancel(q.membership)
		q.exceptions[key] = exception{slices.Clone(tolerations), end}
		go q.takeException(ctx, key, slices.Concat(q.options.request.Tolerations, tolerations))
	}
}

// takeException waits for the items of one key until ctx ends. Tolerations belong to a request, so the key needs one of its own.
func (q *queue[T]) takeException(ctx context.Context, key T, tolerations []willow.Toleration) {
	slot := slotOf(key)
	where := map[string]willow.Tests{}
	for name, value := range q.options.keyValues(key, slot) {
		where[name] = willow.Tests{Eq: value}
	}
	request := q.options.request
	request.MaxItems, request.Wait = 1, willow.MillisOf(pollTime)
	request.Query, request.Tolerations = &willow.Search{Where: where}, tolerations
	for pause := (pause{}); ctx.Err() == nil; {
		q.mu.Lock()
		isOwn := q.slots.has(slot) || q.options.anyReplica
		q.mu.Unlock()
		if !isOwn {
			wait.For(ctx.Done(), ownerPause)
			continue
		}
		items, err := q.server.Dequeue(ctx, request)
		q.mu.Lock()
		q.receive(items)
		q.mu.Unlock()
		if err != nil && ctx.Err() == nil {
			q.failed("cannot take the item of a key with tolerations", err)
			pause.wait(ctx)
			continue
		}
		pause.reset()
	}
}
