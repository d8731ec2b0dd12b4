package willow

import (
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/wait"
)

// longestGathering is how long heartbeats wait for those of other leases. It only matters if such a lease has just been stopped.
const longestGathering = 50 * time.Millisecond

// heartbeats brings the leases of a client into step. When one is due, all others that have used half of their interval are
// renewed with it, in one batch for each lane. An early heartbeat is always safe.
type heartbeats struct {
	// Reports whether the heartbeats would share a call.
	canBatch func() bool

	mutex sync.Mutex
	// The leases that wait for their next heartbeat.
	resting map[*lease]rest
}

// rest is the time between two heartbeats of a lease.
type rest struct {
	half     time.Time
	interval time.Duration
}

// add lets a lease join rounds. Its last heartbeat is so old, and the next is due after this interval.
func (h *heartbeats) add(l *lease, age, interval time.Duration) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if h.resting == nil {
		h.resting = map[*lease]rest{}
	}
	h.resting[l] = rest{time.Now().Add(interval/2 - age), interval}
}

// remove ends the rest of a lease, and returns the round of its heartbeat, or nil. If it is due, it begins a round.
func (h *heartbeats) remove(l *lease, isDue bool) *round {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if own, isResting := h.resting[l]; isResting && isDue && h.canBatch() {
		h.resting[l] = rest{interval: own.interval}
		h.startRound()
	}
	delete(h.resting, l)
	select {
	case round := <-l.invited:
		return round
	default:
		return nil
	}
}

// startRound invites all leases that have used half of their interval. The caller has the mutex.
func (h *heartbeats) startRound() {
	var leases []*lease
	round, patience, began := new(round), longestGathering, time.Now()
	for l, rest := range h.resting {
		if !rest.half.After(began) {
			leases = append(leases, l)
			round.missing += l.calls
			patience = min(patience, rest.interval/10)
		}
	}
	if round.missing < 2 {
		return
	}
	round.complete = make(chan struct{})
	go round.leave(patience)
	for _, l := range leases {
		delete(h.resting, l)
		l.invited <- round
	}
}

// A round collects heartbeats that leave together. Their contexts have it under roundKey.
type round struct {
	// Closed when none is missing.
	complete chan struct{}

	mutex   sync.Mutex
	missing int
	tries   []*batchedCall
}

type roundKey struct{}

// noRound is the round of heartbeats that must be in no batch at all.
var noRound = new(round)

// join adds a heartbeat, and reports whether it was in time.
func (r *round) join(try *batchedCall) bool {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.missing == 0 {
		return false
	}
	r.tries = append(r.tries, try)
	if r.missing--; r.missing == 0 {
		close(r.complete)
	}
	return true
}

// leave waits for the heartbeats, but only for this time, and sends them.
func (r *round) leave(patience time.Duration) {
	wait.For(r.complete, patience)
	r.mutex.Lock()
	r.missing = 0
	r.mutex.Unlock()
	lanes := map[*lane][]*batchedCall{}
	for _, try := range r.tries {
		lanes[try.lane] = append(lanes[try.lane], try)
	}
	for lane, tries := range lanes {
		for len(tries) > 0 {
			var batch []*batchedCall
			batch, tries = firstBatch(tries, lane.most, lane.maxBytes())
			go lane.sendBatch(batch, func() {})
		}
	}
}
