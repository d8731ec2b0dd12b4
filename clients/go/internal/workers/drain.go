package workers

import (
	"context"
	"sync"
)

// A DrainTracker says when a worker that runs until its queue is empty has nothing more to do.
type DrainTracker struct {
	// Only one goroutine waits for an item, so that the end is as quick with many.
	// It is a channel, because the clock of testing/synctest stands still while a goroutine waits for a mutex.
	waiter chan struct{}
	// Whether the queue has nothing more. It belongs to the caller of Lock.
	IsDrained bool

	mutex sync.Mutex
	// How many goroutines have an item, or have not found out yet that there is none.
	active int
	// Has ended while no slot is busy.
	idle context.Context
	end  context.CancelFunc
	// Whether a server has answered.
	isConnected bool
}

// NewDrainTracker returns a tracker for so many slots.
func NewDrainTracker(slots int) *DrainTracker {
	drain := &DrainTracker{active: slots, waiter: make(chan struct{}, 1)}
	drain.idle, drain.end = context.WithCancel(context.Background())
	return drain
}

// SetIdle says that a goroutine has no item any more.
func (d *DrainTracker) SetIdle() {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	if d.active--; d.active == 0 {
		d.end()
	}
}

// SetBusy says that this goroutine has an item again.
func (d *DrainTracker) SetBusy() {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	if d.active++; d.active == 1 {
		d.idle, d.end = context.WithCancel(context.Background())
	}
}

// UntilIdle returns a context that ends when no slot is busy.
func (d *DrainTracker) UntilIdle() context.Context {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	return d.idle
}

// HasConnected reports whether a server has responded.
func (d *DrainTracker) HasConnected() bool {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	return d.isConnected
}

// SetConnected records that a server has responded.
func (d *DrainTracker) SetConnected() {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	d.isConnected = true
}

// Lock makes the caller the one goroutine that waits for an item.
func (d *DrainTracker) Lock() { d.waiter <- struct{}{} }

// Unlock lets the next goroutine wait.
func (d *DrainTracker) Unlock() { <-d.waiter }
