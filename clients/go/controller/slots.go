package controller

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"hash/fnv"
	"math/bits"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/handler"

	willow "github.com/willow-project/willow/clients/go"
)

const (
	// slotCount is how many parts the keys of a controller have. Replicas share these parts among themselves. All replicas of
	// all versions must agree on this number.
	slotCount = 64
	// recent is how old a change can be that the earlier owner of its slot may have missed, because it was about to fail.
	recent = 30 * time.Second
)

// slotSet has a bit for each slot.
type slotSet uint64

const allSlots slotSet = 1<<slotCount - 1

func (s slotSet) has(slot int) bool { return s&(1<<slot) != 0 }

func (s slotSet) len() int { return bits.OnesCount64(uint64(s)) }

// slotOf returns the slot of a key, which is the same in all replicas.
func slotOf[T comparable](key T) int {
	encoded, err := json.Marshal(key)
	if err != nil {
		panic("a key cannot be written as JSON: " + err.Error())
	}
	hash := fnv.New32a()
	hash.Write(encoded)
	return int(hash.Sum32() % slotCount)
}

// slotsOf returns the slots of one member. Each member computes the same from the same list, so they need not talk. When a
// member comes or goes, most slots stay where they are.
func slotsOf(members []uint64, me uint64) slotSet {
	if len(members) == 0 {
		return 0
	}
	most := (slotCount + len(members) - 1) / len(members)
	slots := make(map[uint64]slotSet, len(members))
	for slot := range slotCount {
		owner, best := uint64(0), uint64(0)
		for _, member := range members {
			if score := score(member, slot); score >= best && slots[member].len() < most {
				owner, best = member, score
			}
		}
		slots[owner] |= 1 << slot
	}
	return slots[me]
}

func score(member uint64, slot int) uint64 {
	hash := fnv.New64a()
	hash.Write(binary.LittleEndian.AppendUint64([]byte{byte(slot)}, member))
	// The last step of the hash mixes the high bits too little.
	sum := hash.Sum64()
	return (sum ^ sum>>32) * 0x9e3779b97f4a7c15
}

// belong makes this replica one of those that share the slots.
func (q *queue[T]) belong() {
	defer close(q.left)
	for pause := (pause{}); ; {
		err := q.server.Join(q.membership, func(members []uint64, me uint64) {
			q.mu.Lock()
			q.share = slotsOf(members, me)
			q.isFirst = len(members) > 0 && members[0] == me
			q.mu.Unlock()
			wake(q.shared)
			pause.reset()
		})
		if q.membership.Err() != nil {
			return
		}
		q.failed("not among the replicas that share the work, and tries again", err)
		pause.wait(q.membership)
	}
}

// follow takes over slots, and gives others up.
func (q *queue[T]) follow() {
	for pause := (pause{}); ; {
		select {
		case <-q.membership.Done():
			return
		case <-q.shared:
		}
		if err := q.takeOver(); err != nil {
			q.failed("cannot take over slots", err)
			wake(q.shared)
			pause.wait(q.membership)
			continue
		}
		pause.reset()
	}
}

// takeOver makes the slots of this replica those that it should have.
func (q *queue[T]) takeOver() error {
	q.mu.Lock()
	if q.isLost {
		q.slots = 0
	}
	isLost, share := q.isLost, q.share
	// It may be lost again before this ends.
	q.isLost = false
	gained := share &^ q.slots
	if lost := q.slots &^ share; lost != 0 {
		q.slots &= share
		q.handOver(lost)
		// The call that waits for items asks for the old slots.
		q.stopPoll()
	}
	q.mu.Unlock()
	if isLost {
		if err := q.server.Prepare(q.membership); err != nil {
			q.wantRelist()
			return err
		}
		if q.hadQueue && q.options.afterLoss != nil {
			q.options.afterLoss()
		}
		q.hadQueue = true
	}
	if gained == 0 {
		return nil
	}
	var delayed []willow.ItemInfo
	err := q.server.Delayed(q.membership, q.options.query(gained), func(item willow.ItemInfo) { delayed = append(delayed, item) })
	if err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addKnown(gained, delayed)
	q.slots |= gained
	q.stopPoll()
	q.changed.Broadcast()
	return nil
}

// handOver leaves slots to others. Until this moment, this replica may have worked on keys that were theirs already, with an older
// cache. So the new owners get these keys once more.
func (q *queue[T]) handOver(lost slotSet) {
	now := time.Now()
	for key, known := range q.known.all() {
		if !lost.has(known.slot) || q.held[key] != nil {
			continue
		}
		// If the slot comes back, Willow knows the new count.
		q.limiter.Forget(key)
		known.due = time.Time{}
		if now.Sub(known.worked) < recent {
			q.outbox.add(key, wish{due: now, priority: known.priority})
		}
	}
}

// addKnown adds all keys of new slots, because the earlier owner may have failed before it could add them. Keys that have
// failed wait on, unless they have changed since.
func (q *queue[T]) addKnown(gained slotSet, delayed []willow.ItemInfo) {
	now := time.Now()
	for key := range q.backoff {
		if gained.has(slotOf(key)) {
			delete(q.backoff, key)
		}
	}
	for _, item := range delayed {
		var content content[T]
		if json.Unmarshal(item.Data, &content) != nil || item.DueIn == nil || q.held[content.Key] != nil {
			continue
		}
		if failures := content.Failures + int(item.Attempts); failures > 0 {
			q.backoff[content.Key] = now.Add(item.DueIn.Duration())
			q.continueBackoff(content.Key, failures)
		}
	}
	for key, known := range q.known.all() {
		wanted := wish{due: now, priority: handler.LowPriority}
		if now.Sub(known.changed) < recent {
			wanted.priority = known.priority
		} else if now.Before(q.backoff[key]) {
			continue
		}
		if !gained.has(known.slot) {
			continue
		}
		if held := q.held[key]; held == nil {
			q.outbox.add(key, wanted)
		} else if held.begun {
			held.wantAgain(wanted)
		}
	}
}

// look finds out how many items wait, and whether this is still the Willow that has them.
func (q *queue[T]) look() {
	ticks := time.NewTicker(lookEvery)
	defer ticks.Stop()
	for identity := ""; ; {
		ctx, cancel := context.WithTimeout(q.membership, lookEvery)
		now, waiting, err := q.server.Look(ctx)
		cancel()
		if err == nil {
			if identity != "" && now != identity {
				q.log.Info("Willow was restored or has a new queue, so everything is added again")
				q.wantRelist()
			}
			identity = now
			q.mu.Lock()
			q.waiting = waiting
			q.mu.Unlock()
		}
		select {
		case <-q.membership.Done():
			return
		case <-ticks.C:
		}
	}
}

// wantRelist lets everything be added again.
func (q *queue[T]) wantRelist() {
	q.mu.Lock()
	q.isLost = true
	q.mu.Unlock()
	wake(q.shared)
}

func wake(signal chan struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}
