package willow

import (
	"context"
	"sync"
)

// RunUntilEmpty works until the queue has nothing for this worker now, and all of its work has ended. This is for tests and
// batch jobs. Items that are delayed, or wait for a limit or for another attempt, stay in the queue.
//
// If no server can be reached at the beginning, it returns the error. Otherwise, it is like [Worker.Run].
func (w *Worker) RunUntilEmpty(ctx context.Context) error {
	return w.run(ctx, newDrainTracker(w.concurrency))
}

// A drainTracker says when a worker that runs until its queue is empty has nothing more to do.
type drainTracker struct {
	// Only one goroutine waits for an item, so that the end is as quick with many.
	// It is a channel, because the clock of testing/synctest stands still while a goroutine waits for a mutex.
	waiter chan struct{}
	// Whether the queue has nothing more. It belongs to the goroutine that waits.
	isOver bool

	mutex sync.Mutex
	// How many goroutines have an item, or have not found out yet that there is none.
	active int
	// Has ended while no slot is busy.
	quiet context.Context
	end   context.CancelFunc
	// Whether a server has answered.
	isConnected bool
}

func newDrainTracker(size int) *drainTracker {
	drain := &drainTracker{active: size, waiter: make(chan struct{}, 1)}
	drain.quiet, drain.end = context.WithCancel(context.Background())
	return drain
}

// rest says that a goroutine has no item any more.
func (c *drainTracker) rest() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.active--; c.active == 0 {
		c.end()
	}
}

// resume says that this goroutine has an item again.
func (c *drainTracker) resume() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.active++; c.active == 1 {
		c.quiet, c.end = context.WithCancel(context.Background())
	}
}

// untilQuiet returns a context that ends when no slot is busy.
func (c *drainTracker) untilQuiet() context.Context {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.quiet
}

func (c *drainTracker) hasConnected() bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.isConnected
}

func (c *drainTracker) connect() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.isConnected = true
}

// takeIfAny takes an item if there is one now. If not, it waits as long as other work of this worker goes on, because that
// may add items, or free capacity under a limit.
func (w *Worker) takeIfAny(run workerRun) (*taken, error) {
	drain := run.drain
	next, err := w.ask(run.taking, run, 0, drain.hasConnected())
	if next != nil || err != nil {
		return next, err
	}
	drain.connect()
	drain.rest()
	drain.waiter <- struct{}{}
	defer func() { <-drain.waiter }()
	for !drain.isOver && run.taking.Err() == nil {
		quiet := drain.untilQuiet()
		isLast := quiet.Err() != nil
		if isLast {
			next, err = w.ask(run.taking, run, 0, true)
		} else {
			next, err = w.askUntil(quiet, run)
		}
		if err != nil {
			return nil, err
		}
		if next != nil {
			drain.resume()
			return next, nil
		}
		if drain.isOver = isLast; !isLast {
			// An item may have been on its way when the wait ended. Once it is back, look again.
			w.queue.client.core.background.wait(cancelPatience)
		}
	}
	return nil, nil
}

// askUntil waits for an item until a context ends.
func (w *Worker) askUntil(quiet context.Context, run workerRun) (*taken, error) {
	waiting, cancel := context.WithCancel(run.taking)
	defer cancel()
	defer context.AfterFunc(quiet, cancel)()
	return w.ask(waiting, run, workerWait, true)
}
