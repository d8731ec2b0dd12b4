package controller

import (
	"cmp"
	"container/list"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"slices"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// outbox has the keys that Willow has to get, in the order in which they were added. Each key is there once.
type outbox[T comparable] struct {
	wishes map[T]wish
	order  []T
}

func (o *outbox[T]) len() int { return len(o.wishes) }

func (o *outbox[T]) add(key T, wanted wish) {
	if earlier, waits := o.wishes[key]; waits {
		o.wishes[key] = earlier.and(wanted)
		return
	}
	if o.wishes == nil {
		o.wishes = map[T]wish{}
	}
	o.wishes[key] = wanted
	o.order = append(o.order, key)
}

func (o *outbox[T]) has(key T) bool {
	_, waits := o.wishes[key]
	return waits
}

// take removes the first keys, at most so many.
func (o *outbox[T]) take(most int) []outgoing[T] {
	var taken []outgoing[T]
	for len(o.order) > 0 && len(taken) < most {
		key := o.order[0]
		o.order = o.order[1:]
		if wanted, waits := o.wishes[key]; waits {
			taken = append(taken, outgoing[T]{key, wanted})
			delete(o.wishes, key)
		}
	}
	return taken
}

// remove forgets a key that no longer has to be sent. Its position in the order stays, and is skipped later.
func (o *outbox[T]) remove(key T) { delete(o.wishes, key) }

type outgoing[T comparable] struct {
	key  T
	wish wish
}

// send brings the outbox to Willow. While Willow is away, the outbox collects.
func (q *queue[T]) send() {
	for pause := (pause{}); ; {
		batch := q.nextBatch()
		if batch == nil {
			return
		}
		unsent, refused, err := q.enqueue(batch)
		q.mu.Lock()
		for _, sent := range unsent {
			q.outbox.add(sent.key, sent.wish)
		}
		refused = slices.DeleteFunc(refused, q.yieldInPlace)
		for _, sent := range batch {
			if !q.outbox.has(sent.key) {
				q.endFollowed(sent.key)
			}
		}
		q.keepBack(refused)
		q.sending = 0
		q.changed.Broadcast()
		q.mu.Unlock()
		if err != nil {
			q.failed("some keys have to wait here, because Willow does not take them now", err)
		}
		if len(unsent) > 0 {
			pause.wait(q.ctx)
			continue
		}
		pause.reset()
	}
}

// enqueue sends a batch. It returns the keys that Willow has not seen, those that it refuses, and one of the reasons.
func (q *queue[T]) enqueue(batch []outgoing[T]) (unsent, refused []outgoing[T], err error) {
	results, err := q.server.Enqueue(q.ctx, q.newItems(batch))
	switch {
	case err == nil:
		q.noteAdded(batch, results)
		for i, sent := range batch {
			if results[i].Error != nil {
				// A limit for what waits is full, for example.
				refused, err = append(refused, sent), results[i].Error
			}
		}
		return nil, refused, err
	case !isAboutContent(err):
		return batch, nil, err
	case len(batch) == 1:
		return nil, batch, err
	}
	// Willow refuses all keys because of one of them, so the parts have to show which one it is.
	half := len(batch) / 2
	unsent, refused, err = q.enqueue(batch[:half])
	moreUnsent, moreRefused, otherErr := q.enqueue(batch[half:])
	return append(unsent, moreUnsent...), append(refused, moreRefused...), cmp.Or(err, otherErr)
}

// noteAdded counts the keys that did not wait before.
func (q *queue[T]) noteAdded(batch []outgoing[T], results []willow.EnqueueResult) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, sent := range batch {
		if results[i].Status == willow.EnqueueStatusCreated {
			q.meter.adds.Inc()
			q.known.waitAnew(sent.key, sent.wish.due)
		}
	}
}

// isAboutContent reports whether Willow, or JSON, cannot accept what a call has in it. Then a retry does not help.
func isAboutContent(err error) bool {
	var refusal *willow.Error
	if errors.As(err, &refusal) {
		return refusal.Status == http.StatusBadRequest || refusal.Status == http.StatusRequestEntityTooLarge
	}
	var unwritable *json.MarshalerError
	return errors.As(err, &unwritable)
}

// keepBack keeps keys that Willow refuses apart, so that the others need not wait for them.
func (q *queue[T]) keepBack(refused []outgoing[T]) {
	if len(refused) > 0 && q.refused.len() == 0 {
		time.AfterFunc(refusedDelay, q.sendRefused)
	}
	for _, sent := range refused {
		q.refused.add(sent.key, sent.wish)
	}
}

// sendRefused tries some of the refused keys again.
func (q *queue[T]) sendRefused() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, sent := range q.refused.take(batchItems) {
		q.outbox.add(sent.key, sent.wish)
	}
	if q.refused.len() > 0 && q.ctx.Err() == nil {
		time.AfterFunc(refusedDelay, q.sendRefused)
	}
	q.changed.Broadcast()
}

// nextBatch waits until there are keys to send. It returns nil when the queue has ended.
func (q *queue[T]) nextBatch() []outgoing[T] {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.ctx.Err() == nil && q.outbox.len() == 0 {
		q.changed.Wait()
	}
	if q.ctx.Err() != nil {
		return nil
	}
	batch := q.outbox.take(batchItems)
	for _, sent := range batch {
		q.known.wait(sent.key, sent.wish.due)
	}
	q.sending = len(batch)
	return batch
}

func (q *queue[T]) newItems(batch []outgoing[T]) []willow.NewItem {
	now := time.Now()
	items := make([]willow.NewItem, len(batch))
	for i, sent := range batch {
		priority := clampPriority(sent.wish.priority)
		items[i] = willow.NewItem{
			KeyValues:   q.options.keyValues(sent.key, slotOf(sent.key)),
			Data:        content[T]{Key: sent.key, Failures: q.limiter.NumRequeues(sent.key), Reason: sent.wish.reason},
			Delay:       willow.MillisOf(sent.wish.after(now)),
			Priority:    &priority,
			Updatable:   new(true),
			MaxAttempts: willow.Unlimited,
		}
	}
	return items
}

// known remembers which keys were added last, and forgets the oldest.
type known[T comparable] struct {
	most    int
	entries map[T]*list.Element
	newest  *list.List
}

type knownKey[T comparable] struct {
	key  T
	slot int
	// changed is when it was added last because of a change, and priority how urgent that was.
	changed  time.Time
	priority int
	// worked is when a worker of this replica was done with it last.
	worked time.Time
	// due is since when it waits for a worker. It is zero if it does not wait, or if this is not known.
	due time.Time
}

func newKnown[T comparable](most int) known[T] {
	return known[T]{most: most, entries: map[T]*list.Element{}, newest: list.New()}
}

// noteWork remembers that a worker was done with a key, and returns its slot.
func (k *known[T]) noteWork(key T, now time.Time) int {
	slot := k.note(key, -1, now)
	k.entries[key].Value.(*knownKey[T]).worked = now
	return slot
}

// note remembers that a key was added, and returns its slot.
func (k *known[T]) note(key T, priority int, now time.Time) int {
	element := k.entries[key]
	if element == nil {
		element = k.newest.PushFront(&knownKey[T]{key: key, slot: slotOf(key)})
		k.entries[key] = element
	} else {
		k.newest.MoveToFront(element)
	}
	entry := element.Value.(*knownKey[T])
	// Lists and resyncs have a negative priority. They bring nothing new.
	if priority >= 0 {
		entry.changed, entry.priority = now, priority
	}
	if oldest := k.newest.Back(); len(k.entries) > k.most {
		delete(k.entries, k.newest.Remove(oldest).(*knownKey[T]).key)
	}
	return entry.slot
}

// wait remembers since when a key waits, unless it waits already.
func (k *known[T]) wait(key T, due time.Time) {
	if element := k.entries[key]; element != nil {
		if entry := element.Value.(*knownKey[T]); entry.due.IsZero() {
			entry.due = due
		}
	}
}

// waitAnew corrects since when a key waits, if its work has not begun.
func (k *known[T]) waitAnew(key T, due time.Time) {
	if element := k.entries[key]; element != nil {
		if entry := element.Value.(*knownKey[T]); !entry.due.IsZero() {
			entry.due = due
		}
	}
}

// begin returns since when a key has waited, and ends that.
func (k *known[T]) begin(key T) (due time.Time) {
	if element := k.entries[key]; element != nil {
		entry := element.Value.(*knownKey[T])
		due, entry.due = entry.due, time.Time{}
	}
	return due
}

// all returns the keys, the oldest first.
func (k *known[T]) all() iter.Seq2[T, *knownKey[T]] {
	return func(yield func(T, *knownKey[T]) bool) {
		for element := k.newest.Back(); element != nil; element = element.Prev() {
			if entry := element.Value.(*knownKey[T]); !yield(entry.key, entry) {
				return
			}
		}
	}
}
