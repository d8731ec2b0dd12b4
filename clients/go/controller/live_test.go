package controller

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// liveWorld has objects that change while people change the queue on a real server.
type liveWorld struct {
	t  *testing.T
	mu sync.Mutex
	// versions and reconciled have the present version of each object, and the one that the last reconcile has seen.
	versions, reconciled map[string]int
	running              map[string]bool
	queues               []stringQueue
}

type stringQueue interface {
	Add(key string)
	Get() (string, bool)
	Forget(key string)
	Done(key string)
	ShutDown()
}

func (w *liveWorld) work(queue stringQueue) {
	for {
		object, shutdown := queue.Get()
		if shutdown {
			return
		}
		w.mu.Lock()
		if w.running[object] {
			w.t.Errorf("two replicas work on %s at the same time", object)
		}
		w.running[object] = true
		version := w.versions[object]
		w.mu.Unlock()
		time.Sleep(time.Duration(rand.IntN(20)) * time.Millisecond)
		w.mu.Lock()
		w.running[object], w.reconciled[object] = false, version
		w.mu.Unlock()
		queue.Forget(object)
		queue.Done(object)
	}
}

func (w *liveWorld) change() {
	for range 100 {
		object := fmt.Sprint("object-", rand.IntN(30))
		w.mu.Lock()
		w.versions[object]++
		w.mu.Unlock()
		for _, queue := range w.queues {
			queue.Add(object)
		}
		time.Sleep(time.Millisecond)
	}
}

// settled waits until the newest version of every object is reconciled.
func (w *liveWorld) settled(after string) {
	w.t.Helper()
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		w.mu.Lock()
		var missing []string
		for object, version := range w.versions {
			if w.reconciled[object] != version {
				missing = append(missing, object)
			}
		}
		w.mu.Unlock()
		if len(missing) == 0 {
			return
		}
		if time.Since(began) > patience {
			w.t.Fatalf("%s, and nobody reconciles %v", after, missing)
		}
	}
}

func TestPeopleMayDoAnythingWithTheQueue(t *testing.T) {
	// It mostly waits.
	t.Parallel()
	// A replica cannot release its membership while the server is down, so its slots are idle until this lease expires.
	// The lease must therefore be much shorter than the deadline, but longer than any stall of this process.
	const lease = patience / 4
	server := willowtest.Start(t)
	client := server.Client(t)
	w := &liveWorld{t: t, versions: map[string]int{}, reconciled: map[string]int{}, running: map[string]bool{}}
	for range 3 {
		queue := NewTypedQueue[string](server.Client(t), Lease(lease))("live", newLimiter())
		w.queues = append(w.queues, queue)
		for range 3 {
			go w.work(queue)
		}
	}
	defer func() {
		for _, queue := range w.queues {
			queue.ShutDown()
		}
	}()
	w.change()
	w.settled("The replicas have begun")
	queue, ctx := client.Queue("live"), t.Context()
	do := func(what string, change func() error) {
		t.Helper()
		if err := change(); err != nil {
			t.Fatal(what, err)
		}
		w.change()
	}
	do("pause", func() error { _, err := queue.Pause(ctx, willow.QueueActionRequest{}); return err })
	do("resume", func() error { return queue.Resume(ctx, willow.QueueActionRequest{}) })
	w.settled("The queue was paused")
	do("drain", func() error { _, err := queue.Drain(ctx, willow.QueueActionRequest{}); return err })
	do("resume", func() error { return queue.Resume(ctx, willow.QueueActionRequest{}) })
	w.settled("The queue was drained")
	do("isolate", func() error { _, err := queue.Isolate(ctx, willow.IsolateQueueRequest{}); return err })
	w.settled("The queue was isolated")
	do("delete", func() error { _, err := queue.Delete(ctx); return err })
	w.settled("The queue was deleted")
	do("restart", func() error { server.Restart(t); return nil })
	w.settled("The server was killed")
}
