package willow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/leases"
	"github.com/willow-project/willow/clients/go/internal/policy"
	"github.com/willow-project/willow/clients/go/internal/transport/batcher"
	"github.com/willow-project/willow/clients/go/internal/workers"
)

// A Batch says which items a worker takes together.
type Batch struct {
	// The most items in a batch. The default is 1.
	Size uint32
	// How long to wait for more items after the first one, up to an hour. By default, a batch has what is available at once.
	Wait time.Duration
	// If set, all items of a batch have the same value for this key.
	Key string
}

// BatchErrors lets each item of a batch end by itself. An item without an error is done. Return it from the function of
// [Client.WorkBatches].
type BatchErrors map[*Item]error

// Error counts the errors.
func (e BatchErrors) Error() string {
	count := 0
	for _, err := range e {
		if err != nil {
			count++
		}
	}
	return fmt.Sprintf("%d items of the batch have an error", count)
}

// WorkBatches makes a worker that calls a function for each batch of items. Start it with [Worker.Run]. What the function
// returns applies to all items, as for [Client.Worker], unless it is a [BatchErrors]. [Concurrency] counts batches, and
// [Prefetch] has no effect.
//
// The context of the function ends when [Item.Context] has ended for all items.
func (c *Client) WorkBatches(
	queue string, work func(ctx context.Context, items []*Item) error, batch Batch, options ...WorkerOption,
) *Worker {
	worker := c.Worker(queue, nil, options...)
	worker.workBatch, worker.request.MaxItems, worker.request.BatchKey = work, max(batch.Size, 1), batch.Key
	if batch.Wait > 0 {
		worker.request.BatchWait = new(MillisOf(batch.Wait))
	}
	return worker
}

// finishBatch works on a batch, and settles its items.
func (w *Worker) finishBatch(run workerRun, batch taken) {
	items := w.startLeases(run, batch)
	if len(items) == 0 {
		return
	}
	// The function has a goroutine of its own, because it may end it, as testing.T.FailNow does.
	ended, wasAbandoned := make(chan []*completion), w.releaseIfAbandoned(run, items...)
	go w.workOnBatch(run, items, ended)
	if completions := <-ended; !wasAbandoned() {
		w.settleAll(run, completions)
	}
}

// settleAll settles items in as few calls as possible, and ends their heartbeats.
func (w *Worker) settleAll(run workerRun, completions []*completion) {
	for rest := completions; len(rest) > 0; {
		var part []*completion
		part, rest = batcher.Split(rest, policy.SettleMaxItems, policy.SettleMaxBytes)
		w.settle(run, part, 0)
		for _, end := range part {
			end.item.lease.Stop()
		}
	}
}

// startLeases renews the leases of a batch from now on. After a long wait, each needs a heartbeat first.
func (w *Worker) startLeases(run workerRun, batch taken) []*Item {
	items := make([]*Item, 1+len(batch.rest))
	var keeping sync.WaitGroup
	for i, delivery := range append([]Delivery{batch.delivery}, batch.rest...) {
		keeping.Go(func() {
			var err error
			if items[i], err = w.startLease(run.settling, taken{delivery: delivery, sent: batch.sent}); err != nil {
				w.log.Warn("willow: an item was lost before the work started", "error", err)
			}
		})
	}
	keeping.Wait()
	return slices.DeleteFunc(items, func(item *Item) bool { return item == nil })
}

// workOnBatch calls the function, and sends how to settle the items.
func (w *Worker) workOnBatch(run workerRun, items []*Item, ended chan<- []*completion) {
	var completions []*completion
	defer func() {
		if cause := recover(); len(completions) < len(items) {
			failed := crashed(w.logFor(items[len(completions)]), cause)
			for _, item := range items[len(completions):] {
				completions = append(completions, w.completionOf(item, failed))
			}
		}
		ended <- completions
	}()
	logs := w.newLogs(items[0], len(items))
	for _, item := range items {
		defer w.start(run, item, logs)()
	}
	ctx, cancel := context.WithCancelCause(workers.WithLogs(run.working, logs))
	defer cancel(nil)
	go func() {
		for _, item := range items {
			<-item.Context().Done()
		}
		cancel(context.Cause(items[0].Context()))
	}()
	err := w.workBatch(workingOn(leases.WithTimeout(ctx, lastTimeout(items)), w.queue.client, items...), slices.Clone(items))
	each, isForEach := errors.AsType[BatchErrors](err)
	for _, item := range items {
		if isForEach {
			err = each[item]
		}
		completions = append(completions, w.completionOf(item, w.settlementOf(run, item, err)))
	}
}

// lastTimeout returns when all items have timed out, or the zero time if one never does.
func lastTimeout(items []*Item) (last time.Time) {
	for _, item := range items {
		timeout := item.lease.Timeout()
		if timeout.IsZero() {
			return timeout
		}
		if timeout.After(last) {
			last = timeout
		}
	}
	return last
}
