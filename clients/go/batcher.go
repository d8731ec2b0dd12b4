package willow

import (
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// maxInFlight is how many calls may be in flight before later ones wait for each other.
	maxInFlight = 2
	// maxBatchDelay is how long a call can hold back later ones.
	maxBatchDelay = 2 * time.Millisecond
)

// A batcher collects what comes while a few calls are in flight, so that it can leave in one call.
//
// Each call needs a turn, which ends with its response, or after a short time. So nothing waits while there is little to do, and
// nothing waits long for a slow call.
type batcher[T sized] struct {
	// How many turns there are, and how long one lasts at most.
	turns   int
	longest time.Duration
	// The maximum number of members of a batch, and its maximum size.
	most     int
	maxBytes func() int
	// Sends a batch, and calls done when it has the response. It runs in a goroutine of its own.
	send func(batch []T, done func())

	mutex sync.Mutex
	// When the running turns began, the oldest first.
	running []*time.Time
	waiting []T
	// Whether a goroutine is about to take what waits.
	isLeaving bool
	// Fires when the oldest turn is over.
	timer *time.Timer
}

// sized is something that knows how many bytes it adds to a call, at most.
type sized interface{ size() int }

// firstBatch returns as many as fit into one call, and the rest.
func firstBatch[T sized](all []T, most, maxBytes int) (batch, rest []T) {
	bytes := 0
	for i, one := range all {
		if bytes += one.size(); i == most || i > 0 && bytes > maxBytes {
			return all[:i:i], all[i:]
		}
	}
	return all, nil
}

// tryAlone takes a turn if one is free, and returns how to end it. Otherwise, it returns nil.
func (b *batcher[T]) tryAlone() (done func()) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if len(b.waiting) > 0 {
		return nil
	}
	return b.takeTurn()
}

// add sends something with the next batch.
func (b *batcher[T]) add(one T) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.waiting = append(b.waiting, one); len(b.waiting) == 1 {
		b.dispatch()
	}
}

// takeTurn is tryAlone for those who have the mutex.
func (b *batcher[T]) takeTurn() (done func()) {
	began := time.Now()
	if len(b.running) == b.turns {
		if began.Sub(*b.running[0]) < b.longest {
			return nil
		}
		b.running = slices.Delete(b.running, 0, 1)
	}
	b.running = append(b.running, &began)
	return func() { b.endTurn(&began) }
}

func (b *batcher[T]) endTurn(turn *time.Time) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.running = slices.DeleteFunc(b.running, func(other *time.Time) bool { return other == turn })
	b.dispatch()
}

// dispatch lets what waits leave, now or when the oldest turn is over. The caller has the mutex.
func (b *batcher[T]) dispatch() {
	if len(b.waiting) == 0 || b.isLeaving {
		return
	}
	if b.timer != nil {
		b.timer.Stop()
	}
	if done := b.takeTurn(); done != nil {
		b.isLeaving = true
		go b.leave(done)
		return
	}
	b.timer = time.AfterFunc(b.longest-time.Since(*b.running[0]), func() { b.endTurn(nil) })
}

func (b *batcher[T]) leave(done func()) {
	// Goroutines that can run now may have something to add.
	runtime.Gosched()
	b.mutex.Lock()
	var batch []T
	batch, b.waiting = firstBatch(b.waiting, b.most, b.maxBytes())
	b.isLeaving = false
	b.dispatch()
	b.mutex.Unlock()
	b.send(batch, done)
}
