package calls_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

func TestCancelledDequeuesLoseNoItem(t *testing.T) {
	const items, consumers = 50, 4
	client := live.Connect(t)
	queue := client.Queue("q")
	lease := willow.MillisOf(live.VeryLong)
	if _, err := queue.Create(t.Context(), willow.CreateQueueRequest{Defaults: &willow.ItemDefaults{Lease: lease}}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*live.Timeout)
	defer cancel()
	var done, cancelled atomic.Int32
	var isPatient atomic.Bool
	var running sync.WaitGroup
	for range consumers {
		running.Go(func() {
			for (done.Load() < items || !isPatient.Load()) && ctx.Err() == nil {
				limit := time.Duration(rand.IntN(100)) * time.Millisecond
				if isPatient.Load() {
					limit = live.Timeout
				}
				limited, stop := context.WithTimeout(ctx, limit)
				reply, err := queue.Dequeue(limited, willow.DequeueRequest{Wait: 1000})
				stop()
				if err != nil {
					// The client drops cancellations if the server falls far behind. This write waits until it has caught up.
					_, _ = client.CancelRequest(ctx, fmt.Sprint("never-sent-", cancelled.Add(1)))
					continue
				}
				for _, item := range reply.Items {
					if err := queue.Ack(ctx, item.Item, willow.LeaseRequest{LeaseToken: item.LeaseToken}); err != nil {
						t.Error(err)
					}
					done.Add(1)
				}
			}
		})
	}
	for i := range items {
		if _, err := queue.Enqueue(ctx, willow.EnqueueRequest{KeyValues: willow.KV{"n": i % 10}}); err != nil {
			t.Fatal(err)
		}
	}
	live.Eventually(t, "a cancelled call", func() bool { return cancelled.Load() > 0 })
	isPatient.Store(true)
	running.Wait()
	if done.Load() != items || cancelled.Load() == 0 {
		t.Errorf("%d of %d items came, and %d calls were cancelled", done.Load(), items, cancelled.Load())
	}
}

func TestCancelledCallsKeepNoLockAndNoHold(t *testing.T) {
	client := live.Connect(t)
	rule := willow.CreateRuleRequest{Name: "one", KeyValues: willow.KV{"slot": willow.Any}, Limit: 1}
	if _, err := client.Rules().Create(t.Context(), rule); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	for range 100 {
		running.Go(func() {
			ctx, stop := context.WithTimeout(t.Context(), time.Duration(rand.IntN(20))*time.Millisecond)
			defer stop()
			if lock, err := client.Lock(ctx, willow.KV{"a": 1}, willow.Wait(live.Timeout), willow.Lease(live.VeryLong)); err == nil {
				_ = lock.Release(ctx)
			}
			if hold, err := client.Hold(ctx, willow.KV{"slot": 1}, willow.Wait(live.Timeout), willow.Lease(live.VeryLong)); err == nil {
				_ = hold.Release(ctx)
			}
		})
	}
	running.Wait()
	lock, err := client.Lock(t.Context(), willow.KV{"a": 1}, willow.Wait(live.Timeout))
	if err != nil {
		t.Fatal("a cancelled call has the lock:", err)
	}
	hold, err := client.Hold(t.Context(), willow.KV{"slot": 1}, willow.Wait(live.Timeout))
	if err != nil {
		t.Fatal("a cancelled call has the hold:", err)
	}
	if err := errors.Join(lock.Release(t.Context()), hold.Release(t.Context())); err != nil {
		t.Error(err)
	}
}

func TestNoGoroutineIsLeft(t *testing.T) {
	// So that the connections of other tests do not count.
	before := runtime.NumGoroutine()
	client := live.Connect(t)
	queue := client.Queue("q")
	if _, err := queue.Create(t.Context(), willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var running sync.WaitGroup
	var readyStreams atomic.Int32
	for range 10 {
		running.Go(func() {
			if err := client.Worker("q", func(context.Context, *willow.Item) error { return nil }, willow.Concurrency(3)).Run(ctx); err != nil {
				t.Error(err)
			}
		})
		running.Go(func() {
			for event, err := range queue.Follow(ctx, "") {
				if event.Event == willow.EventReady {
					readyStreams.Add(1)
				}
				if err != nil && ctx.Err() == nil {
					t.Error(err)
				}
			}
		})
		running.Go(func() {
			for event := range client.Locks().Follow(ctx, "") {
				if event.Event == willow.EventReady {
					readyStreams.Add(1)
					break
				}
			}
		})
		running.Go(func() {
			_ = client.WithLock(ctx, willow.KV{"a": 1}, func(ctx context.Context, _ *willow.Lock) error {
				<-ctx.Done()
				return nil
			}, willow.Wait(live.Timeout))
		})
	}
	live.Eventually(t, "all streams, workers and waiters", func() bool {
		info, ofQueue := queue.Get(ctx)
		locks, ofLocks := client.Locks().Query(ctx, nil)
		return ofQueue == nil && ofLocks == nil && readyStreams.Load() >= 20 && info.ConsumersWaiting == 30 &&
			len(locks.Items) == 1 && locks.Items[0].Waiting == 9
	})
	cancel()
	running.Wait()
	_ = client.Close()
	for began := time.Now(); runtime.NumGoroutine() > before; time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > live.Timeout {
			_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 1)
			t.Fatalf("there were %d goroutines, and are %d", before, runtime.NumGoroutine())
		}
	}
}
