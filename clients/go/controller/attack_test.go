package controller

import (
	"context"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr/funcr"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// patience is how long a test waits for something that must happen. Only a failing test takes so long.
const patience = time.Minute

// get returns the next key, or fails if there is none in time.
func get[T comparable](t *testing.T, queue workqueue.TypedRateLimitingInterface[T]) T {
	t.Helper()
	keys := make(chan T, 1)
	go func() {
		key, _ := queue.Get()
		keys <- key
	}()
	select {
	case key := <-keys:
		return key
	case <-time.After(patience):
		t.Fatal("no key came in time")
		panic("not reached")
	}
}

// mustWork adds a key, and works on it.
func mustWork(t *testing.T, queue workqueue.TypedRateLimitingInterface[string]) {
	t.Helper()
	queue.Add("a")
	if key := get(t, queue); key != "a" {
		t.Error(key)
	}
	queue.Done("a")
}

// work works on the next key.
func work(queue workqueue.TypedRateLimitingInterface[string]) string {
	key, _ := queue.Get()
	queue.Forget(key)
	queue.Done(key)
	return key
}

func TestOneBadKeyDelaysNoOther(t *testing.T) {
	client := willowtest.Start(t).Client(t)
	queue := NewTypedQueue[string](client, Lease(patience))("bad", newLimiter())
	defer queue.ShutDown()
	// Willow refuses a whole batch because of a value with more than 4 kB.
	bad := strings.Repeat("x", 1<<16)
	for _, key := range []string{"a", bad, "b"} {
		queue.Add(key)
	}
	got := []string{get(t, queue), get(t, queue)}
	if slices.Sort(got); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("%.10q", got)
	}
	// The bad key is tried again and again, and this one need not wait for it.
	queue.Add("c")
	if key := get(t, queue); key != "c" {
		t.Errorf("%.10q", key)
	}
}

func TestAFullNamespaceDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &pickyServer{fakeServer: newFakeServer()}
		queue := newQueue(server, newLimiter(), newOptions("test"))
		defer queue.ShutDown()
		time.Sleep(time.Second)
		server.isFull.Store(true)
		queue.Add("full")
		time.Sleep(time.Second)
		began := time.Now()
		queue.Add("other")
		if key := work(queue); key != "other" || time.Since(began) > 10*time.Millisecond {
			t.Errorf("%s came after %s", key, time.Since(began))
		}
		server.isFull.Store(false)
		if key := work(queue); key != "full" || time.Since(began) > 10*time.Second {
			t.Errorf("%s came after %s", key, time.Since(began))
		}
	})
}

// pickyServer refuses the key "full" for a while.
type pickyServer struct {
	*fakeServer
	isFull atomic.Bool
}

func (s *pickyServer) Enqueue(ctx context.Context, items []willow.NewItem) ([]willow.EnqueueResult, error) {
	results := make([]willow.EnqueueResult, len(items))
	for i, item := range items {
		if s.isFull.Load() && nameOf(item.KeyValues) == "full" {
			results[i].Error = &willow.Error{Code: willow.ErrBacklogFull, Status: 429, Retryable: true}
			continue
		}
		if _, err := s.fakeServer.Enqueue(ctx, []willow.NewItem{item}); err != nil {
			return nil, err
		}
	}
	return results, nil
}

func TestDelaysCanBeLongerThanWillowAllows(t *testing.T) {
	client := willowtest.Start(t).Client(t)
	queue := NewTypedQueue[string](client, Lease(patience))("long", newLimiter())
	defer queue.ShutDown()
	queue.Add("a")
	get(t, queue)
	queue.AddAfter("a", 1000*24*time.Hour)
	queue.Done("a")
	queue.AddAfter("b", math.MaxInt64)
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		info, err := client.Queue("long").Get(t.Context())
		if err == nil && info.Counts.Delayed == 2 {
			return
		}
		if time.Since(began) > patience {
			t.Fatalf("not two delayed items: %+v, %v", info, err)
		}
	}
}

func TestAChangeAfterACancellationCounts(t *testing.T) {
	for name, wait := range map[string]time.Duration{"noticed at the end": 0, "noticed by the renewal": 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			server := newFakeServer()
			queue := newQueue(server, newLimiter(), newOptions("test"))
			defer queue.ShutDown()
			queue.Add("changed")
			queue.Add("failed")
			for range 2 {
				queue.Get()
			}
			server.cancelAll()
			time.Sleep(wait)
			queue.Add("changed")
			for _, key := range []string{"changed", "failed"} {
				queue.AddRateLimited(key)
				queue.Done(key)
			}
			if key := work(queue); key != "changed" {
				t.Error(name, key)
			}
			time.Sleep(time.Minute)
			if queue.Len() != 0 {
				t.Error(name, "a cancelled key is tried again")
			}
		})
	}
}

// cancelAll cancels the items that replicas work on.
func (f *fakeServer) cancelAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, channel := range f.channels {
		if channel.inFlight != nil {
			channel.inFlight.isCancelled = true
		}
	}
}

func TestAQueueEndsAlthoughWillowStaysAway(t *testing.T) {
	// The test fails if goroutines are left, because they would wait for ever.
	synctest.Test(t, func(t *testing.T) {
		server := newFakeServer()
		queue := newQueue(server, newLimiter(), newOptions("test"))
		queue.Add("a")
		queue.Get()
		server.setAway(true)
		queue.Add("b")
		queue.ShutDown()
		queue.AddRateLimited("a")
		queue.Done("a")
		time.Sleep(time.Hour)
		if queue.ctx.Err() == nil {
			t.Error("the queue goes on")
		}
	})
}

func TestAReasonForFailuresIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		said := map[string]int{}
		var mu sync.Mutex
		log := funcr.New(func(_, text string) {
			mu.Lock()
			defer mu.Unlock()
			said[text]++
		}, funcr.Options{})
		server := newFakeServer()
		server.setAway(true)
		queue := newQueue(server, newLimiter(), newOptions("test", Logger(log)))
		queue.Add("a")
		time.Sleep(sayAgain - time.Minute)
		mu.Lock()
		defer mu.Unlock()
		for text, times := range said {
			if times > 1 {
				t.Errorf("%d times: %s", times, text)
			}
		}
		if len(said) == 0 {
			t.Error("nobody hears of it")
		}
		queue.ShutDown()
	})
}

// lossyServer is restored from a backup once more while a replica still deals with the first time.
type lossyServer struct {
	*fakeServer
	losses atomic.Int32
}

func (s *lossyServer) Delayed(ctx context.Context, query *willow.Search, found func(willow.ItemInfo)) error {
	err := s.fakeServer.Delayed(ctx, query, found)
	if s.losses.CompareAndSwap(1, 2) {
		s.restore()
		time.Sleep(2 * lookEvery)
	}
	return err
}

func TestWillowCanBeLostAgainAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &lossyServer{fakeServer: newFakeServer()}
		queue := newQueue(server, newLimiter(), newOptions("test"))
		defer queue.ShutDown()
		queue.Add("a")
		time.Sleep(time.Minute)
		server.losses.Store(1)
		server.restore()
		time.Sleep(time.Minute)
		if server.losses.Load() != 2 || queue.Len() != 1 {
			t.Errorf("after %d losses, %d keys wait", server.losses.Load(), queue.Len())
		}
	})
}

func TestAWorkerMayNotCreateQueues(t *testing.T) {
	server := willowtest.Start(t)
	open := server.Client(t)
	create := func(client *willow.Client, name string, roles ...string) *willow.Client {
		t.Helper()
		identity, err := client.Access().CreateIdentity(t.Context(), willow.CreateIdentityRequest{
			Name: name, Grants: []willow.Grant{{Allow: roles}},
		})
		if err != nil {
			t.Fatal(err)
		}
		return server.Client(t, willow.WithToken(identity.Token))
	}
	admin := create(open, "admin", "admin")
	if _, err := admin.Queue("shared").Create(t.Context(), willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	queue := NewTypedQueue[string](create(admin, "controller", "worker", "producer"))("shared", newLimiter())
	defer queue.ShutDown()
	mustWork(t, queue)
}

func TestAnotherControllerWithTheSameNameTakesNoWork(t *testing.T) {
	client := willowtest.Start(t).Client(t)
	labels := willow.KV{programKey: "example.com/other"}
	if _, err := client.Queue("deployment").Create(t.Context(), willow.CreateQueueRequest{KeyValues: labels}); err != nil {
		t.Fatal(err)
	}
	errs := make(chan string, 100)
	log := funcr.New(func(_, text string) { errs <- text }, funcr.Options{})
	queue := NewTypedQueue[string](client, Logger(log))("deployment", newLimiter())
	defer queue.ShutDown()
	queue.Add("a")
	select {
	case text := <-errs:
		if !strings.Contains(text, "example.com/other") || !strings.Contains(text, "QueueName") {
			t.Error(text)
		}
	case <-time.After(patience):
		t.Error("nobody hears of it")
	}
	locks, err := client.Locks().Query(t.Context(), nil)
	if err != nil || len(locks.Items) > 0 {
		t.Errorf("it takes a part of the work of the other: %v, %v", locks, err)
	}
	// Both are the same controller if the option says so.
	named := NewTypedQueue[string](client, QueueName("deployment"))("deployment", newLimiter())
	defer named.ShutDown()
	mustWork(t, named)
}

func TestKeysThatJSONLosesAreRefused(t *testing.T) {
	type hidden struct{ name string }
	type key struct {
		Kind string
		hidden
	}
	if !hasHiddenFields(reflect.TypeFor[key]()) || !hasHiddenFields(reflect.TypeFor[hidden]()) {
		t.Error("all keys would be the same")
	}
	if hasHiddenFields(reflect.TypeFor[reconcile.Request]()) || hasHiddenFields(reflect.TypeFor[time.Time]()) {
		t.Error("these keys are fine")
	}
}
