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
	return w.run(ctx, newCrew(w.concurrency))
}

// A crew says when a worker that runs until its queue is empty has nothing more to do.
type crew struct {
	// Only one goroutine waits for an item, so that the end is as quick with many.
	// It is a channel, because the clock of testing/synctest stands still while somebody waits for a mutex.
	door chan struct{}
	// Whether the queue has nothing more. It belongs to who has the door.
	isOver bool

	mutex sync.Mutex
	// How many goroutines have an item, or have not found out yet that there is none.
	active int
	// Has ended while nobody works.
	quiet context.Context
	end   context.CancelFunc
	// Whether a server has answered.
	isConnected bool
}

func newCrew(size int) *crew {
	crew := &crew{active: size, door: make(chan struct{}, 1)}
	crew.quiet, crew.end = context.WithCancel(context.Background())
	return crew
}

// rest says that a goroutine has no item any more.
func (c *crew) rest() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.active--; c.active == 0 {
		c.end()
	}
}

// resume says that this goroutine has an item again.
func (c *crew) resume() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.active++; c.active == 1 {
		c.quiet, c.end = context.WithCancel(context.Background())
	}
}

// untilQuiet returns a context that ends when nobody works.
func (c *crew) untilQuiet() context.Context {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.quiet
}

func (c *crew) hasConnected() bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.isConnected
}

func (c *crew) connect() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.isConnected = true
}

// takeIfAny takes an item if there is one now. If not, it waits as long as other work of this worker goes on, because that
// may add items, or make room under a limit.
func (w *Worker) takeIfAny(turns turns) (*taken, error) {
	crew := turns.crew
	next, err := w.ask(turns.taking, turns, 0, crew.hasConnected())
	if next != nil || err != nil {
		return next, err
	}
	crew.connect()
	crew.rest()
	crew.door <- struct{}{}
	defer func() { <-crew.door }()
	for !crew.isOver && turns.taking.Err() == nil {
		quiet := crew.untilQuiet()
		isLast := quiet.Err() != nil
		if isLast {
			next, err = w.ask(turns.taking, turns, 0, true)
		} else {
			next, err = w.askUntil(quiet, turns)
		}
		if err != nil {
			return nil, err
		}
		if next != nil {
			crew.resume()
			return next, nil
		}
		if crew.isOver = isLast; !isLast {
			// An item may have been on its way when the wait ended. Once it is back, look again.
			w.queue.client.core.background.wait(cancelPatience)
		}
	}
	return nil, nil
}

// askUntil waits for an item until a context ends.
func (w *Worker) askUntil(quiet context.Context, turns turns) (*taken, error) {
	waiting, cancel := context.WithCancel(turns.taking)
	defer cancel()
	defer context.AfterFunc(quiet, cancel)()
	return w.ask(waiting, turns, workerWait, true)
}
