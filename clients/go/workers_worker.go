package willow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/leases"
	"github.com/willow-project/willow/clients/go/internal/transport"
	"github.com/willow-project/willow/clients/go/internal/workers"
)

const (
	// workerWait is how long a worker waits for an item in the same position in the wait queue. Servers of all versions allow this.
	workerWait = 5 * time.Minute
	// firstWait is shorter, because only the end of a wait says whether the query has misspelled keys.
	firstWait = 20 * time.Second
)

// A WorkerOption changes a [Worker]. Also [Lease], [KeepLogs], a [LogHandler], a [Search] and a [DequeueOrder] are such options.
type WorkerOption interface{ changeWorker(*Worker) }

type workerOption func(*Worker)

func (o workerOption) changeWorker(worker *Worker) { o(worker) }

// Concurrency sets on how many items the worker works at the same time. The default is 1.
func Concurrency(items int) WorkerOption {
	return workerOption(func(worker *Worker) { worker.concurrency = max(items, 1) })
}

// Prefetch lets the worker hold up to so many items more than its [Concurrency], so that quick work does not wait for the
// server between two items. The default is 0, because such items count under limits, and cost an attempt if the program dies.
//
// The worker only prefetches while its items end quickly. An item that has not begun within 100 ms goes back to the queue, and
// this costs neither an attempt nor quota. An item is not prefetched for its last attempt.
func Prefetch(items int) WorkerOption {
	return workerOption(func(worker *Worker) { worker.prefetch = min(max(items, 0), math.MaxInt32) })
}

// Consumer names the worker for people who look at the queue. The default names this process, such as ann@build-7:4711.
func Consumer(name string) WorkerOption {
	return workerOption(func(worker *Worker) { worker.request.Consumer = name })
}

// WorkerVersion names the version of the worker's code, which each attempt records. The server then also delivers jobs with
// fields that only some versions of their task know. Check the Fields of each item, and [Decline] those with an unknown one.
func WorkerVersion(version string) WorkerOption {
	return workerOption(func(worker *Worker) { worker.request.Version = version })
}

// Tolerate lets the worker take items from channels with these taints.
func Tolerate(tolerations ...Toleration) WorkerOption {
	return workerOption(func(worker *Worker) { worker.request.Tolerations = tolerations })
}

func (o LeaseOption) changeWorker(worker *Worker) { worker.request.Lease = MillisOf(time.Duration(o)) }

func (s *Search) changeWorker(worker *Worker) { worker.SetQuery(s) }

func (o *DequeueOrder) changeWorker(worker *Worker) { worker.request.Order = o }

// A Worker takes items from a queue, and calls a function for each.
type Worker struct {
	queue *Queue
	work  func(ctx context.Context, item *Item) error
	// Replaces work in a worker for batches.
	workBatch   func(ctx context.Context, items []*Item) error
	request     DequeueRequest
	query       workerQuery
	concurrency int
	prefetch    int
	grace       time.Duration
	graceEnd    <-chan struct{}
	keepLogs    KeepLogs
	logHandler  LogHandler
	log         *slog.Logger
	// So that it reports only once that an output cannot be sent.
	lostOutput sync.Once
	// The same for signals that have no effect.
	ignoredSignal sync.Once
}

// Worker makes a worker for a queue. The function returns nil if the work on an item is done. Otherwise, the item is
// tried again, or becomes a dead letter. See also [AgainIn], [RetryIn], [GiveUp], [Snooze], [SignalOf] and [ErrRelease].
//
// The context of the function ends if the item is lost (its cause is then [ErrLeaseLost], and also [ErrItemCancelled]
// if the work was cancelled, or [ErrMaxRuntime] if it has timed out), or if the worker has to stop ([ErrStopping]).
func (c *Client) Worker(queue string, work func(ctx context.Context, item *Item) error, options ...WorkerOption) *Worker {
	worker := &Worker{
		queue: c.Queue(queue), work: work, request: DequeueRequest{MaxItems: 1}, concurrency: 1, grace: defaultGrace,
		log: c.core.log.With("queue", queue),
	}
	worker.SetQuery(nil)
	for _, option := range options {
		option.changeWorker(worker)
	}
	worker.request.Consumer = cmp.Or(worker.request.Consumer, calls.ProcessName())
	return worker
}

// Run works until ctx ends. Then it takes nothing new, lets the running work end within its [Grace], and returns nil. If the
// server refuses the worker, for example because there is no such queue, it stops in the same way, and returns the reason.
//
// If no server can be reached, the worker goes on trying.
func (w *Worker) Run(ctx context.Context) error { return w.run(ctx, nil) }

// run works. If there is a drain tracker, it ends when that has nothing more to do.
func (w *Worker) run(ctx context.Context, drain *workers.DrainTracker) error {
	if err := w.keepLogs.Validate(); err != nil {
		return err
	}
	if err := w.query.resolve(ctx, w.queue.client); err != nil {
		return err
	}
	taking, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var slots, stages sync.WaitGroup
	done := make(chan struct{})
	run := workerRun{taking: taking, drain: drain, watcher: w.newWatcher()}
	stages.Go(w.stopInStages(&run, done))
	watching, stopWatching := context.WithCancel(run.working)
	stages.Go(func() { run.watcher.Run(watching) })
	prefetcher := w.newPrefetcher(run)
	var startSlot func(first *taken)
	startSlot = func(first *taken) {
		slots.Add(1)
		run := run
		run.endSlot = sync.OnceFunc(slots.Done)
		go func() {
			defer run.endSlot()
			if err := w.runSlot(run, prefetcher, first, startSlot); err != nil {
				stop(err)
			}
		}()
	}
	for range w.concurrency {
		startSlot(nil)
	}
	slots.Wait()
	stopWatching()
	prefetcher.Close()
	close(done)
	stages.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(taking)
}

// workerRun has what the goroutines of a running worker share. Its contexts end one after the other.
type workerRun struct {
	// Whether to take new items.
	taking context.Context
	// Whether to work on items.
	working context.Context
	// Whether to wait for functions to return.
	waiting context.Context
	// Whether to report how the work has ended.
	settling context.Context
	// Says when to end. Without it, the worker waits for more items.
	drain *workers.DrainTracker
	// Notices cancelled items.
	watcher *workers.Watcher
	// Lets the worker end without this slot. Each slot has its own copy of the struct.
	endSlot func()
}

// taken is an item that no slot has started.
type taken struct {
	delivery Delivery
	// When its request was sent.
	sent clock.Moment
	// The other items of its batch.
	rest []Delivery
}

// runSlot works on one item after the other. It returns nil if the worker was stopped, or why it cannot go on.
// It begins with next, if there is one. If the work ends this goroutine, replace starts another slot.
func (w *Worker) runSlot(run workerRun, prefetcher *prefetcher, next *taken, replace func(*taken)) error {
	take := w.take
	if run.drain != nil {
		take = w.takeIfAny
	}
	for {
		if next == nil && run.waiting.Err() != nil {
			return nil
		}
		if next == nil {
			var err error
			if next, err = take(run); err != nil {
				return err
			}
			if next == nil {
				return nil
			}
		}
		if w.workBatch != nil {
			w.finishBatch(run, *next)
			next = nil
			continue
		}
		item, err := w.startLease(run.settling, *next)
		if next = nil; err != nil {
			w.log.Warn("willow: an item was lost before the work started", "error", err)
			continue
		}
		next = w.finish(run, prefetcher, item, replace)
	}
}

// finish works on an item, hands in the result, and returns the next item.
func (w *Worker) finish(run workerRun, prefetcher *prefetcher, item *Item, replace func(*taken)) *taken {
	began, hasReturned, wasAbandoned := time.Now(), false, w.releaseIfAbandoned(run, item)
	defer func() {
		// The function can also end its goroutine, as testing.T.FailNow does.
		if !hasReturned && !wasAbandoned() {
			replace(prefetcher.Exchange(w.completionOf(item, crashed(w.logFor(item), nil)), time.Since(began)))
		}
	}()
	settlement := w.workOn(run, item)
	if hasReturned = true; wasAbandoned() {
		return nil
	}
	return prefetcher.Exchange(w.completionOf(item, settlement), time.Since(began))
}

// take waits for an item. It returns nil if the worker was stopped.
func (w *Worker) take(run workerRun) (*taken, error) {
	for wait := firstWait; run.taking.Err() == nil; wait = workerWait {
		if next, err := w.dequeue(run.taking, run, wait, true); next != nil || err != nil {
			return next, err
		}
	}
	return nil, nil
}

// dequeue asks for an item, and waits for it for at most this time. It returns nil if there is none, if ctx ends, or if
// the query is replaced during the wait.
func (w *Worker) dequeue(ctx context.Context, run workerRun, wait time.Duration, mayRetry bool) (*taken, error) {
	request, query := w.request, w.query.current.Load()
	request.Query, request.Wait, request.RequestID = query.search, MillisOf(wait), transport.NewUUID()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if wait > 0 {
		defer context.AfterFunc(query.inUse, cancel)()
	}
	reply, sent, err := w.dequeueWithRetries(ctx, request, mayRetry)
	switch {
	case err != nil && ctx.Err() == nil:
		return nil, err
	case err == nil && len(reply.Items) > 0:
		return w.begin(run, reply.Items, sent), nil
	case err == nil:
		w.queue.client.core.warnOfMismatches("the worker for the queue "+w.queue.name+" gets no items", reply.UnknownKeys, reply.OtherValues)
	}
	return nil, nil
}

// dequeueWithRetries asks for an item until a server answers, and also returns when it asked last. The request stays the same. So if
// a response got lost, the next one brings the same item. Without mayRetry, it asks only once.
func (w *Worker) dequeueWithRetries(ctx context.Context, request DequeueRequest, mayRetry bool) (*DequeueReply, clock.Moment, error) {
	for pause := workers.MinBackoff; ; pause = min(2*pause, workers.MaxBackoff) {
		sent := clock.Now()
		reply, err := w.queue.Dequeue(ctx, request)
		if err == nil {
			return reply, sent, nil
		}
		if mayRetry && ctx.Err() == nil && w.mayRetry(err) {
			w.log.Warn("willow: a worker cannot dequeue; retrying", "error", err)
			if clock.Sleep(ctx, pause) == nil {
				continue
			}
		}
		w.cancelRequest(request.RequestID)
		return nil, sent, err
	}
}

// cancelRequest returns an item that a lost response may have brought.
func (w *Worker) cancelRequest(requestID string) {
	w.queue.client.core.background.Go("return an item", func(ctx context.Context) error {
		_, err := w.queue.client.CancelRequest(ctx, requestID)
		return err
	})
}

func (w *Worker) mayRetry(err error) bool {
	// There may soon be a new token in the file.
	isOldToken := errors.Is(err, ErrUnauthenticated) && w.queue.client.core.transport.HasTokenFile()
	return isOldToken || Retryable(err)
}

// startLease renews the lease of an item from now on.
func (w *Worker) startLease(ctx context.Context, taken taken) (*Item, error) {
	id, token := taken.delivery.Item, taken.delivery.LeaseToken
	left := taken.delivery.ExpiresIn.Duration()
	queue := w.queue.client.withAttemptTimeout(left / leases.TriesPerLease).Queue(w.queue.name)
	item, received := &Item{Delivery: taken.delivery, queue: w.queue}, time.Now()
	extend := func(ctx context.Context) (time.Duration, error) {
		reply, err := queue.Extend(ctx, id, ExtendRequest{LeaseToken: token})
		if err != nil {
			item.waitForReport(err)
			return 0, err
		}
		item.wantedBack.Store(reply.WantedBack)
		return reply.ExpiresIn.Duration(), nil
	}
	renewal := leases.Renewal{Renew: extend, Calls: 1, Scheduler: &queue.client.core.heartbeats}
	var err error
	if item.lease, err = leases.Begin(ctx, taken.sent, left, renewal); err != nil {
		return nil, err
	}
	if item.TimeoutIn != nil {
		item.lease.SetTimeout(received.Add(item.TimeoutIn.Duration()))
	}
	return item, nil
}

// workOn calls the function, and says how to settle the item. If the function or its error panics, the work on this item
// has failed, but other work goes on.
func (w *Worker) workOn(run workerRun, item *Item) (settlement Settlement) {
	defer w.start(run, item, w.newLogs(item, 1))()
	defer func() {
		if cause := recover(); cause != nil {
			settlement = crashed(w.logFor(item), cause)
		}
	}()
	return w.settlementOf(run, item, w.work(workingOn(item.Context(), w.queue.client, item), item))
}

// start gives an item its context, and watches it until stop is called.
func (w *Worker) start(run workerRun, item *Item, logs *workers.Logs) (stop func()) {
	ctx, cancel := item.lease.Context(run.working)
	ctx, item.logs = workers.WithLogs(leases.WithTimeout(ctx, item.lease.Timeout()), logs), logs
	item.reporter = &workers.Reporter{Working: ctx, Send: func(ctx context.Context, progress string) { w.sendProgress(ctx, item, progress) }}
	unwatch := run.watcher.Watch(&workers.Delivery{Item: string(item.Item), LeaseToken: string(item.LeaseToken), Lease: item.lease})
	return func() {
		unwatch()
		cancel(nil)
	}
}

// crashed returns the settlement for a panic, or for runtime.Goexit if there is no cause. Call it in a deferred function.
func crashed(log *slog.Logger, cause any) Settlement {
	reason, stack := "the function has called runtime.Goexit", string(debug.Stack())
	if cause == nil {
		log.Warn("willow: the work on an item has failed", "error", reason)
	} else {
		log.Error("willow: the work on an item has panicked", "cause", cause, "stack", stack)
		reason = fmt.Sprint("panic: ", cause)
		stack = reason + "\n\n" + stack
	}
	return Settlement{
		Action: SettleActionNack, Reason: calls.Truncate(reason), Output: workers.StackOutput(stack), Traceback: workers.ElideMiddle(stack, workers.MaxTraceback),
	}
}

// settlementOf says how to settle an item for which the function has returned this error.
func (w *Worker) settlementOf(run workerRun, item *Item, err error) Settlement {
	if item.lease.HasTimedOut() {
		return w.timedOut(item)
	}
	return w.outcomeOf(item, err, run.working.Err() != nil)
}

func (w *Worker) timedOut(item *Item) Settlement {
	w.logFor(item).Warn("willow: the work on an item has failed", "error", ErrMaxRuntime)
	// Anything else could arrive just before the server's own timeout, and the attempt would not fail.
	return Settlement{Action: SettleActionNack, Reason: ErrMaxRuntime.Error()}
}

// outcomeOf is settlementOf for work that has not timed out.
func (w *Worker) outcomeOf(item *Item, err error, isInterrupted bool) Settlement {
	settlement := Settlement{Action: SettleActionAck}
	if err == nil {
		settlement.Output = w.output(item)
		return settlement
	}
	var end *workEnd
	signal, isSignal := errors.AsType[*SignalError](err)
	switch isEnd := errors.As(err, &end); {
	case isEnd && end.again != nil:
		settlement.AgainIn, settlement.Output = end.again, w.output(item)
		return settlement
	case isEnd && end.declines:
		return Settlement{Action: SettleActionDecline, Reason: calls.Truncate(err.Error()), InputSchema: end.inputSchema}
	case isEnd && end.snooze != nil:
		settlement.Action, settlement.Delay = SettleActionSnooze, end.snooze
		if _, hasKey := item.KeyValues[end.pauseKey]; hasKey {
			settlement.PauseKey = end.pauseKey
		} else if end.pauseKey != "" {
			w.logFor(item).Warn("willow: an item lacks its PauseKey, so it is snoozed without a pause", "key", end.pauseKey)
		}
		return settlement
	case isSignal && !isEnd:
		return Settlement{Action: SettleActionSnooze, Signal: signal.Signal, RetryAfter: signal.retryAfter(), SignalRule: signal.Limit}
	case errors.Is(err, ErrRelease), isInterrupted:
		// It was interrupted, which is not a failure.
		settlement.Action = SettleActionRelease
		return settlement
	case isEnd:
		settlement.Delay, settlement.GiveUp = end.retry, end.givesUp
	default:
		w.logFor(item).Warn("willow: the work on an item has failed", "error", err)
	}
	settlement.Action, settlement.Reason = SettleActionNack, calls.Truncate(err.Error())
	// Errors that have a stack trace print it in this format.
	if details := fmt.Sprintf("%+v", err); details != settlement.Reason {
		settlement.Traceback = workers.ElideMiddle(details, workers.MaxTraceback)
	}
	return settlement
}

// logFor returns a log whose lines name the queue, and an attempt at this item.
func (w *Worker) logFor(item *Item) *slog.Logger {
	return w.log.With("item", item.Delivery.Item, "key_values", item.KeyValues, "attempt", item.Attempt)
}

// begin returns the next item or batch. If the worker was stopped in the meantime, it goes back.
func (w *Worker) begin(run workerRun, next []Delivery, sent clock.Moment) *taken {
	if run.taking.Err() == nil {
		return &taken{next[0], sent, next[1:]}
	}
	var releases sync.WaitGroup
	for _, delivery := range next {
		releases.Go(func() { w.release(run, delivery) })
	}
	releases.Wait()
	return nil
}
