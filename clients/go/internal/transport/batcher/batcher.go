// Package batcher combines concurrent calls into batches, without delaying a single one.
package batcher

import (
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// MaxInFlight is how many calls may be in flight before later ones wait for each other.
	MaxInFlight = 2
	// MaxDelay is how long a call can hold back later ones.
	MaxDelay = 2 * time.Millisecond
)

// A Batcher collects what comes while a few calls are in flight, so that it can leave in one call.
//
// Each call needs a slot, which ends with its response, or after a short time. So nothing waits while there is little to do, and
// nothing waits long for a slow call.
type Batcher[T Sized] struct {
	// How many slots there are, and how long one lasts at most.
	Slots    int
	MaxDelay time.Duration
	// The maximum number of members of a batch, and its maximum size.
	MaxCount int
	MaxBytes func() int
	// Sends a batch, and calls done when it has the response. It runs in a goroutine of its own.
	Send func(batch []T, done func())

	mutex sync.Mutex
	// When the running slots began, the oldest first.
	running []*time.Time
	waiting []T
	// Whether a goroutine is about to take what waits.
	isFlushing bool
	// Fires when the oldest slot is over.
	timer *time.Timer
}

// Sized is something that knows how many bytes it adds to a call, at most.
type Sized interface{ Size() int }

// Split returns as many as fit into one call, and the rest.
func Split[T Sized](all []T, maxCount, maxBytes int) (batch, rest []T) {
	bytes := 0
	for i, one := range all {
		if bytes += one.Size(); i == maxCount || i > 0 && bytes > maxBytes {
			return all[:i:i], all[i:]
		}
	}
	return all, nil
}

// TryAlone takes a slot if one is free, and returns how to end it. Otherwise, it returns nil.
func (b *Batcher[T]) TryAlone() (done func()) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if len(b.waiting) > 0 {
		return nil
	}
	return b.acquire()
}

// Add sends something with the next batch.
func (b *Batcher[T]) Add(one T) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.waiting = append(b.waiting, one); len(b.waiting) == 1 {
		b.dispatch()
	}
}

// acquire is TryAlone for a caller that has the mutex.
func (b *Batcher[T]) acquire() (done func()) {
	began := time.Now()
	if len(b.running) == b.Slots {
		if began.Sub(*b.running[0]) < b.MaxDelay {
			return nil
		}
		b.running = slices.Delete(b.running, 0, 1)
	}
	b.running = append(b.running, &began)
	return func() { b.release(&began) }
}

func (b *Batcher[T]) release(slot *time.Time) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.running = slices.DeleteFunc(b.running, func(other *time.Time) bool { return other == slot })
	b.dispatch()
}

// dispatch lets what waits leave, now or when the oldest slot is over. The caller has the mutex.
func (b *Batcher[T]) dispatch() {
	if len(b.waiting) == 0 || b.isFlushing {
		return
	}
	if b.timer != nil {
		b.timer.Stop()
	}
	if done := b.acquire(); done != nil {
		b.isFlushing = true
		go b.flush(done)
		return
	}
	b.timer = time.AfterFunc(b.MaxDelay-time.Since(*b.running[0]), func() { b.release(nil) })
}

func (b *Batcher[T]) flush(done func()) {
	// Goroutines that can run now may have something to add.
	runtime.Gosched()
	b.mutex.Lock()
	var batch []T
	batch, b.waiting = Split(b.waiting, b.MaxCount, b.MaxBytes())
	b.isFlushing = false
	b.dispatch()
	b.mutex.Unlock()
	b.Send(batch, done)
}
