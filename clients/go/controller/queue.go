package controller

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/go-logr/logr"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

// queue is the work queue of one controller in one replica. What waits is in Willow. This has only what is on its way there,
// and what workers of this replica have.
//
//	Add ─► outbox ─send─► Willow ─take─► ready ─Get─► worker ─Done─► settled ─settle─► Willow
type queue[T comparable] struct {
	server  server
	options options
	limiter workqueue.TypedRateLimiter[T]
	log     logr.Logger
	meter   meter

	// ctx ends when the queue has nothing left to do after its shutdown.
	ctx context.Context
	end context.CancelFunc
	// membership ends at the shutdown, so that other replicas can take over.
	membership context.Context
	leave      context.CancelFunc
	// left is closed when the other replicas know that this one has gone.
	left chan struct{}
	// shared is signalled when the share of this replica has changed, or when everything has to be added again.
	shared chan struct{}

	mu sync.Mutex
	// changed wakes the goroutines that call Willow, and those who wait for the end.
	changed *sync.Cond
	// arrived wakes one worker for each item.
	arrived *sync.Cond
	// outbox has the keys that Willow does not have yet.
	outbox outbox[T]
	// refused has the keys that Willow does not accept now. They are tried again later.
	refused outbox[T]
	// known has the keys that were added last, also those of other replicas.
	known known[T]
	// slots are those of this replica, and share are those that it should have.
	slots, share slotSet
	// isFirst is set in the replica that reports for all.
	isFirst bool
	// isLost is set while Willow may have no queue, or an old one.
	isLost bool
	// hadQueue is set once Willow has had the queue. Only follow uses it.
	hadQueue bool
	// backoff says until when failed keys wait that this replica has taken over.
	backoff map[T]time.Time
	// held has the items that this replica has a lease for.
	held map[T]*delivery[T]
	// ready has the held items that no worker has begun.
	ready []*delivery[T]
	// settled has the items whose work has ended, but Willow does not know it yet.
	settled []settlement[T]
	// followed has those whose key has to be in the queue again first. Otherwise, less urgent work could take their capacity meanwhile.
	followed map[T]settlement[T]
	// settleNow is set if the settled items should wait no longer for a worker that wants more.
	settleNow bool
	// sending and settling count the keys and settlements that are being sent.
	sending, settling int
	// idle workers wait in Get, and asked is how many items calls in flight will bring at most.
	idle, asked int
	// endPoll ends the call that waits for items.
	endPoll context.CancelFunc
	// exceptions has the keys with tolerations of their own.
	exceptions map[T]exception
	// waiting is how many items waited in Willow a short time ago.
	waiting int
	closing bool
	// said has the reasons for failures that the log has, and since when.
	said map[string]time.Time
}

var _ priorityqueue.PriorityQueue[string] = &queue[string]{}

func newQueue[T comparable](server server, limiter workqueue.TypedRateLimiter[T], options options) *queue[T] {
	q := &queue[T]{
		server: server, options: options, limiter: limiter, log: options.log.WithValues("queue", options.queue),
		left: make(chan struct{}), shared: make(chan struct{}, 1), isLost: true,
		meter: newMeter(options.controller, options.log),
		known: newKnown[T](options.remembered), backoff: map[T]time.Time{}, held: map[T]*delivery[T]{},
		followed: map[T]settlement[T]{}, said: map[string]time.Time{}, exceptions: map[T]exception{},
	}
	q.changed, q.arrived = sync.NewCond(&q.mu), sync.NewCond(&q.mu)
	q.ctx, q.end = context.WithCancel(context.Background())
	q.membership, q.leave = context.WithCancel(q.ctx)
	go q.belong()
	go q.follow()
	go q.send()
	go q.take()
	go q.settle()
	go q.renew()
	go q.look()
	return q
}

// A wish says when to work on a key, and how urgent it is.
type wish struct {
	due      time.Time
	priority int
	// reason is that of a failure after which the key has yielded.
	reason string
}

// and returns the earlier and more urgent of both.
func (w wish) and(other wish) wish {
	if other.due.Before(w.due) {
		w.due = other.due
	}
	w.priority = max(w.priority, other.priority)
	return w
}

// after is the time until the key is due, as far as Willow can wait.
func (w wish) after(now time.Time) time.Duration { return min(longestDelay, max(0, w.due.Sub(now))) }

// Add marks a key as needing work. It never waits for Willow.
func (q *queue[T]) Add(key T) { q.AddWithOpts(priorityqueue.AddOpts{}, key) }

// AddAfter adds a key after a time.
func (q *queue[T]) AddAfter(key T, after time.Duration) {
	q.AddWithOpts(priorityqueue.AddOpts{After: after}, key)
}

// AddRateLimited adds a key after the time that the rate limiter wants.
func (q *queue[T]) AddRateLimited(key T) {
	q.AddWithOpts(priorityqueue.AddOpts{RateLimited: true}, key)
}

// AddWithOpts adds keys. A key that waits already keeps the earlier time and the higher priority of both.
func (q *queue[T]) AddWithOpts(o priorityqueue.AddOpts, keys ...T) {
	now := time.Now()
	priority := 0
	if o.Priority != nil {
		priority = *o.Priority
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, key := range keys {
		after := o.After
		if o.RateLimited {
			if limited := q.limiter.When(key); after == 0 || limited < after {
				after = limited
			}
		}
		if after > 0 {
			q.meter.retries.Inc()
		}
		isChange := !o.RateLimited && after <= 0
		q.add(key, wish{due: now.Add(max(0, after)), priority: priority}, isChange, now)
	}
}

func (q *queue[T]) add(key T, wanted wish, isChange bool, now time.Time) {
	if held := q.held[key]; held != nil {
		// A worker that has not begun will see the newest version anyway. One that has begun is told about it by `Done`.
		switch {
		case held.begun && isChange:
			held.noteChange(wanted)
		case held.begun:
			held.wantAgain(wanted)
		}
		return
	}
	if q.closing {
		return
	}
	slot := q.known.note(key, wanted.priority, now)
	if !q.slots.has(slot) {
		return
	}
	if wanted.priority < 0 && now.Before(q.backoff[key]) {
		// The first list after a restart has every object. It must not end the back-off of those that keep failing.
		return
	}
	q.outbox.add(key, wanted)
	q.changed.Broadcast()
}

// Get waits for a key to work on. Call Done when the work has ended.
func (q *queue[T]) Get() (key T, shutdown bool) {
	key, _, shutdown = q.GetWithPriority()
	return key, shutdown
}

// GetWithPriority waits for a key to work on, and says how urgent it is.
func (q *queue[T]) GetWithPriority() (key T, priority int, shutdown bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.idle++
	q.changed.Broadcast()
	for len(q.ready) == 0 && !q.closing {
		q.arrived.Wait()
	}
	q.idle--
	if q.closing {
		q.mu.Unlock()
		// The program may end as soon as its workers have. So they wait until others have taken over.
		wait.For(q.left, farewell)
		q.mu.Lock()
		return key, 0, true
	}
	next := q.ready[0]
	q.ready = slices.Delete(q.ready, 0, 1)
	next.begun, next.beganAt = true, time.Now()
	if due := q.known.begin(next.key); !due.IsZero() {
		q.meter.latency.Observe(max(0, next.beganAt.Sub(due)).Seconds())
	}
	return next.key, next.priority, false
}

// Done ends the work on a key. If it was added again in the meantime, it waits again.
func (q *queue[T]) Done(key T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	held := q.held[key]
	if held == nil || !held.begun {
		return
	}
	delete(q.held, key)
	q.meter.work.Observe(time.Since(held.beganAt).Seconds())
	if (held.cancelled || held.isLeft) && held.change != nil {
		q.outbox.add(key, *held.change)
	}
	if !held.cancelled && !held.isLeft {
		now := time.Now()
		if slot := q.known.noteWork(key, now); !q.slots.has(slot) && !q.options.anyReplica {
			// The new owner of the slot may have a newer cache.
			held.wantAgain(wish{due: now, priority: held.priority})
		}
		ended, again := held.end(q.limiter.NumRequeues(key), now)
		if again != nil {
			q.outbox.add(key, *again)
			q.followed[key] = ended
		} else {
			if ended.again != nil {
				q.meter.adds.Inc()
				q.known.wait(key, ended.again.due)
			}
			q.endWork(ended)
		}
	}
	q.changed.Broadcast()
	if q.closing {
		q.waitForSettlements()
	}
}

// endWork tells Willow soon that the work on an item has ended.
func (q *queue[T]) endWork(ended settlement[T]) {
	q.settled = append(q.settled, ended)
	if len(q.settled) == 1 {
		time.AfterFunc(settleDelay, func() {
			q.mu.Lock()
			defer q.mu.Unlock()
			q.settleNow = true
			q.changed.Broadcast()
		})
	}
}

// endFollowed tells Willow soon that the work on an item has ended, now that its key is in the queue again.
func (q *queue[T]) endFollowed(key T) {
	if ended, isFollowed := q.followed[key]; isFollowed {
		delete(q.followed, key)
		q.endWork(ended)
	}
}

// waitForSettlements waits a short time until Willow knows which work has ended, because the program is about to end.
func (q *queue[T]) waitForSettlements() {
	until := time.Now().Add(farewell)
	defer time.AfterFunc(farewell, q.wake).Stop()
	for (len(q.settled)+len(q.followed) > 0 || q.settling > 0) && time.Now().Before(until) {
		q.changed.Wait()
	}
}

// wake lets all who wait for a change look again, because time has passed.
func (q *queue[T]) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.changed.Broadcast()
}

// Forget ends the back-off of a key.
func (q *queue[T]) Forget(key T) { q.limiter.Forget(key) }

// NumRequeues is how often a key has failed since its last success.
func (q *queue[T]) NumRequeues(key T) int { return q.limiter.NumRequeues(key) }

// Len is how many keys wait, in all replicas. It is some seconds old.
func (q *queue[T]) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting + q.outbox.len() + q.refused.len() + len(q.ready)
}

// ShutDown ends all calls of Get. What no worker has begun goes to other replicas.
func (q *queue[T]) ShutDown() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closing {
		return
	}
	q.closing = true
	for _, held := range q.ready {
		delete(q.held, held.key)
		q.endWork(held.settlement(willow.SettleActionRelease))
	}
	q.ready = nil
	q.stopPoll()
	q.leave()
	q.changed.Broadcast()
	q.arrived.Broadcast()
	go q.finish()
}

// finish ends the queue when Willow knows everything that it has to know.
func (q *queue[T]) finish() {
	<-q.left
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.ctx.Err() == nil && len(q.held) > 0 {
		q.changed.Wait()
	}
	// If Willow stays away, the other replicas add everything when it is back.
	defer time.AfterFunc(recent, q.abandon).Stop()
	for q.ctx.Err() == nil && (len(q.settled) > 0 || q.settling > 0 || q.outbox.len() > 0 || q.sending > 0) {
		q.changed.Wait()
	}
	q.end()
	q.changed.Broadcast()
}

// abandon ends the queue, whatever Willow knows.
func (q *queue[T]) abandon() {
	q.end()
	q.wake()
}

// ShutDownWithDrain also waits until all workers have called Done.
func (q *queue[T]) ShutDownWithDrain() {
	q.ShutDown()
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.held) > 0 {
		q.changed.Wait()
	}
	q.waitForSettlements()
}

// ShuttingDown reports whether ShutDown was called.
func (q *queue[T]) ShuttingDown() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closing
}
