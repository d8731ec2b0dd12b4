package willow

import (
	"context"
	"time"

	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

const (
	// defaultGrace is how long work may go on after the worker was stopped. Kubernetes kills a program after 30 s.
	defaultGrace = 20 * time.Second
	// returnTimeout is how long a function has to return after the grace period, for example to save a checkpoint.
	returnTimeout = 2 * time.Second
)

// Grace sets how long work may go on after the context of [Worker.Run] has ended. Then the context of the work ends, too. The
// default is 20 s.
//
// If a function has not returned 2 s later, its item is released without counting an attempt, and Run does not wait for it. Go
// cannot stop a goroutine, so exit the program then.
func Grace(duration time.Duration) WorkerOption {
	return workerOption(func(worker *Worker) { worker.grace = duration })
}

// EndGraceOn cuts the period of [Grace] short when the channel is closed, for example after a second signal.
func EndGraceOn(closed <-chan struct{}) WorkerOption {
	return workerOption(func(worker *Worker) { worker.graceEnd = closed })
}

// stopInStages gives a run the contexts that end after its taking one, and returns the function that ends each at its time.
// That function returns when done is closed.
func (w *Worker) stopInStages(run *workerRun, done <-chan struct{}) func() {
	taking, parent := run.taking, context.WithoutCancel(run.taking)
	working, interrupt := context.WithCancelCause(parent)
	waiting, abandon := context.WithCancel(parent)
	settling, giveUp := context.WithCancel(parent)
	run.working, run.waiting, run.settling = working, waiting, settling
	return func() {
		defer giveUp()
		defer abandon()
		defer interrupt(nil)
		select {
		case <-taking.Done():
		case <-done:
			return
		}
		select {
		case <-time.After(w.grace):
		case <-w.graceEnd:
		case <-done:
			return
		}
		if interrupt(ErrStopping); wait.For(done, returnTimeout) {
			return
		}
		abandon()
		wait.For(done, calls.CancelTimeout-returnTimeout)
	}
}

// releaseIfAbandoned releases items and ends their slot if the worker stops waiting for its function. Call the result when
// the function has ended. If that reports true, do not settle the items.
func (w *Worker) releaseIfAbandoned(run workerRun, items ...*Item) (wasAbandoned func() bool) {
	released := make(chan struct{})
	stop := context.AfterFunc(run.waiting, func() {
		defer run.endSlot()
		defer close(released)
		completions := make([]*completion, len(items))
		for i, item := range items {
			w.logFor(item).Warn("willow: the work on an item has outlasted the grace period, so the item is released")
			completions[i] = w.completionOf(item, Settlement{Action: SettleActionRelease})
		}
		w.settleAll(run, completions)
	})
	return func() bool {
		if stop() {
			return false
		}
		<-released
		return true
	}
}
