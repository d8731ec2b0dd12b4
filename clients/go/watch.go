package willow

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// watchAfter is how long work runs before its item is watched. So quick work costs no call.
	watchAfter = 30 * time.Millisecond
	// watchWait is how long a watch waits at the server.
	watchWait = 20 * time.Second
	// watchPause is the shortest time between the beginnings of two watches.
	watchPause = 50 * time.Millisecond
	// maxWatched is how many deliveries one call can watch.
	maxWatched = 1000
)

// WatchDeliveries waits until one of the deliveries is cancelled or no longer valid, for at most request.Wait. It changes
// nothing. Cancelled items count under the limits until you extend or settle them, so release them when their work has stopped. A
// [Worker] does all this by itself.
func (q *Queue) WatchDeliveries(ctx context.Context, request WatchRequest) (*WatchReply, error) {
	for wait, began := request.Wait.Duration(), now(); ; {
		left := max(wait-began.age(), 0)
		request.Wait = MillisOf(min(left, q.client.core.waitPart))
		sent := time.Now()
		reply, err := sendIdempotent[WatchReply](ctx, q.client, q.watchCall(request).waits(request.Wait))
		if err != nil || len(reply.Ended) > 0 || left <= q.client.core.waitPart {
			return reply, err
		}
		// A server that is about to stop may answer at once.
		_ = sleep(ctx, waitPause-time.Since(sent))
	}
}

func (q *Queue) watchCall(request WatchRequest) *call {
	return q.call("POST /v1/queues/{queue}/deliveries/watch").json(request)
}

// A watcher learns at once if an item of a running worker is cancelled or lost. If it is not cancelled, its lease sends a
// heartbeat, whose answer decides. If a watch fails, the next heartbeat still finds out.
type watcher struct {
	worker *Worker
	// Says that there are new items. It has a capacity of one.
	news chan struct{}

	mutex sync.Mutex
	items map[ID]*Item
}

func newWatcher(worker *Worker) *watcher {
	return &watcher{worker: worker, news: make(chan struct{}, 1), items: map[ID]*Item{}}
}

// watch watches an item if the work on it lasts, until stop is called.
func (w *watcher) watch(item *Item) (stop func()) {
	isOver := false
	timer := time.AfterFunc(watchAfter, func() {
		w.mutex.Lock()
		defer w.mutex.Unlock()
		if isOver {
			return
		}
		if earlier := w.items[item.Delivery.Item]; earlier != nil {
			// The worker has got the item again, so the earlier delivery has ended.
			earlier.lease.hurry()
		}
		w.items[item.Delivery.Item] = item
		select {
		case w.news <- struct{}{}:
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
func (w *watcher) forget(item *Item) bool {
	isWatched := w.items[item.Delivery.Item] == item
	if isWatched {
		delete(w.items, item.Delivery.Item)
	}
	return isWatched
}

// run watches until ctx ends.
func (w *watcher) run(ctx context.Context) {
	support := &w.worker.queue.client.core.watchSupport
	for pause := settlePause; sleep(ctx, support.left()) == nil; {
		items := w.watched()
		if len(items) == 0 {
			select {
			case <-w.news:
			case <-ctx.Done():
			}
			continue
		}
		began := time.Now()
		err := w.waitForNews(ctx, items)
		if err == nil || ctx.Err() != nil {
			pause = settlePause
			_ = sleep(ctx, watchPause-time.Since(began))
			continue
		}
		w.worker.log.Debug("willow: could not watch items; heartbeats will notice if one is cancelled", "error", err)
		if isLacking(err) {
			support.note()
			continue
		}
		_ = sleep(ctx, pause-time.Since(began))
		pause = min(2*pause, workerPause)
	}
}

// isLacking reports whether an error says that the server, or a proxy, does not know a call.
func isLacking(err error) bool {
	_, isStrange := errors.AsType[*ReplyError](err)
	return isStrange || errors.Is(err, ErrRouteNotFound) || errors.Is(err, ErrMethodNotAllowed)
}

// watched returns the items, which are no longer news then.
func (w *watcher) watched() []*Item {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	select {
	case <-w.news:
	default:
	}
	return slices.Collect(maps.Values(w.items))
}

// waitForNews watches these items until a call ends, or until there are new items.
func (w *watcher) waitForNews(ctx context.Context, items []*Item) error {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ends := make(chan error, len(items)/maxWatched+1)
	for part := range slices.Chunk(items, maxWatched) {
		calls.Go(func() { ends <- w.ask(ctx, part) })
	}
	// Until the next watch may begin, this one goes on for the items that it has.
	pause := time.NewTimer(watchPause)
	defer pause.Stop()
	for news := (chan struct{})(nil); ; {
		select {
		case err := <-ends:
			return err
		case <-pause.C:
			news = w.news
		case <-news:
			return nil
		}
	}
}

// ask makes one try of one call, and tells the leases of the deliveries that have ended.
func (w *watcher) ask(ctx context.Context, items []*Item) error {
	request := WatchRequest{Wait: MillisOf(watchWait)}
	for _, item := range items {
		request.Items = append(request.Items, Delivered{Item: item.Delivery.Item, LeaseToken: item.LeaseToken})
	}
	queue := w.worker.queue
	body, failed := queue.client.attempt(ctx, queue.watchCall(request), add(watchWait, queue.client.attemptTimeout))
	if failed != nil {
		return failed.err
	}
	reply, err := decode[WatchReply](queue.client, body)
	if err != nil {
		return err
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for _, item := range items {
		if !slices.Contains(reply.Ended, item.Delivery.Item) || !w.forget(item) {
			continue
		}
		if slices.Contains(reply.Cancelled, item.Delivery.Item) {
			item.lease.noteCancelled()
		} else {
			item.lease.hurry()
		}
	}
	return nil
}
