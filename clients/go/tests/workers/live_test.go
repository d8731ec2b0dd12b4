package workers_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testhook"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

func TestAWorkerWithPrefetchDoesEachItemOnce(t *testing.T) {
	client, queue := live.NewQueue(t)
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
	client, queue := live.NewQueue(t, willow.EnqueueRequest{})
	err := client.Worker("q", func(ctx context.Context, item *willow.Item) error {
		if _, err := queue.CancelItem(t.Context(), item.Delivery.Item); err != nil {
			t.Error(err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(live.Timeout):
		}
		if cause := context.Cause(ctx); !errors.Is(cause, willow.ErrItemCancelled) {
			t.Error(cause)
		}
		return nil
	}, willow.Lease(live.VeryLong)).RunUntilEmpty(t.Context())
	if err != nil {
		t.Error(err)
	}
}

func TestCancelledWorkCountsUnderLimitsUntilItHasEnded(t *testing.T) {
	client, queue := live.NewQueue(t, willow.EnqueueRequest{}, willow.EnqueueRequest{})
	rule := willow.CreateRuleRequest{Name: "one", KeyValues: willow.KV{"a": willow.Any}, Limit: 1}
	if _, err := client.Rules().Create(t.Context(), rule); err != nil {
		t.Fatal(err)
	}
	running, stop := context.WithTimeout(t.Context(), live.Timeout)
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
	}, willow.Lease(live.VeryLong), willow.Concurrency(2)).Run(running)
	if err != nil || begun.Load() != 2 {
		t.Error(err, begun.Load())
	}
}

func TestAResultIsLateOnlyIfItsItemWasNotCancelled(t *testing.T) {
	client, queue, log := live.NewLoggedQueue(t)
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
			case <-time.After(live.Timeout):
				t.Error("the work was not told to stop")
			}
			return nil
		}, willow.Lease(live.VeryLong)).RunUntilEmpty(t.Context())
		if err != nil || strings.Contains(log.String(), "came too late") == isCancelled {
			t.Error(isCancelled, err, log.String())
		}
	}
}

func TestAConsumerCanWatchItsDeliveries(t *testing.T) {
	client, queue := live.NewQueue(t, willow.EnqueueRequest{})
	taken, err := queue.Dequeue(t.Context(), willow.DequeueRequest{Lease: willow.MillisOf(live.VeryLong)})
	if err != nil {
		t.Fatal(err)
	}
	item := taken.Items[0]
	request := willow.WatchRequest{Items: []willow.Delivered{{Item: item.Item, LeaseToken: item.LeaseToken}}, Wait: 250}
	testhook.Transport(client).WaitPart = 100 * time.Millisecond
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

func TestARefusedSettlementFailsTheAttemptAtOnce(t *testing.T) {
	client, queue := live.NewQueue(t)
	const tooLong = 4000 * 24 * time.Hour
	for action, end := range map[string]error{"snooze": willow.Snooze(tooLong), "nack": willow.RetryIn(tooLong, errors.New("busy"))} {
		id := addOnce(t, queue, acme, nil)
		live.Work(t, queue, client, func(context.Context, *willow.Item) error { return end })
		result := must(queue.GetItemResult(t.Context(), id))(t)
		if !result.Ended || !strings.HasPrefix(result.Reason, "the server refused the "+action+": OUT_OF_BOUNDS") {
			t.Errorf("%+v", result)
		}
	}
}

func TestARunningWorkerFollowsANewQueryAndDeclinesWithoutAnAttempt(t *testing.T) {
	client, queue := live.NewQueue(t)
	ctx, stop := context.WithTimeout(t.Context(), live.Timeout)
	defer stop()
	id := addOnce(t, queue, acme, nil)
	worker := client.Worker("q", func(context.Context, *willow.Item) error {
		stop()
		return willow.Decline(errors.New("too new"))
	}, willow.Query(`tenant = "other"`), willow.WorkerVersion("v1"))
	var running sync.WaitGroup
	running.Go(func() {
		if err := worker.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	live.Eventually(t, "the wait", func() bool { return must(queue.Get(t.Context()))(t).ConsumersWaiting == 1 })
	worker.SetQuery(willow.Query(`tenant = "acme"`))
	running.Wait()
	if item := must(queue.GetItem(t.Context(), id))(t); item.Attempts != 0 || item.Reason != "no compatible worker: too new" {
		t.Errorf("%+v", item)
	}
}
