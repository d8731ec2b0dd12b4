package willow_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// patience is how long a test waits for something that must happen. Only a failing test takes so long.
const patience = time.Minute

// eventually polls a condition until it is true.
func eventually(t *testing.T, what string, isTrue func() bool) {
	t.Helper()
	for start := time.Now(); !isTrue(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > patience {
			t.Fatal("timed out waiting for", what)
		}
	}
}

// connect returns a client of the server that all tests share, in a space of its own.
func connect(t *testing.T, options ...willow.Option) *willow.Client {
	t.Helper()
	server := os.Getenv("WILLOW_SERVER")
	if server == "" {
		t.Skip(willowtest.ErrNoProgram)
	}
	client, err := willow.New(server, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if _, err := client.Spaces().Create(t.Context(), willow.CreateSpaceRequest{Name: t.Name()}); err != nil {
		t.Fatal(err)
	}
	return client.Space(t.Name())
}

// The leases are so long that whatever a cancelled call keeps is missing at the end.
const veryLong = time.Hour

func TestCancelledDequeuesLoseNoItem(t *testing.T) {
	const items, consumers = 50, 4
	client := connect(t)
	queue := client.Queue("q")
	lease := willow.MillisOf(veryLong)
	if _, err := queue.Create(t.Context(), willow.CreateQueueRequest{Defaults: &willow.ItemDefaults{Lease: lease}}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*patience)
	defer cancel()
	var done, cancelled atomic.Int32
	var isPatient atomic.Bool
	var running sync.WaitGroup
	for range consumers {
		running.Go(func() {
			for (done.Load() < items || !isPatient.Load()) && ctx.Err() == nil {
				limit := time.Duration(rand.IntN(100)) * time.Millisecond
				if isPatient.Load() {
					limit = patience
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
	eventually(t, "a cancelled call", func() bool { return cancelled.Load() > 0 })
	isPatient.Store(true)
	running.Wait()
	if done.Load() != items || cancelled.Load() == 0 {
		t.Errorf("%d of %d items came, and %d calls were cancelled", done.Load(), items, cancelled.Load())
	}
}

func TestCancelledCallsKeepNoLockAndNoHold(t *testing.T) {
	client := connect(t)
	rule := willow.CreateRuleRequest{Name: "one", KeyValues: willow.KV{"slot": willow.Any}, Limit: 1}
	if _, err := client.Rules().Create(t.Context(), rule); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	for range 100 {
		running.Go(func() {
			ctx, stop := context.WithTimeout(t.Context(), time.Duration(rand.IntN(20))*time.Millisecond)
			defer stop()
			if lock, err := client.Lock(ctx, willow.KV{"a": 1}, willow.Wait(patience), willow.Lease(veryLong)); err == nil {
				_ = lock.Release(ctx)
			}
			if hold, err := client.Hold(ctx, willow.KV{"slot": 1}, willow.Wait(patience), willow.Lease(veryLong)); err == nil {
				_ = hold.Release(ctx)
			}
		})
	}
	running.Wait()
	lock, err := client.Lock(t.Context(), willow.KV{"a": 1}, willow.Wait(patience))
	if err != nil {
		t.Fatal("a cancelled call has the lock:", err)
	}
	hold, err := client.Hold(t.Context(), willow.KV{"slot": 1}, willow.Wait(patience))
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
	client := connect(t)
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
			}, willow.Wait(patience))
		})
	}
	eventually(t, "all streams, workers and waiters", func() bool {
		info, ofQueue := queue.Get(ctx)
		locks, ofLocks := client.Locks().Query(ctx, nil)
		return ofQueue == nil && ofLocks == nil && readyStreams.Load() >= 20 && info.ConsumersWaiting == 30 &&
			len(locks.Items) == 1 && locks.Items[0].Waiting == 9
	})
	cancel()
	running.Wait()
	_ = client.Close()
	for began := time.Now(); runtime.NumGoroutine() > before; time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > patience {
			_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 1)
			t.Fatalf("there were %d goroutines, and are %d", before, runtime.NumGoroutine())
		}
	}
}

// badServer answers each request with the next of these texts, and closes the connection. The last one is reused.
func badServer(t *testing.T, texts ...string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			connection, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = connection.Read(make([]byte, 1<<16))
			_, _ = io.WriteString(connection, texts[0])
			_ = connection.Close()
			if len(texts) > 1 {
				texts = texts[1:]
			}
		}
	}()
	return "http://" + listener.Addr().String()
}

func TestBrokenAnswers(t *testing.T) {
	const whole = "HTTP/1.1 200 OK\r\nContent-Length: 11\r\n\r\n" + `{"id": "a"}`
	for name, half := range map[string]string{
		"nothing": "", "half a head": "HTTP/1.1 200 OK\r\nConte", "half a body": "HTTP/1.1 200 OK\r\nContent-Length: 11\r\n\r\n{\"id\"",
		"no last part": "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n{\"id\"\r\n",
	} {
		client, err := willow.New(badServer(t, half, half, whole), willow.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			t.Fatal(err)
		}
		if queue, err := client.Queue("q").Create(t.Context(), willow.CreateQueueRequest{}); err != nil || queue.ID != "a" {
			t.Error(name, queue, err)
		}
	}
	for _, wrong := range []string{
		"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>", "HTTP/1.1 404 X\r\nContent-Length: 6\r\n\r\n<html>",
		"HTTP/1.1 302 X\r\nLocation: http://example.com/\r\nContent-Length: 0\r\n\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n",
	} {
		client, err := willow.New(badServer(t, wrong))
		if err != nil {
			t.Fatal(err)
		}
		_, err = client.Queue("q").Get(t.Context())
		var unexpected *willow.ReplyError
		if !errors.As(err, &unexpected) || !strings.Contains(err.Error(), "http://127.0.0.1") {
			t.Errorf("%q: %v", wrong, err)
		}
	}
}
