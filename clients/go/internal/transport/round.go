package transport

import (
	"context"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/transport/batcher"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

// A Round collects heartbeats that are sent together, in one batch for each lane.
type Round struct {
	// Closed when none is missing.
	complete chan struct{}

	mutex   sync.Mutex
	missing int
	tries   []*batchedCall
}

type roundKey struct{}

// NoRound is the round of heartbeats that must be in no batch at all.
var NoRound = new(Round)

// StartRound returns a round that is sent when so many calls have joined it, or after the timeout.
func StartRound(calls int, timeout time.Duration) *Round {
	round := &Round{complete: make(chan struct{}), missing: calls}
	go round.flush(timeout)
	return round
}

// InRound returns a context whose calls join a round. With nil, they are batched like other calls.
func InRound(ctx context.Context, round *Round) context.Context {
	return context.WithValue(ctx, roundKey{}, round)
}

// join adds a heartbeat, and reports whether it was in time.
func (r *Round) join(try *batchedCall) bool {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.missing == 0 {
		return false
	}
	r.tries = append(r.tries, try)
	if r.missing--; r.missing == 0 {
		close(r.complete)
	}
	return true
}

// flush waits for the heartbeats, but only for this time, and sends them.
func (r *Round) flush(timeout time.Duration) {
	wait.For(r.complete, timeout)
	r.mutex.Lock()
	r.missing = 0
	r.mutex.Unlock()
	lanes := map[*lane][]*batchedCall{}
	for _, try := range r.tries {
		lanes[try.lane] = append(lanes[try.lane], try)
	}
	for lane, tries := range lanes {
		for len(tries) > 0 {
			var batch []*batchedCall
			batch, tries = batcher.Split(tries, lane.MaxCount, lane.MaxBytes())
			go lane.sendBatch(batch, func() {})
		}
	}
}
