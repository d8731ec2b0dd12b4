package controller

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

const (
	// batchItems is the most items that Willow takes in one call.
	batchItems = 1000
	// pollTime is how long a replica waits for an item in the same position in the wait queue. Servers of all versions allow this.
	pollTime = 5 * time.Minute
	// settleDelay is how long an ended item waits for its worker to ask for the next one, so that one call does both.
	settleDelay = time.Millisecond
	// refusedDelay is how long a key is kept back that Willow has refused.
	refusedDelay = 2 * time.Second
	// longestDelay is the longest time that Willow lets an item wait.
	longestDelay = 366 * 24 * time.Hour
	// sayAgain is after what time the log says the same reason for failures again.
	sayAgain = 5 * time.Minute
	// unreadableDelay is how long an item is left alone that does not belong to a controller.
	unreadableDelay = time.Minute
)

// content is the data of an item.
type content[T comparable] struct {
	Key T `json:"key"`
	// Failures counts those before this version of the item. Willow counts the others.
	Failures int `json:"failures,omitempty"`
	// Reason is that of the last of them, if the key has yielded.
	Reason string `json:"reason,omitempty"`
}

// wanted is how many workers wait for an item that no call will bring.
func (q *queue[T]) wanted() int {
	if q.closing {
		return 0
	}
	return min(batchItems, max(0, q.idle-len(q.ready)-q.asked))
}

// request asks for items for idle workers.
func (q *queue[T]) request(items int, wait time.Duration) *willow.DequeueRequest {
	request := q.options.request
	request.MaxItems, request.Wait = uint32(items), willow.MillisOf(wait)
	request.Query = q.options.query(q.slots)
	return &request
}

// take waits for items while there are idle workers.
func (q *queue[T]) take() {
	for pause := (pause{}); ; {
		request, ctx := q.nextPoll()
		if request == nil {
			return
		}
		items, err := q.server.Dequeue(ctx, *request)
		q.mu.Lock()
		q.stopPoll()
		q.asked -= int(request.MaxItems)
		q.receive(items)
		q.mu.Unlock()
		if err != nil && !errors.Is(err, context.Canceled) {
			q.failed("cannot take items", err)
			pause.wait(q.membership)
			continue
		}
		pause.reset()
	}
}

// nextPoll waits until there is a reason to wait for items. It returns nil after the shutdown.
func (q *queue[T]) nextPoll() (*willow.DequeueRequest, context.Context) {
	q.mu.Lock()
	defer q.mu.Unlock()
	// A worker that has just ended its work gets the next item by the call that says so.
	for !q.closing && (q.wanted() == 0 || len(q.settled) > 0 || q.slots == 0 && !q.options.anyReplica) {
		q.changed.Wait()
	}
	if q.closing {
		return nil, nil
	}
	items := q.wanted()
	q.asked += items
	ctx, cancel := context.WithCancel(q.membership)
	q.endPoll = cancel
	return q.request(items, pollTime), ctx
}

// stopPoll ends the call that waits for items.
func (q *queue[T]) stopPoll() {
	if q.endPoll != nil {
		q.endPoll()
		q.endPoll = nil
	}
}

// receive hands items to the workers that wait for them.
func (q *queue[T]) receive(items []willow.Delivery) {
	now := time.Now()
	for _, item := range items {
		var content content[T]
		if err := json.Unmarshal(item.Data, &content); err != nil {
			q.returnUnreadable(item, err)
			continue
		}
		held := &delivery[T]{
			key: content.Key, item: item.Item, token: item.LeaseToken, priority: int(item.Priority),
			attempt: int(item.Attempt), failures: content.Failures, renewed: now,
		}
		if earlier := q.held[held.key]; earlier != nil {
			// The lease has ended, but the worker goes on. It must not meet a second one, so the item is done when it ends.
			held.begun, held.again, held.change = earlier.begun, earlier.again, earlier.change
			held.wantAgain(wish{due: now, priority: held.priority})
			*earlier = *held
			continue
		}
		if q.closing || !q.options.anyReplica && !q.slots.has(slotOf(held.key)) {
			q.endWork(held.settlement(willow.SettleActionRelease))
			continue
		}
		q.held[held.key] = held
		delete(q.backoff, held.key)
		// The work has not begun, so it will see what has changed.
		q.outbox.remove(held.key)
		q.endFollowed(held.key)
		q.continueBackoff(held.key, held.failures+held.attempt-1)
		q.ready = append(q.ready, held)
		q.arrived.Signal()
	}
	q.changed.Broadcast()
}

// returnUnreadable puts an item back that another client has added.
func (q *queue[T]) returnUnreadable(item willow.Delivery, err error) {
	q.log.Error(err, "an item has no key of this controller, and is left alone for a minute", "item", item.Item)
	after := willow.MillisOf(unreadableDelay)
	q.endWork(settlement[T]{Settlement: willow.Settlement{
		Item: item.Item, LeaseToken: item.LeaseToken, Action: willow.SettleActionNack, Delay: &after,
		Reason: "the data has no key of this controller",
	}})
}

// continueBackoff tells the rate limiter how often a key has failed, also in other replicas.
func (q *queue[T]) continueBackoff(key T, failures int) {
	known := q.limiter.NumRequeues(key)
	// In a slot of its own, this replica knows of all successes. Willow may not know yet that the key was added once more.
	if known > failures && q.options.anyReplica {
		q.limiter.Forget(key)
		known = q.limiter.NumRequeues(key)
	}
	// Rate limiters have reached their longest delay long before.
	for range min(failures, 64) - known {
		q.limiter.When(key)
	}
}

// settle tells Willow which work has ended, and takes the next items with the same call.
func (q *queue[T]) settle() {
	for pause := (pause{}); ; {
		batch, request := q.nextSettlements()
		if batch == nil {
			return
		}
		reply, err := q.server.Settle(q.ctx, request)
		q.mu.Lock()
		q.settling = 0
		if request.Next != nil {
			q.asked -= int(request.Next.MaxItems)
		}
		if err != nil {
			q.settled = append(batch, q.settled...)
			q.settleNow = true
		} else {
			q.checkSettled(batch, reply.Results)
			q.receive(reply.Next)
		}
		q.changed.Broadcast()
		q.mu.Unlock()
		if err != nil {
			q.failed("cannot settle items", err)
			pause.wait(q.ctx)
			continue
		}
		pause.reset()
	}
}

// nextSettlements waits until there is something to settle. It returns nothing when the queue has ended.
func (q *queue[T]) nextSettlements() ([]settlement[T], willow.SettleRequest) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.ctx.Err() == nil && (len(q.settled) == 0 || !q.settleNow && !q.closing && q.wanted() == 0) {
		q.changed.Wait()
	}
	if q.ctx.Err() != nil {
		return nil, willow.SettleRequest{}
	}
	batch := q.settled[:min(batchItems, len(q.settled))]
	q.settled = append([]settlement[T](nil), q.settled[len(batch):]...)
	q.settleNow = len(q.settled) > 0
	q.settling = len(batch)
	request := willow.SettleRequest{Items: make([]willow.Settlement, len(batch))}
	for i, ended := range batch {
		request.Items[i] = ended.Settlement
	}
	if items := q.wanted(); items > 0 && (q.slots != 0 || q.options.anyReplica) {
		q.asked += items
		request.Next = q.request(items, 0)
	}
	return batch, request
}

// checkSettled adds keys again that Willow could not keep, because their item or its lease is gone.
func (q *queue[T]) checkSettled(batch []settlement[T], results []willow.SettleResult) {
	for i, result := range results {
		ended, again := batch[i], (*wish)(nil)
		switch {
		case result.Error != nil:
			again = ended.again
		case result.Status == willow.SettleStatusCancelled:
			again = ended.change
		case ended.demoteTo != nil:
			go q.demote(ended.key, *ended.demoteTo)
		}
		if again != nil {
			q.outbox.add(ended.key, *again)
		}
	}
}

// renew extends the leases of all items that this replica has.
func (q *queue[T]) renew() {
	ticks := time.NewTicker(q.options.lease / 3)
	defer ticks.Stop()
	for {
		select {
		case <-q.ctx.Done():
			return
		case <-ticks.C:
		}
		q.measure()
		for batch := range batches(q.oldLeases(), batchItems) {
			q.extend(batch)
		}
	}
}

// oldLeases returns the items whose leases have to be renewed.
func (q *queue[T]) oldLeases() []*delivery[T] {
	q.mu.Lock()
	defer q.mu.Unlock()
	var old []*delivery[T]
	for _, held := range q.held {
		// A lease that is younger can wait for the next tick.
		if !held.cancelled && time.Since(held.renewed) >= q.options.lease/4 {
			old = append(old, held)
		}
	}
	return old
}

func (q *queue[T]) extend(batch []*delivery[T]) {
	request := willow.SettleRequest{Items: make([]willow.Settlement, len(batch))}
	q.mu.Lock()
	for i, held := range batch {
		request.Items[i] = held.settlement(willow.SettleActionExtend).Settlement
	}
	q.mu.Unlock()
	ctx, cancel := context.WithTimeout(q.ctx, q.options.lease)
	defer cancel()
	sent := time.Now()
	reply, err := q.server.Settle(ctx, request)
	if err != nil {
		q.failed("cannot renew leases", err)
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, result := range reply.Results {
		held := batch[i]
		switch {
		case held.token != request.Items[i].LeaseToken:
			// It has a newer lease already.
		case result.Status == willow.SettleStatusCancelled:
			held.cancelled = true
		case result.Error == nil:
			held.renewed = sent
		}
	}
}

// failed logs why a call has failed, but the same reason only now and then. If Willow has lost the queue, it gets a new one.
func (q *queue[T]) failed(what string, err error) {
	if q.ctx.Err() != nil {
		return
	}
	reason := what
	if refusal := (*willow.Error)(nil); errors.As(err, &refusal) {
		reason += string(refusal.Code)
	}
	q.mu.Lock()
	isSaid := time.Since(q.said[reason]) < sayAgain
	if !isSaid {
		q.said[reason] = time.Now()
	}
	q.mu.Unlock()
	if !isSaid {
		q.log.Error(err, what)
	}
	// Another replica may create the queue again before the next call, and the new one has the same id.
	if errors.Is(err, willow.ErrQueueNotFound) || errors.Is(err, willow.ErrQueueDeleting) {
		q.wantRelist()
	}
}
