package workers

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/leases"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

const (
	// MinBackoff and MaxBackoff bound the pause of a worker between two tries to reach a server.
	MinBackoff, MaxBackoff = 500 * time.Millisecond, 5 * time.Second
	// watchAfter is how long work runs before its item is watched. So quick work costs no call.
	watchAfter = 30 * time.Millisecond
	// WatchInterval is the shortest time between the beginnings of two watches.
	WatchInterval = 50 * time.Millisecond
	// MaxWatched is how many deliveries one call can watch.
	MaxWatched = 1000
)

// A Delivery is an item that a slot works on.
type Delivery struct {
	Item, LeaseToken string
	Lease            *leases.Lease
}

// WatchConfig connects a [Watcher] to its worker.
type WatchConfig struct {
	// Makes one try of one call. It returns the items whose deliveries have ended, each with its cancellation or with nil.
	Poll func(ctx context.Context, deliveries []*Delivery) (ended map[string]error, err error)
	// Reports whether an error of Poll says that the server, or a proxy, does not know the route.
	IsUnsupported func(error) bool
	// That of the client.
	Support *transport.RouteSupport
	Log     *slog.Logger
}

// A Watcher learns at once if an item of a running worker is cancelled or lost. If it is not cancelled, its lease sends a
// heartbeat, whose answer decides. If a watch fails, the next heartbeat still finds out.
type Watcher struct {
	WatchConfig
	// Says that there are new items. It has a capacity of one.
	added chan struct{}

	mutex sync.Mutex
	items map[string]*Delivery
}

// NewWatcher returns the watcher for one run of a worker.
func NewWatcher(config WatchConfig) *Watcher {
	return &Watcher{WatchConfig: config, added: make(chan struct{}, 1), items: map[string]*Delivery{}}
}

// Watch watches an item if the work on it lasts, until stop is called.
func (w *Watcher) Watch(item *Delivery) (stop func()) {
	isOver := false
	timer := time.AfterFunc(watchAfter, func() {
		w.mutex.Lock()
		defer w.mutex.Unlock()
		if isOver {
			return
		}
		if earlier := w.items[item.Item]; earlier != nil {
			// The worker has got the item again, so the earlier delivery has ended.
			earlier.Lease.RenewNow()
		}
		w.items[item.Item] = item
		select {
		case w.added <- struct{}{}:
		default:
		}
	})
	return func() {
		if !timer.Stop() {
			w.mutex.Lock()
			defer w.mutex.Unlock()
			isOver = true
			w.forget(item)
		}
	}
}

// forget reports whether the item was watched. The caller has the mutex.
func (w *Watcher) forget(item *Delivery) bool {
	isWatched := w.items[item.Item] == item
	if isWatched {
		delete(w.items, item.Item)
	}
	return isWatched
}

// Run watches until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	for pause := MinBackoff; clock.Sleep(ctx, w.Support.DisabledFor()) == nil; {
		items := w.watched()
		if len(items) == 0 {
			select {
			case <-w.added:
			case <-ctx.Done():
			}
			continue
		}
		began := time.Now()
		err := w.waitForChange(ctx, items)
		if err == nil || ctx.Err() != nil {
			pause = MinBackoff
			_ = clock.Sleep(ctx, WatchInterval-time.Since(began))
			continue
		}
		w.Log.Debug("willow: could not watch items; heartbeats will notice if one is cancelled", "error", err)
		if w.IsUnsupported(err) {
			w.Support.Disable()
			continue
		}
		_ = clock.Sleep(ctx, pause-time.Since(began))
		pause = min(2*pause, MaxBackoff)
	}
}

// watched returns the items, and clears the signal that some were added.
func (w *Watcher) watched() []*Delivery {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	select {
	case <-w.added:
	default:
	}
	return slices.Collect(maps.Values(w.items))
}

// waitForChange watches these items until a call ends, or until there are new items.
func (w *Watcher) waitForChange(ctx context.Context, items []*Delivery) error {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ends := make(chan error, len(items)/MaxWatched+1)
	for part := range slices.Chunk(items, MaxWatched) {
		calls.Go(func() { ends <- w.poll(ctx, part) })
	}
	// Until the next watch may begin, this one goes on for the items that it has.
	pause := time.NewTimer(WatchInterval)
	defer pause.Stop()
	for added := (chan struct{})(nil); ; {
		select {
		case err := <-ends:
			return err
		case <-pause.C:
			added = w.added
		case <-added:
			return nil
		}
	}
}

// poll makes one call, and notifies the leases of the deliveries that have ended.
func (w *Watcher) poll(ctx context.Context, items []*Delivery) error {
	ended, err := w.Poll(ctx, items)
	if err != nil {
		return err
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for _, item := range items {
		cancellation, hasEnded := ended[item.Item]
		if !hasEnded || !w.forget(item) {
			continue
		}
		if cancellation != nil {
			item.Lease.End(cancellation)
		} else {
			item.Lease.RenewNow()
		}
	}
	return nil
}
