package controller

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
	"sigs.k8s.io/controller-runtime/pkg/handler"

	willow "github.com/willow-project/willow/clients/go"
)

// world has objects that change, and replicas of a controller that reconcile them.
type world struct {
	t        *testing.T
	server   *fakeServer
	randomly sync.Mutex
	random   *rand.Rand
	mu       sync.Mutex
	versions map[string]int
	// reconciled has the version that the last successful reconcile has seen.
	reconciled map[string]int
	// running has the replica that works on an object.
	running  map[string]*replica
	replicas []*replica
	options  []Option
}

// intN returns a random number below limit. All goroutines share one source.
func (w *world) intN(limit int) int {
	w.randomly.Lock()
	defer w.randomly.Unlock()
	return w.random.IntN(limit)
}

// replica has a cache that lags behind.
type replica struct {
	world *world
	queue *queue[string]
	cache map[string]int
	// dead ends when the replica crashes.
	dead  context.Context
	crash context.CancelFunc
}

func newWorld(t *testing.T, seed uint64, objects int, options ...Option) *world {
	w := &world{
		t: t, server: newFakeServer(), random: rand.New(rand.NewPCG(seed, 2)), options: options,
		versions: map[string]int{}, reconciled: map[string]int{}, running: map[string]*replica{},
	}
	for object := range objects {
		w.versions[fmt.Sprint(object)] = 1
	}
	return w
}

// start starts a replica. Like an informer, it first lists all objects.
func (w *world) start() *replica {
	r := &replica{world: w, cache: map[string]int{}}
	r.dead, r.crash = context.WithCancel(context.Background())
	r.queue = newQueue(&link{w.server, r.dead}, newLimiter(), newOptions("test", w.options...))
	w.mu.Lock()
	defer w.mu.Unlock()
	for object, version := range w.versions {
		r.cache[object] = version
		r.queue.AddWithOpts(priorityqueue.AddOpts{Priority: new(handler.LowPriority)}, object)
	}
	w.replicas = append(w.replicas, r)
	for range 3 {
		go func() {
			for r.work() {
			}
		}()
	}
	return r
}

// change changes an object. The replicas hear of it at different times.
func (w *world) change(object string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.versions[object]++
	version := w.versions[object]
	for _, r := range w.replicas {
		time.AfterFunc(time.Duration(w.intN(60))*time.Millisecond, func() {
			w.mu.Lock()
			r.cache[object] = max(version, r.cache[object])
			w.mu.Unlock()
			r.queue.Add(object)
		})
	}
}

// work reconciles one object, which may fail.
func (r *replica) work() bool {
	object, shutdown := r.queue.Get()
	if shutdown || r.dead.Err() != nil {
		return false
	}
	w := r.world
	w.mu.Lock()
	if other := w.running[object]; other != nil && other.dead.Err() == nil {
		w.t.Errorf("two replicas work on %s at the same time", object)
	}
	w.running[object] = r
	version, takes, fails := r.cache[object], time.Duration(w.intN(100))*time.Millisecond, w.intN(4) == 0
	w.mu.Unlock()
	time.Sleep(takes)
	if r.dead.Err() != nil {
		return false
	}
	w.mu.Lock()
	delete(w.running, object)
	if !fails {
		w.reconciled[object] = version
	}
	w.mu.Unlock()
	if fails {
		r.queue.AddRateLimited(object)
	} else {
		r.queue.Forget(object)
	}
	r.queue.Done(object)
	return true
}

// stop ends a replica softly, or by a crash.
func (w *world) stop(index int, softly bool) {
	w.mu.Lock()
	r := w.replicas[index]
	w.replicas = append(w.replicas[:index:index], w.replicas[index+1:]...)
	w.mu.Unlock()
	if !softly {
		r.crash()
		// Nothing of it goes on.
		defer r.queue.wake()
		defer r.queue.end()
	}
	r.queue.ShutDown()
}

// end checks that no version was forgotten.
func (w *world) end() {
	time.Sleep(time.Minute)
	w.mu.Lock()
	for object, version := range w.versions {
		if w.reconciled[object] != version {
			w.t.Errorf("object %s has version %d, and the last reconcile has seen %d", object, version, w.reconciled[object])
		}
	}
	w.mu.Unlock()
	for len(w.replicas) > 0 {
		w.stop(0, true)
	}
	// The last reconciles end.
	time.Sleep(time.Second)
}

// link is the way of one replica to Willow.
type link struct {
	*fakeServer
	dead context.Context
}

var errDead = errors.New("this replica is dead")

func (l *link) Enqueue(ctx context.Context, items []willow.NewItem) ([]willow.EnqueueResult, error) {
	if l.dead.Err() != nil {
		return nil, errDead
	}
	return l.fakeServer.Enqueue(ctx, items)
}

func (l *link) Dequeue(ctx context.Context, request willow.DequeueRequest) ([]willow.Delivery, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.dead, cancel)()
	return l.fakeServer.Dequeue(ctx, request)
}

func (l *link) Settle(ctx context.Context, request willow.SettleRequest) (*willow.SettleReply, error) {
	if l.dead.Err() != nil {
		return nil, errDead
	}
	return l.fakeServer.Settle(ctx, request)
}

// Join keeps the place of a dead replica until its lease ends.
func (l *link) Join(ctx context.Context, report func(members []uint64, me uint64)) error {
	lease, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		if l.dead.Err() != nil {
			time.Sleep(defaultLease)
		}
		cancel()
	})()
	return l.fakeServer.Join(lease, report)
}

func TestNothingIsForgottenWhenReplicasComeAndGo(t *testing.T) {
	for name, options := range map[string][]Option{"slots": nil, "few remembered": {Remember(20)}} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(25) {
				synctest.Test(t, func(t *testing.T) { comeAndGo(newWorld(t, seed, 20, options...)) })
				if t.Failed() {
					t.Fatalf("this was seed %d", seed)
				}
			}
		})
	}
}

func comeAndGo(w *world) {
	for range 3 {
		w.start()
	}
	for range 200 {
		time.Sleep(time.Duration(w.intN(100)) * time.Millisecond)
		w.change(fmt.Sprint(w.intN(len(w.versions))))
		switch w.intN(40) {
		case 0:
			w.stop(w.intN(len(w.replicas)), false)
			w.start()
		case 1:
			w.stop(w.intN(len(w.replicas)), true)
			w.start()
		case 2:
			w.start()
		case 3:
			if len(w.replicas) > 1 {
				w.stop(0, true)
			}
		case 4:
			w.server.setAway(true)
			time.Sleep(time.Duration(w.intN(1000)) * time.Millisecond)
			w.server.setAway(false)
		}
	}
	w.end()
}

func TestRestoredServerGetsEverythingAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 20)
		w.start()
		w.start()
		time.Sleep(10 * time.Second)
		w.server.setAway(true)
		for object := range w.versions {
			w.change(object)
		}
		time.Sleep(time.Second)
		w.server.restore()
		w.server.setAway(false)
		w.end()
	})
}

func TestWorkThatGoesOnKeepsItsItem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := newFakeServer()
		first := newQueue(server, newLimiter(), newOptions("test"))
		first.Add("a")
		first.Get()
		item, hasIt := first.Item("a")
		if !hasIt {
			t.Fatal("a worker has it")
		}
		first.Add("a")
		first.ShutDown()
		first.Leave("a")
		first.AddRateLimited("a")
		first.Done("a")

		second := newQueue(server, newLimiter(), newOptions("test"))
		defer second.ShutDown()
		began := make(chan string, 1)
		go func() { began <- work(second) }()
		// The lease of the fake server is short, so the test has to renew it.
		settle := func(action willow.SettleAction) {
			reply, err := server.Settle(t.Context(), willow.SettleRequest{Items: []willow.Settlement{
				{Item: item.Item, LeaseToken: item.LeaseToken, Action: action},
			}})
			if err != nil || reply.Results[0].Error != nil {
				t.Fatal("the item is no longer in flight", reply, err)
			}
		}
		for range 60 {
			time.Sleep(time.Second)
			settle(willow.SettleActionExtend)
		}
		if len(began) > 0 {
			t.Error("the work begins twice")
		}
		settle(willow.SettleActionAck)
		if key := <-began; key != "a" {
			t.Error("the change during the work is forgotten:", key)
		}
	})
}

func TestUrgentWorkIsInLineBeforeItsPlaceIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &slowServer{fakeServer: newFakeServer()}
		queue := newQueue(server, newLimiter(), newOptions("test"))
		defer queue.ShutDown()
		queue.Add("broken")
		queue.Get()
		queue.AddWithOpts(priorityqueue.AddOpts{Priority: new(100)}, "broken")
		queue.Done("broken")
		work(queue)
		if want := []string{"added", "added", "ended"}; !slices.Equal(server.calls, want) {
			t.Errorf("other work could take the place: %q", server.calls)
		}
	})
}

// slowServer takes some time to add keys, and remembers what it has done.
type slowServer struct {
	*fakeServer
	calls []string
}

func (s *slowServer) Enqueue(ctx context.Context, items []willow.NewItem) ([]willow.EnqueueResult, error) {
	time.Sleep(time.Second)
	s.calls = append(s.calls, "added")
	return s.fakeServer.Enqueue(ctx, items)
}

func (s *slowServer) Settle(ctx context.Context, request willow.SettleRequest) (*willow.SettleReply, error) {
	if request.Items[0].Action == willow.SettleActionAck {
		s.calls = append(s.calls, "ended")
	}
	return s.fakeServer.Settle(ctx, request)
}
