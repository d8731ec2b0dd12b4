package willow_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// throughProxy returns a client like connect, and counts its requests by the last part of their path.
func throughProxy(t *testing.T, options ...willow.Option) (*willow.Client, func(last string) int) {
	connect(t)
	server, err := url.Parse(os.Getenv("WILLOW_SERVER"))
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	forward := &httputil.ReverseProxy{Rewrite: func(request *httputil.ProxyRequest) { request.SetURL(server) }, Transport: transport}
	var mutex sync.Mutex
	counts := map[string]int{}
	proxy := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		mutex.Lock()
		counts[request.URL.Path[strings.LastIndexByte(request.URL.Path, '/')+1:]]++
		mutex.Unlock()
		forward.ServeHTTP(answer, request)
	}))
	t.Cleanup(proxy.Close)
	client, err := willow.New(proxy.URL, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client.Space(t.Name()), func(last string) int {
		mutex.Lock()
		defer mutex.Unlock()
		return counts[last]
	}
}

// useLocksAndLimits makes each call of locks and limits that can be in a batch.
func useLocksAndLimits(ctx context.Context, client *willow.Client, own willow.KV) error {
	session, err := client.Sessions().Create(ctx, willow.CreateSessionRequest{})
	if err != nil {
		return err
	}
	got, err := client.Locks().Acquire(ctx, willow.AcquireRequest{KeyValues: own, Session: session.Session})
	if err != nil {
		return err
	}
	if _, err := client.Lock(ctx, own); !errors.Is(err, willow.ErrLockHeld) {
		return fmt.Errorf("the lock is not held: %w", err)
	}
	hold, err := client.Hold(ctx, own)
	if err != nil {
		return err
	}
	held, errs := willow.HeldLockRequest{Session: session.Session}, make([]error, 7)
	_, errs[0] = client.Locks().Heartbeat(ctx, got.Locks[0].Lock, held)
	_, errs[1] = client.Locks().Release(ctx, got.Locks[0].Lock, held)
	_, errs[2] = client.Sessions().Heartbeat(ctx, session.Session)
	_, errs[3] = client.Sessions().End(ctx, session.Session)
	_, errs[4] = client.Holds().Heartbeat(ctx, willow.HeartbeatHoldRequest{Hold: hold.ID()})
	_, errs[5] = client.Counters().Increment(ctx, willow.IncrementRequest{KeyValues: own})
	_, errs[6] = client.Counters().Decrement(ctx, willow.DecrementRequest{KeyValues: own})
	return errors.Join(append(errs, hold.Release(ctx))...)
}

// useItems makes each call of items that can be in a batch.
func useItems(ctx context.Context, queue *willow.Queue, own willow.KV) error {
	for range 3 {
		if _, err := queue.Enqueue(ctx, willow.EnqueueRequest{KeyValues: own}); err != nil {
			return err
		}
	}
	var items []willow.Delivery
	for len(items) < 3 {
		reply, err := queue.Dequeue(ctx, willow.DequeueRequest{Wait: willow.MillisOf(patience)})
		if err != nil {
			return err
		}
		items = append(items, reply.Items...)
	}
	_, extended := queue.Extend(ctx, items[0].Item, willow.ExtendRequest{LeaseToken: items[0].LeaseToken})
	_, failed := queue.Nack(ctx, items[1].Item, willow.NackRequest{LeaseToken: items[1].LeaseToken})
	return errors.Join(extended, failed,
		queue.Ack(ctx, items[0].Item, willow.LeaseRequest{LeaseToken: items[0].LeaseToken}),
		queue.Release(ctx, items[2].Item, willow.LeaseRequest{LeaseToken: items[2].LeaseToken}))
}

func TestAServerAnswersAllCallsInBatches(t *testing.T) {
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	client, count := throughProxy(t, willow.WithTrace(func(context.Context) string { return trace }))
	queue := createQueue(t, client)
	// What comes together depends on the machine. One round is nearly always enough.
	for round := 0; round < 20 && count("calls") < 8; round++ {
		var callers sync.WaitGroup
		for i := range 32 {
			callers.Go(func() {
				own := willow.KV{"round": round, "n": i}
				if err := errors.Join(useLocksAndLimits(t.Context(), client, own), useItems(t.Context(), queue, own)); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
	}
	// If the server refused batches, only the first few would be sent.
	if count("calls") < 8 {
		t.Error(count("calls"))
	}
	for item, err := range queue.Items(t.Context(), nil) {
		if err != nil || item.Traceparent != trace {
			t.Fatal(err, item.Traceparent)
		}
	}
}

func TestAWorkerWithPrefetchDoesEachItemOnce(t *testing.T) {
	client, queue := newQueue(t)
	items := make([]willow.NewItem, 300)
	for i := range items {
		items[i].KeyValues = willow.KV{"n": i % 7}
	}
	if _, err := queue.EnqueueBatch(t.Context(), willow.EnqueueBatchRequest{Items: items}); err != nil {
		t.Fatal(err)
	}
	var done atomic.Int32
	work := func(_ context.Context, item *willow.Item) error {
		if done.Add(1); item.Attempt != 1 {
			t.Error("an item that went back has lost an attempt")
		}
		if done.Load()%100 == 0 {
			time.Sleep(150 * time.Millisecond)
		}
		return nil
	}
	err := client.Worker("q", work, willow.Concurrency(2), willow.Prefetch(32)).RunUntilEmpty(t.Context())
	if err != nil || done.Load() != 300 {
		t.Error(err, done.Load())
	}
	for item, err := range queue.Items(t.Context(), nil) {
		t.Error(item, err)
	}
}

func TestCancelledWorkStopsLongBeforeItsHeartbeat(t *testing.T) {
	client, queue := newQueue(t, willow.EnqueueRequest{})
	err := client.Worker("q", func(ctx context.Context, item *willow.Item) error {
		if _, err := queue.CancelItem(t.Context(), item.Delivery.Item); err != nil {
			t.Error(err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(patience):
		}
		if cause := context.Cause(ctx); !errors.Is(cause, willow.ErrItemCancelled) {
			t.Error(cause)
		}
		return nil
	}, willow.Lease(veryLong)).RunUntilEmpty(t.Context())
	if err != nil {
		t.Error(err)
	}
}

func TestCancelledWorkCountsUnderLimitsUntilItHasEnded(t *testing.T) {
	client, queue := newQueue(t, willow.EnqueueRequest{}, willow.EnqueueRequest{})
	rule := willow.CreateRuleRequest{Name: "one", KeyValues: willow.KV{"a": willow.Any}, Limit: 1}
	if _, err := client.Rules().Create(t.Context(), rule); err != nil {
		t.Fatal(err)
	}
	running, stop := context.WithTimeout(t.Context(), patience)
	defer stop()
	var begun atomic.Int32
	err := client.Worker("q", func(ctx context.Context, item *willow.Item) error {
		if begun.Add(1) > 1 {
			stop()
			return nil
		}
		if _, err := queue.CancelItem(t.Context(), item.Delivery.Item); err != nil {
			t.Error(err)
		}
		<-ctx.Done()
		cause := context.Cause(ctx)
		if !errors.Is(cause, willow.ErrItemCancelled) || !strings.HasPrefix(cause.Error(), "it was cancelled") {
			t.Error(cause)
		}
		if found, err := queue.GetItem(t.Context(), item.Delivery.Item); err != nil || found.State != "in_flight" || begun.Load() != 1 {
			t.Error(err, found, begun.Load())
		}
		return cause
	}, willow.Lease(veryLong), willow.Concurrency(2)).Run(running)
	if err != nil || begun.Load() != 2 {
		t.Error(err, begun.Load())
	}
}

func TestAResultIsLateOnlyIfItsItemWasNotCancelled(t *testing.T) {
	client, queue, log := newLoggedQueue(t)
	for _, isCancelled := range []bool{true, false} {
		if _, err := queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: willow.KV{"a": 1}}); err != nil {
			t.Fatal(err)
		}
		err := client.Worker("q", func(ctx context.Context, item *willow.Item) (err error) {
			if isCancelled {
				_, err = queue.CancelItem(t.Context(), item.Delivery.Item)
			} else {
				err = queue.Ack(t.Context(), item.Delivery.Item, willow.LeaseRequest{LeaseToken: item.LeaseToken})
			}
			if err != nil {
				t.Error(err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(patience):
				t.Error("the work was not told to stop")
			}
			return nil
		}, willow.Lease(veryLong)).RunUntilEmpty(t.Context())
		if err != nil || strings.Contains(log.String(), "came too late") == isCancelled {
			t.Error(isCancelled, err, log.String())
		}
	}
}

func TestAConsumerCanWatchItsDeliveries(t *testing.T) {
	client, queue := newQueue(t, willow.EnqueueRequest{})
	taken, err := queue.Dequeue(t.Context(), willow.DequeueRequest{Lease: willow.MillisOf(veryLong)})
	if err != nil {
		t.Fatal(err)
	}
	item := taken.Items[0]
	request := willow.WatchRequest{Items: []willow.Delivered{{Item: item.Item, LeaseToken: item.LeaseToken}}, Wait: 250}
	willow.SetWaitPart(client, 100*time.Millisecond)
	began := time.Now()
	if reply, err := queue.WatchDeliveries(t.Context(), request); err != nil || len(reply.Ended) > 0 || time.Since(began) < 200*time.Millisecond {
		t.Error(err, reply, time.Since(began))
	}
	if _, err := queue.CancelItem(t.Context(), item.Item); err != nil {
		t.Fatal(err)
	}
	if reply, err := queue.WatchDeliveries(t.Context(), request); err != nil || len(reply.Ended) != 1 || reply.Ended[0] != item.Item {
		t.Error(err, reply)
	}
}
