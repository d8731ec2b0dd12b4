package leases

import (
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/transport"
)

// MaxRoundDelay is how long heartbeats wait for those of other leases. It only matters if such a lease has just been stopped.
const MaxRoundDelay = 50 * time.Millisecond

// A Scheduler aligns the heartbeats of a client's leases. When one is due, all others that have used half of their interval are
// renewed with it, in one batch for each lane. An early heartbeat is always safe.
type Scheduler struct {
	// Reports whether the heartbeats would share a call.
	CanBatch func() bool
	// Reports whether a heartbeat that has failed with this error may be retried.
	IsTransient func(error) bool
	// Matches the error of a heartbeat for cancelled work.
	ErrCancelled error

	mutex sync.Mutex
	// The leases that wait for their next heartbeat.
	idle map[*Lease]idlePeriod
}

// An idlePeriod is the time between two heartbeats of a lease.
type idlePeriod struct {
	half     time.Time
	interval time.Duration
}

// add lets a lease join rounds. Its last heartbeat is so old, and the next is due after this interval.
func (s *Scheduler) add(l *Lease, age, interval time.Duration) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.idle == nil {
		s.idle = map[*Lease]idlePeriod{}
	}
	s.idle[l] = idlePeriod{time.Now().Add(interval/2 - age), interval}
}

// remove ends the idle period of a lease, and returns the round of its heartbeat, or nil. If it is due, it begins a round.
func (s *Scheduler) remove(l *Lease, isDue bool) *transport.Round {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if own, isIdle := s.idle[l]; isIdle && isDue && s.CanBatch() {
		s.idle[l] = idlePeriod{interval: own.interval}
		s.startRound()
	}
	delete(s.idle, l)
	select {
	case round := <-l.rounds:
		return round
	default:
		return nil
	}
}

// startRound starts a round with all leases that have used half of their interval. The caller has the mutex.
func (s *Scheduler) startRound() {
	var leases []*Lease
	calls, timeout, began := 0, MaxRoundDelay, time.Now()
	for l, period := range s.idle {
		if !period.half.After(began) {
			leases = append(leases, l)
			calls += l.Calls
			timeout = min(timeout, period.interval/10)
		}
	}
	if calls < 2 {
		return
	}
	round := transport.StartRound(calls, timeout)
	for _, l := range leases {
		delete(s.idle, l)
		l.rounds <- round
	}
}
