package willow

import (
	"context"

	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/workers"
)

// RunUntilEmpty works until the queue has nothing for this worker now, and all of its work has ended. This is for tests and
// batch jobs. Items that are delayed, or wait for a limit or for another attempt, stay in the queue.
//
// If no server can be reached at the beginning, it returns the error. Otherwise, it is like [Worker.Run].
func (w *Worker) RunUntilEmpty(ctx context.Context) error {
	return w.run(ctx, workers.NewDrainTracker(w.concurrency))
}

// takeIfAny takes an item if there is one now. If not, it waits as long as other work of this worker goes on, because that
// may add items, or free capacity under a limit.
func (w *Worker) takeIfAny(run workerRun) (*taken, error) {
	drain := run.drain
	next, err := w.dequeue(run.taking, run, 0, drain.HasConnected())
	if next != nil || err != nil {
		return next, err
	}
	drain.SetConnected()
	drain.SetIdle()
	drain.Lock()
	defer drain.Unlock()
	for !drain.IsDrained && run.taking.Err() == nil {
		idle := drain.UntilIdle()
		isLast := idle.Err() != nil
		if isLast {
			next, err = w.dequeue(run.taking, run, 0, true)
		} else {
			next, err = w.dequeueUntil(idle, run)
		}
		if err != nil {
			return nil, err
		}
		if next != nil {
			drain.SetBusy()
			return next, nil
		}
		if drain.IsDrained = isLast; !isLast {
			// An item may have been on its way when the wait ended. Once it is back, look again.
			w.queue.client.core.background.Wait(calls.CancelTimeout)
		}
	}
	return nil, nil
}

// dequeueUntil waits for an item until a context ends.
func (w *Worker) dequeueUntil(idle context.Context, run workerRun) (*taken, error) {
	waiting, cancel := context.WithCancel(run.taking)
	defer cancel()
	defer context.AfterFunc(idle, cancel)()
	return w.dequeue(waiting, run, workerWait, true)
}
