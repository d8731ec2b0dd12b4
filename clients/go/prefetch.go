package willow

import (
	"context"
	"slices"
	"sync"
	"time"
)

// A supply settles the items of a running worker, and gives its places the next ones, which the same calls bring.
//
//	place ──► unsent ──► one call: settle, and take as many as there is room for ──► a free place
//	                                                                             └─► ahead ──► a place, or back to the queue
//
// A free place that no call can bring an item is sent away, and waits for one at the server.
type supply struct {
	worker  *Worker
	turns   turns
	batcher batcher[*ending]
	// The results and the returned items that no server has yet.
	calls sync.WaitGroup

	mutex sync.Mutex
	// The places that wait for an item from here, the longest first. All others work, or wait at the server.
	free []chan *taken
	// The items that wait for a place, in their order. If there are some, no place is free.
	ahead []arrival
	// How many results are in the batcher.
	unsent int
	// How many items the worker may hold because of calls that are on their way.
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

func newSupply(worker *Worker, turns turns) *supply {
	s := &supply{worker: worker, turns: turns}
	s.batcher = batcher[*ending]{
		turns: fewCalls, longest: longestTurn, send: s.send,
		most: settleMaxItems, maxBytes: func() int { return settleMaxBytes },
	}
	if worker.concurrency == 1 {
		// Calls that overlap could change the order of the items.
		s.batcher.turns, s.batcher.longest = 1, 1<<63-1
	}
	context.AfterFunc(turns.taking, func() { s.change(func() {}) })
	return s
}

// exchange takes a result, and returns the next item for its place, or nil. The work has taken this time.
func (s *supply) exchange(end *ending, took time.Duration) *taken {
	place := make(chan *taken, 1)
	s.calls.Add(1)
	s.change(func() {
		s.workTime = min(max(took, (7*s.workTime+took)/8), 2*prefetchHold)
		s.unsent++
		s.free = append(s.free, place)
	})
	s.batcher.add(end)
	return <-place
}

// close returns the items that no place will take, and waits until all calls have ended.
func (s *supply) close() {
	s.change(func() { s.workTime = prefetchHold })
	s.calls.Wait()
}

// change changes something under the mutex, and then does what follows from it.
func (s *supply) change(change func()) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	change()
	isTaking := s.turns.taking.Err() == nil
	for isTaking && len(s.free) > 0 && len(s.ahead) > 0 {
		s.free[0] <- new(s.ahead[0].taken)
		s.free, s.ahead[0] = s.free[1:], arrival{}
		s.ahead = s.ahead[1:]
	}
	if !isTaking || s.workTime >= prefetchHold {
		for _, item := range s.ahead {
			s.release(item.delivery)
		}
		s.ahead = nil
	}
	for len(s.free) > s.unsent+s.reserved {
		s.free[0] <- nil
		s.free = s.free[1:]
	}
	if len(s.ahead) > 0 && s.timer == nil {
		s.timer = time.AfterFunc(prefetchHold-time.Since(s.ahead[0].at), func() { s.change(s.checkAhead) })
	}
}

// checkAhead notices if an item has waited too long. The caller has the mutex.
func (s *supply) checkAhead() {
	s.timer = nil
	if len(s.ahead) > 0 && time.Since(s.ahead[0].at) >= prefetchHold {
		s.workTime = 2 * prefetchHold
	}
}

// release returns an item on which no work has begun. The caller has the mutex.
func (s *supply) release(delivery Delivery) {
	s.reserved++
	s.calls.Go(func() {
		s.worker.release(s.turns, delivery)
		s.change(func() { s.reserved-- })
	})
}

// credit returns how many items the worker may now hold beyond its places. The caller has the mutex.
func (s *supply) credit() int {
	if s.workTime > prefetchWindow {
		return 0
	}
	inTime := float64(s.worker.concurrency) * float64(prefetchWindow) / float64(max(s.workTime, time.Microsecond))
	return int(min(inTime, float64(s.worker.prefetch)))
}

// send settles items with one call.
func (s *supply) send(batch []*ending, done func()) {
	var wanted int
	s.change(func() {
		s.unsent -= len(batch)
		if s.turns.taking.Err() == nil {
			wanted = min(max(len(s.free)+s.credit()-len(s.ahead)-s.unsent-s.reserved, 0), prefetchMaxItems)
		}
		s.reserved += max(wanted, len(batch))
	})
	next := s.worker.settle(s.turns, batch, wanted)
	for _, end := range batch {
		end.item.lease.stop()
	}
	s.change(func() {
		s.reserved -= max(wanted, len(batch))
		s.ahead = slices.Grow(s.ahead, len(next))
		for _, item := range next {
			s.ahead = append(s.ahead, arrival{item, time.Now()})
		}
	})
	done()
	s.calls.Add(-len(batch))
}
