package willow

import (
	"context"
	"slices"
	"sync"
	"time"
)

// A prefetcher settles the items of a running worker, and gives its slots the next ones, which the same calls bring.
//
//	slot ──► unsent ──► one call: settle, and take as many as fit ──► a free slot
//	                                                               └─► prefetched ──► a slot, or back to the queue
//
// A free slot that no call can bring an item is sent away, and waits for one at the server.
type prefetcher struct {
	worker  *Worker
	run     workerRun
	batcher batcher[*ending]
	// The results and the returned items that no server has yet.
	calls sync.WaitGroup

	mutex sync.Mutex
	// The slots that wait for an item from here, the longest first. All others work, or wait at the server.
	free []chan *taken
	// The items that wait for a slot, in their order. If there are some, no slot is free.
	prefetched []arrival
	// How many results are in the batcher.
	unsent int
	// How many items the worker may hold because of calls that are in flight.
	reserved int
	// How long the work on an item has taken lately. It rises at once, and falls slowly.
	workTime time.Duration
	// Fires when the first item has waited too long. Nil if it does not run.
	timer *time.Timer
}

type arrival struct {
	taken
	at time.Time
}

func newPrefetcher(worker *Worker, run workerRun) *prefetcher {
	s := &prefetcher{worker: worker, run: run}
	s.batcher = batcher[*ending]{
		turns: maxInFlight, longest: maxBatchDelay, send: s.send,
		most: settleMaxItems, maxBytes: func() int { return settleMaxBytes },
	}
	if worker.concurrency == 1 {
		// Calls that overlap could change the order of the items.
		s.batcher.turns, s.batcher.longest = 1, 1<<63-1
	}
	context.AfterFunc(run.taking, func() { s.change(func() {}) })
	return s
}

// exchange takes a result, and returns the next item for its slot, or nil. The work has taken this time.
func (s *prefetcher) exchange(end *ending, took time.Duration) *taken {
	slot := make(chan *taken, 1)
	s.calls.Add(1)
	s.change(func() {
		s.workTime = min(max(took, (7*s.workTime+took)/8), 2*prefetchHold)
		s.unsent++
		s.free = append(s.free, slot)
	})
	s.batcher.add(end)
	return <-slot
}

// close returns the items that no slot will take, and waits until all calls have ended.
func (s *prefetcher) close() {
	s.change(func() { s.workTime = prefetchHold })
	s.calls.Wait()
}

// change changes something under the mutex, and then does what follows from it.
func (s *prefetcher) change(change func()) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	change()
	isTaking := s.run.taking.Err() == nil
	for isTaking && len(s.free) > 0 && len(s.prefetched) > 0 {
		s.free[0] <- new(s.prefetched[0].taken)
		s.free, s.prefetched[0] = s.free[1:], arrival{}
		s.prefetched = s.prefetched[1:]
	}
	if !isTaking || s.workTime >= prefetchHold {
		for _, item := range s.prefetched {
			s.release(item.delivery)
		}
		s.prefetched = nil
	}
	for len(s.free) > s.unsent+s.reserved {
		s.free[0] <- nil
		s.free = s.free[1:]
	}
	if len(s.prefetched) > 0 && s.timer == nil {
		s.timer = time.AfterFunc(prefetchHold-time.Since(s.prefetched[0].at), func() { s.change(s.checkPrefetched) })
	}
}

// checkPrefetched notices if an item has waited too long. The caller has the mutex.
func (s *prefetcher) checkPrefetched() {
	s.timer = nil
	if len(s.prefetched) > 0 && time.Since(s.prefetched[0].at) >= prefetchHold {
		s.workTime = 2 * prefetchHold
	}
}

// release returns an item on which no work has started. The caller has the mutex.
func (s *prefetcher) release(delivery Delivery) {
	s.reserved++
	s.calls.Go(func() {
		s.worker.release(s.run, delivery)
		s.change(func() { s.reserved-- })
	})
}

// credit returns how many items the worker may now hold beyond its slots. The caller has the mutex.
func (s *prefetcher) credit() int {
	if s.workTime > prefetchWindow {
		return 0
	}
	inTime := float64(s.worker.concurrency) * float64(prefetchWindow) / float64(max(s.workTime, time.Microsecond))
	return int(min(inTime, float64(s.worker.prefetch)))
}

// send settles items with one call.
func (s *prefetcher) send(batch []*ending, done func()) {
	var wanted int
	s.change(func() {
		s.unsent -= len(batch)
		if s.run.taking.Err() == nil {
			wanted = min(max(len(s.free)+s.credit()-len(s.prefetched)-s.unsent-s.reserved, 0), prefetchMaxItems)
		}
		s.reserved += max(wanted, len(batch))
	})
	next := s.worker.settle(s.run, batch, wanted)
	for _, end := range batch {
		end.item.lease.stop()
	}
	s.change(func() {
		s.reserved -= max(wanted, len(batch))
		s.prefetched = slices.Grow(s.prefetched, len(next))
		for _, item := range next {
			s.prefetched = append(s.prefetched, arrival{item, time.Now()})
		}
	})
	done()
	s.calls.Add(-len(batch))
}
