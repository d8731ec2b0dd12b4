package controller

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"

	"github.com/willow-project/willow/clients/go/willowtest"
)

const (
	// sequences is how many random sequences of operations are compared, and operations is how long each of them is.
	sequences  = 2000
	operations = 40
)

var testKeys = []string{"a", "b", "c", "d", "e"}

// runner has enough workers to take every key at once. A worker keeps its key until the test ends the work.
type runner struct {
	queue workqueue.TypedRateLimitingInterface[string]
	mu    sync.Mutex
	// running has a channel for each key that a worker has. Closing it ends the work.
	running map[string]chan struct{}
	twice   []string
}

func newRunner(queue workqueue.TypedRateLimitingInterface[string], workers int) *runner {
	r := &runner{queue: queue, running: map[string]chan struct{}{}}
	for range workers {
		go func() {
			for r.work() {
			}
		}()
	}
	return r
}

func (r *runner) work() bool {
	key, shutdown := r.queue.Get()
	if shutdown {
		return false
	}
	end := make(chan struct{})
	r.mu.Lock()
	if r.running[key] != nil {
		r.twice = append(r.twice, key)
	}
	r.running[key] = end
	r.mu.Unlock()
	<-end
	r.queue.Done(key)
	return true
}

// keys returns which keys workers have now.
func (r *runner) keys() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.running))
}

// end ends the work on a key.
func (r *runner) end(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.running[key])
	delete(r.running, key)
}

// grid is the time between two operations. Delays end in the middle, so that no key is added at the very moment when it is due.
// Then it would depend on chance whether it runs once or twice.
const grid = 20 * time.Millisecond

// testLimiter doubles the delay with each failure.
type testLimiter struct {
	mu       sync.Mutex
	failures map[string]int
}

func newLimiter() workqueue.TypedRateLimiter[string] { return &testLimiter{failures: map[string]int{}} }

func (l *testLimiter) When(key string) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures[key]++
	return grid<<min(l.failures[key], 5) + grid/2
}

func (l *testLimiter) Forget(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.failures, key)
}

func (l *testLimiter) NumRequeues(key string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failures[key]
}

// comparison does the same with client-go's queue, controller-runtime's priority queue and ours.
//
// If a key is added while a delay for it runs, the other two differ: client-go runs it twice, or forgets a later time. The priority
// queue merges both, and so do we. So client-go takes part only in sequences without this.
type comparison struct {
	random                   *rand.Rand
	clientGo, priority, ours *runner
	isStrict                 bool
	// delayed has the keys whose delay runs, and again those that were added while a worker had them.
	delayed, again map[string]bool
	// added is the key that has to run now, if there is one.
	added string
	log   []string
}

func newComparison(seed uint64, ours workqueue.TypedRateLimitingInterface[string]) *comparison {
	priority := priorityqueue.New("test", func(o *priorityqueue.Opts[string]) { o.RateLimiter = newLimiter() })
	c := &comparison{
		random:   rand.New(rand.NewPCG(seed, 0)),
		priority: newRunner(priority, len(testKeys)),
		ours:     newRunner(ours, len(testKeys)),
		isStrict: seed%2 == 0,
		delayed:  map[string]bool{},
		again:    map[string]bool{},
	}
	if c.isStrict {
		c.clientGo = newRunner(workqueue.NewTypedRateLimitingQueue(newLimiter()), len(testKeys))
	}
	return c
}

func (c *comparison) all() []*runner {
	if c.isStrict {
		return []*runner{c.priority, c.ours, c.clientGo}
	}
	return []*runner{c.priority, c.ours}
}

// step does one random operation.
func (c *comparison) step() {
	key, delay := testKeys[c.random.IntN(len(testKeys))], time.Duration(c.random.IntN(25))*grid+grid/2
	running, operation := slices.Contains(c.ours.keys(), key), c.random.IntN(8)
	if c.isStrict && (c.delayed[key] || running && (operation == 2 || operation == 3) || c.again[key] && operation > 5) {
		operation = 4
	}
	c.log = append(c.log, fmt.Sprintf("%d of %s (%s, running: %v)", operation, key, delay, running))
	if operation == 4 {
		time.Sleep(delay + grid/2)
		return
	}
	for _, runner := range c.all() {
		do(runner, operation, key, delay, running)
	}
	switch {
	case operation == 2, operation == 3, operation > 5 && running:
		c.delayed[key] = true
	case operation < 2 && running:
		c.again[key] = true
	case operation < 2:
		c.added = key
	case operation == 5:
		if c.isStrict && c.again[key] {
			// Otherwise, the queues could agree only because none of them has started it again yet.
			c.added = key
		}
		delete(c.again, key)
	}
}

func do(runner *runner, operation int, key string, delay time.Duration, running bool) {
	switch operation {
	case 0, 1:
		runner.queue.Add(key)
	case 2:
		runner.queue.AddAfter(key, delay)
	case 3:
		runner.queue.AddRateLimited(key)
	}
	if !running {
		return
	}
	// The work ends: it has succeeded, has to go on later, or has failed.
	switch operation {
	case 5:
		runner.queue.Forget(key)
	case 6:
		runner.queue.Forget(key)
		runner.queue.AddAfter(key, delay)
	case 7:
		runner.queue.AddRateLimited(key)
	}
	if operation > 4 {
		runner.end(key)
	}
}

// check waits until all queues agree which keys have to run now, or returns how they differ.
func (c *comparison) check(tries int) error {
	var err error
	for range tries {
		time.Sleep(grid)
		if err = c.compare(); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%w, after %q", err, c.log)
}

func (c *comparison) compare() error {
	ours, priority := c.ours.keys(), c.priority.keys()
	if !slices.Equal(ours, priority) {
		return fmt.Errorf("ours runs %v, and the priority queue %v", ours, priority)
	}
	if c.isStrict && !slices.Equal(ours, c.clientGo.keys()) {
		return fmt.Errorf("ours runs %v, and client-go %v", ours, c.clientGo.keys())
	}
	for _, key := range testKeys {
		if ours, other := c.ours.queue.NumRequeues(key), c.priority.queue.NumRequeues(key); ours != other {
			return fmt.Errorf("ours counts %d failures of %s, and the priority queue %d", ours, key, other)
		}
	}
	if len(c.ours.twice) > 0 {
		return fmt.Errorf("%v ran twice at the same time", c.ours.twice)
	}
	if c.added != "" && !slices.Contains(ours, c.added) {
		return fmt.Errorf("no queue runs %s", c.added)
	}
	c.added = ""
	for _, key := range ours {
		delete(c.delayed, key)
	}
	return nil
}

// close ends the queues. That of client-go first hands out what it has.
func (c *comparison) close() {
	for _, runner := range c.all() {
		runner.queue.ShutDown()
	}
	for range 2 * len(testKeys) {
		time.Sleep(grid)
		for _, runner := range c.all() {
			for _, key := range runner.keys() {
				runner.end(key)
			}
		}
	}
}

func TestQueueAgreesWithTheQueuesInMemory(t *testing.T) {
	t.Parallel()
	for seed := range uint64(sequences) {
		synctest.Test(t, func(t *testing.T) {
			c := newComparison(seed, newQueue(newFakeServer(), newLimiter(), newOptions("test")))
			defer c.close()
			time.Sleep(time.Second)
			for range operations {
				c.step()
				if err := c.check(1); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
			}
		})
		if t.Failed() {
			return
		}
	}
}

// The sequences are shorter, because time passes. So they run at the same time.
func TestQueueAgreesOnARealServer(t *testing.T) {
	client := willowtest.Start(t).Client(t)
	var running sync.WaitGroup
	for seed := range uint64(200) {
		running.Go(func() {
			// On a busy machine, a short lease could end.
			queue := NewTypedQueue[string](client, Lease(time.Hour))(fmt.Sprint("test-", seed), newLimiter())
			// Delays never overlap in even sequences. So nothing depends on how fast the server is.
			c := newComparison(2*seed, queue)
			defer c.close()
			for range operations / 2 {
				c.step()
				if err := c.check(int(2 * patience / grid)); err != nil {
					t.Errorf("seed %d: %v", seed, err)
					return
				}
			}
		})
	}
	running.Wait()
}

func TestOrderIsThatOfThePriorityQueue(t *testing.T) {
	for seed := range uint64(sequences / 10) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 1))
			ours := newQueue(newFakeServer(), newLimiter(), newOptions("test"))
			priority := priorityqueue.New[string]("test")
			defer ours.ShutDown()
			defer priority.ShutDown()
			time.Sleep(time.Second)
			const keys = 20
			for key := range keys {
				add := priorityqueue.AddOpts{Priority: new(random.IntN(5) - 2)}
				for _, queue := range []priorityqueue.PriorityQueue[string]{ours, priority} {
					queue.AddWithOpts(add, fmt.Sprint(key))
					// Once more, and not more urgent, changes nothing.
					queue.AddWithOpts(priorityqueue.AddOpts{Priority: new(-2)}, fmt.Sprint(random.IntN(1)+key))
				}
				time.Sleep(time.Duration(random.IntN(2)) * time.Millisecond)
			}
			time.Sleep(lookEvery)
			if ours.Len() != keys || priority.Len() != keys {
				t.Fatalf("seed %d: ours has %d keys, and the priority queue %d", seed, ours.Len(), priority.Len())
			}
			for range keys {
				key, urgency, _ := ours.GetWithPriority()
				wanted, wantedUrgency, _ := priority.GetWithPriority()
				if key != wanted || urgency != wantedUrgency {
					t.Fatalf("seed %d: got %s with priority %d, want %s with %d", seed, key, urgency, wanted, wantedUrgency)
				}
				ours.Done(key)
				priority.Done(wanted)
			}
		})
		if t.Failed() {
			return
		}
	}
}
