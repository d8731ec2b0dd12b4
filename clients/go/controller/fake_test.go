package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// fakeServer is a queue of Willow in memory. It has the same rules for updatable items, which is all that controllers use.
type fakeServer struct {
	mu       sync.Mutex
	identity string
	channels map[string]*fakeChannel
	// changed is closed when something has changed, and replaced by a new one.
	changed  chan struct{}
	sequence int
	members  []uint64
	// isAway lets all calls fail.
	isAway bool
}

// fakeChannel has at most one item that waits, and one that is in flight.
type fakeChannel struct {
	next, inFlight *fakeItem
}

type fakeItem struct {
	id                 int
	keyValues          willow.KV
	data               json.RawMessage
	priority           int32
	due, leaseEnds     time.Time
	sequence, attempts int
	token              int
	isCancelled        bool
}

var errAway = errors.New("the server is away")

func newFakeServer() *fakeServer {
	return &fakeServer{
		identity: "first", channels: map[string]*fakeChannel{}, changed: make(chan struct{}),
	}
}

// do runs an operation at one moment.
func (f *fakeServer) do(operation func(now time.Time)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isAway {
		return errAway
	}
	now := time.Now()
	f.endLeases(now)
	operation(now)
	return nil
}

func (f *fakeServer) notify() {
	close(f.changed)
	f.changed = make(chan struct{})
}

func (f *fakeServer) endLeases(now time.Time) {
	for _, channel := range f.channels {
		if item := channel.inFlight; item != nil && !now.Before(item.leaseEnds) {
			f.put(channel, now.Add(100*time.Millisecond))
			f.notify()
		}
	}
}

// put ends a delivery whose item is not done.
func (f *fakeServer) put(channel *fakeChannel, due time.Time) {
	item := channel.inFlight
	channel.inFlight = nil
	if channel.next == nil {
		f.sequence++
		item.due, item.sequence = due, f.sequence
		channel.next = item
		return
	}
	if due.Before(channel.next.due) {
		channel.next.due = due
	}
	channel.next.priority = max(channel.next.priority, item.priority)
}

func (f *fakeServer) Prepare(context.Context) error { return f.do(func(time.Time) {}) }

func (f *fakeServer) Enqueue(_ context.Context, items []willow.NewItem) (results []willow.EnqueueResult, err error) {
	results = make([]willow.EnqueueResult, len(items))
	err = f.do(func(now time.Time) {
		for i, item := range items {
			results[i].Status = willow.EnqueueStatusCreated
			name := nameOf(item.KeyValues)
			channel := f.channels[name]
			if channel == nil {
				channel = &fakeChannel{}
				f.channels[name] = channel
			}
			data, _ := json.Marshal(item.Data)
			f.sequence++
			added := &fakeItem{
				id: f.sequence, keyValues: item.KeyValues, data: data, priority: *item.Priority,
				due: now.Add(item.Delay.Duration()), sequence: f.sequence,
			}
			if old := channel.next; old != nil {
				results[i].Status = willow.EnqueueStatusUpdated
				added.id, added.sequence, added.priority = old.id, old.sequence, max(added.priority, old.priority)
				if old.due.Before(added.due) {
					added.due = old.due
				}
			}
			channel.next = added
		}
		f.notify()
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}

func nameOf(keyValues willow.KV) string { return fmt.Sprint(keyValues["name"]) }

func (f *fakeServer) Dequeue(ctx context.Context, request willow.DequeueRequest) (items []willow.Delivery, err error) {
	until := time.Now().Add(request.Wait.Duration())
	for {
		var changed chan struct{}
		wake := until
		err := f.do(func(now time.Time) {
			items, changed = f.takeNow(request, now), f.changed
			for _, channel := range f.channels {
				if item := channel.inFlight; item != nil && item.leaseEnds.Before(wake) {
					wake = item.leaseEnds
				}
				if item := channel.next; item != nil && channel.inFlight == nil && item.due.After(now) && item.due.Before(wake) {
					wake = item.due
				}
			}
		})
		if err != nil || len(items) > 0 || !time.Now().Before(until) {
			return items, err
		}
		timer := time.NewTimer(time.Until(wake))
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		timer.Stop()
	}
}

func (f *fakeServer) takeNow(request willow.DequeueRequest, now time.Time) []willow.Delivery {
	var ready []*fakeItem
	for _, channel := range f.channels {
		if item := channel.next; item != nil && channel.inFlight == nil && !item.due.After(now) && matches(request.Query, item) {
			ready = append(ready, item)
		}
	}
	slices.SortFunc(ready, func(a, b *fakeItem) int {
		if a.priority != b.priority {
			return int(b.priority) - int(a.priority)
		}
		return a.sequence - b.sequence
	})
	var taken []willow.Delivery
	for _, item := range ready[:min(len(ready), int(request.MaxItems))] {
		name := nameOf(item.keyValues)
		f.channels[name].next, f.channels[name].inFlight = nil, item
		f.sequence++
		item.attempts++
		item.token, item.leaseEnds = f.sequence, now.Add(request.Lease.Duration())
		taken = append(taken, willow.Delivery{
			Item: willow.ID(fmt.Sprint(item.id)), KeyValues: item.keyValues, Data: item.data, Priority: item.priority,
			LeaseToken: willow.LeaseToken(fmt.Sprint(item.token)), Attempt: uint32(item.attempts), ExpiresIn: request.Lease,
		})
	}
	return taken
}

func matches(query *willow.Search, item *fakeItem) bool {
	if query == nil {
		return true
	}
	return slices.Contains(query.Where[slotKey].In, item.keyValues[slotKey])
}

func (f *fakeServer) Demote(context.Context, willow.KV, int32) error { return errors.ErrUnsupported }

func (f *fakeServer) Settle(_ context.Context, request willow.SettleRequest) (*willow.SettleReply, error) {
	reply := &willow.SettleReply{}
	err := f.do(func(now time.Time) {
		for _, settlement := range request.Items {
			reply.Results = append(reply.Results, f.settleOne(settlement, now))
		}
		f.notify()
		if request.Next != nil {
			reply.Next = f.takeNow(*request.Next, now)
		}
	})
	return reply, err
}

func (f *fakeServer) settleOne(settlement willow.Settlement, now time.Time) willow.SettleResult {
	for _, channel := range f.channels {
		item := channel.inFlight
		if item == nil || fmt.Sprint(item.token) != string(settlement.LeaseToken) {
			continue
		}
		switch {
		case item.isCancelled:
			channel.inFlight = nil
			return willow.SettleResult{Status: willow.SettleStatusCancelled}
		case settlement.Action == willow.SettleActionExtend:
			item.leaseEnds = now.Add(1500 * time.Millisecond)
		case settlement.Action == willow.SettleActionNack:
			f.put(channel, now.Add(settlement.Delay.Duration()))
		case settlement.Action == willow.SettleActionRelease:
			item.attempts--
			f.put(channel, now)
		case settlement.AgainIn != nil:
			item.attempts = 0
			f.put(channel, now.Add(settlement.AgainIn.Duration()))
		default:
			channel.inFlight = nil
		}
		return willow.SettleResult{}
	}
	return willow.SettleResult{Error: &willow.Error{Code: willow.ErrStaleLease}}
}

func (f *fakeServer) Delayed(_ context.Context, query *willow.Search, found func(willow.ItemInfo)) error {
	return f.do(func(now time.Time) {
		for _, channel := range f.channels {
			if item := channel.next; item != nil && item.due.After(now) && matches(query, item) {
				due := willow.MillisOf(item.due.Sub(now))
				found(willow.ItemInfo{Data: item.data, Attempts: uint32(item.attempts), DueIn: &due})
			}
		}
	})
}

func (f *fakeServer) Look(context.Context) (identity string, waiting int, err error) {
	err = f.do(func(now time.Time) {
		identity = f.identity
		for _, channel := range f.channels {
			if channel.next != nil && !channel.next.due.After(now) {
				waiting++
			}
		}
	})
	return identity, waiting, err
}

func (f *fakeServer) Join(ctx context.Context, report func(members []uint64, me uint64)) error {
	var me uint64
	if err := f.do(func(time.Time) {
		f.sequence++
		me = uint64(f.sequence)
		f.members = append(f.members, me)
		f.notify()
	}); err != nil {
		return err
	}
	for known := []uint64(nil); ; {
		f.mu.Lock()
		members, changed := slices.Clone(f.members), f.changed
		f.mu.Unlock()
		if !slices.Equal(members, known) {
			report(members, me)
			known = members
		}
		select {
		case <-changed:
		case <-ctx.Done():
			// The lease ends, whatever happens.
			f.mu.Lock()
			defer f.mu.Unlock()
			f.members = slices.DeleteFunc(f.members, func(member uint64) bool { return member == me })
			f.notify()
			return ctx.Err()
		}
	}
}

// restore replaces the server by one from a backup that has nothing.
func (f *fakeServer) restore() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.identity += "+"
	maps.DeleteFunc(f.channels, func(string, *fakeChannel) bool { return true })
	f.notify()
}

func (f *fakeServer) setAway(isAway bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isAway = isAway
	f.notify()
}
