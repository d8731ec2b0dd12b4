// Package workers has the concurrent parts of a worker: prefetch, the watch for cancellation, progress reports and draining.
package workers

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/policy"
	"github.com/willow-project/willow/clients/go/internal/transport/batcher"
)

// A Prefetcher settles the items of a running worker, and gives its slots the next ones, which the same calls bring.
//
//	slot ──► unsent ──► one call: settle, and take as many as fit ──► a free slot
//	                                                               └─► prefetched ──► a slot, or back to the queue
//
// A free slot that no call can bring an item is sent away, and waits for one at the server.
type Prefetcher[Result batcher.Sized, Item any] struct {
	PrefetchConfig[Result, Item]
	batcher batcher.Batcher[Result]
	// The results and the returned items that no server has yet.
	calls sync.WaitGroup

	mutex sync.Mutex
	// The slots that wait for an item from here, the longest first. All others work, or wait at the server.
	free []chan *Item
	// The items that wait for a slot, in their order. If there are some, no slot is free.
	prefetched []arrival[Item]
	// How many results are in the batcher.
	unsent int
	// How many items the worker may hold because of calls that are in flight.
	reserved int
	// How long the work on an item has taken lately. It rises at once, and falls slowly.
	workTime time.Duration
	// Fires when the first item has waited too long. Nil if it does not run.
	timer *time.Timer
}

// PrefetchConfig connects a [Prefetcher] to its worker.
type PrefetchConfig[Result batcher.Sized, Item any] struct {
	// The number of slots, and how many more items the worker may hold.
	Concurrency, Prefetch int
	// Ends when the worker takes no new items.
	Taking context.Context
	// Settles items with one call, and returns up to wanted next ones.
	Settle func(results []Result, wanted int) []Item
	// Returns an unstarted item to its queue.
	Release func(Item)
}

type arrival[Item any] struct {
	item Item
	at   time.Time
}

// NewPrefetcher returns the prefetcher for one run of a worker.
func NewPrefetcher[Result batcher.Sized, Item any](config PrefetchConfig[Result, Item]) *Prefetcher[Result, Item] {
	p := &Prefetcher[Result, Item]{PrefetchConfig: config}
	p.batcher = batcher.Batcher[Result]{
		Slots: batcher.MaxInFlight, MaxDelay: batcher.MaxDelay, Send: p.send,
		MaxCount: policy.SettleMaxItems, MaxBytes: func() int { return policy.SettleMaxBytes },
	}
	if config.Concurrency == 1 {
		// Calls that overlap could change the order of the items.
		p.batcher.Slots, p.batcher.MaxDelay = 1, math.MaxInt64
	}
	context.AfterFunc(config.Taking, func() { p.change(func() {}) })
	return p
}

// Exchange takes a result, and returns the next item for its slot, or nil. The work has taken this time.
func (p *Prefetcher[Result, Item]) Exchange(result Result, took time.Duration) *Item {
	slot := make(chan *Item, 1)
	p.calls.Add(1)
	p.change(func() {
		p.workTime = min(max(took, (7*p.workTime+took)/8), 2*policy.PrefetchHold)
		p.unsent++
		p.free = append(p.free, slot)
	})
	p.batcher.Add(result)
	return <-slot
}

// Close returns the items that no slot will take, and waits until all calls have ended.
func (p *Prefetcher[Result, Item]) Close() {
	p.change(func() { p.workTime = policy.PrefetchHold })
	p.calls.Wait()
}

// change changes something under the mutex, and then does what follows from it.
func (p *Prefetcher[Result, Item]) change(change func()) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	change()
	isTaking := p.Taking.Err() == nil
	for isTaking && len(p.free) > 0 && len(p.prefetched) > 0 {
		p.free[0] <- new(p.prefetched[0].item)
		p.free, p.prefetched[0] = p.free[1:], arrival[Item]{}
		p.prefetched = p.prefetched[1:]
	}
	if !isTaking || p.workTime >= policy.PrefetchHold {
		for _, arrived := range p.prefetched {
			p.release(arrived.item)
		}
		p.prefetched = nil
	}
	for len(p.free) > p.unsent+p.reserved {
		p.free[0] <- nil
		p.free = p.free[1:]
	}
	if len(p.prefetched) > 0 && p.timer == nil {
		p.timer = time.AfterFunc(policy.PrefetchHold-time.Since(p.prefetched[0].at), func() { p.change(p.checkPrefetched) })
	}
}

// checkPrefetched notices if an item has waited too long. The caller has the mutex.
func (p *Prefetcher[Result, Item]) checkPrefetched() {
	p.timer = nil
	if len(p.prefetched) > 0 && time.Since(p.prefetched[0].at) >= policy.PrefetchHold {
		p.workTime = 2 * policy.PrefetchHold
	}
}

// release returns an item on which no work has started. The caller has the mutex.
func (p *Prefetcher[Result, Item]) release(item Item) {
	p.reserved++
	p.calls.Go(func() {
		p.Release(item)
		p.change(func() { p.reserved-- })
	})
}

// credit returns how many items the worker may now hold beyond its slots. The caller has the mutex.
func (p *Prefetcher[Result, Item]) credit() int {
	if p.workTime > policy.PrefetchWindow {
		return 0
	}
	inTime := float64(p.Concurrency) * float64(policy.PrefetchWindow) / float64(max(p.workTime, time.Microsecond))
	return int(min(inTime, float64(p.Prefetch)))
}

// send settles items with one call.
func (p *Prefetcher[Result, Item]) send(batch []Result, done func()) {
	var wanted int
	p.change(func() {
		p.unsent -= len(batch)
		if p.Taking.Err() == nil {
			wanted = min(max(len(p.free)+p.credit()-len(p.prefetched)-p.unsent-p.reserved, 0), policy.PrefetchMaxItems)
		}
		p.reserved += max(wanted, len(batch))
	})
	next := p.Settle(batch, wanted)
	p.change(func() {
		p.reserved -= max(wanted, len(batch))
		p.prefetched = slices.Grow(p.prefetched, len(next))
		for _, item := range next {
			p.prefetched = append(p.prefetched, arrival[Item]{item, time.Now()})
		}
	})
	done()
	p.calls.Add(-len(batch))
}
