package controller

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/process"
	"github.com/willow-project/willow/clients/go/willowtest"
)

var (
	table   = flag.Bool("table", false, "measure the queue beside the one in memory, and print a table for docs/operating/benchmarks.md")
	seconds = flag.Int("seconds", 3, "how long each rate of the table is measured")
)

const (
	// workers is how many reconciles each replica of the table runs at the same time.
	workers = 10
	// replicaVariable has the Willow servers of a process that has to be a replica.
	replicaVariable = "WILLOW_TABLE_REPLICA"
)

func TestMain(m *testing.M) {
	if servers := os.Getenv(replicaVariable); servers != "" {
		client, err := willow.New(servers)
		if err != nil {
			panic(err)
		}
		newBench([]requestQueue{openQueue(client, "take-over")}, 0)
		select {}
	}
	os.Exit(m.Run())
}

type requestQueue = priorityqueue.PriorityQueue[reconcile.Request]

func openQueue(client *willow.Client, name string, options ...Option) requestQueue {
	limiter := workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]()
	return NewQueue(client, options...)(name, limiter).(requestQueue)
}

// bench has replicas that reconcile.
type bench struct {
	queues []requestQueue
	takes  time.Duration
	// isBusy lets every reconcile find more work.
	isBusy atomic.Bool
	total  atomic.Int64
	mu     sync.Mutex
	begun  map[reconcile.Request]time.Time
}

func newBench(queues []requestQueue, takes time.Duration) *bench {
	b := &bench{queues: queues, takes: takes, begun: map[reconcile.Request]time.Time{}}
	for _, queue := range queues {
		for range workers {
			go b.work(queue)
		}
	}
	return b
}

func (b *bench) work(queue requestQueue) {
	for {
		key, shutdown := queue.Get()
		if shutdown {
			return
		}
		b.mu.Lock()
		b.begun[key] = time.Now()
		b.mu.Unlock()
		time.Sleep(b.takes)
		b.total.Add(1)
		if b.isBusy.Load() {
			queue.Add(key)
		}
		queue.Forget(key)
		queue.Done(key)
	}
}

// add brings an event to all replicas.
func (b *bench) add(options priorityqueue.AddOpts, keys ...reconcile.Request) {
	for _, queue := range b.queues {
		queue.AddWithOpts(options, keys...)
	}
}

// waitFor returns how long it takes until the work on all keys has begun.
func (b *bench) waitFor(since time.Time, keys ...reconcile.Request) time.Duration {
	for ; ; time.Sleep(100 * time.Microsecond) {
		last, missing := since, false
		b.mu.Lock()
		for _, key := range keys {
			begun := b.begun[key]
			missing = missing || begun.Before(since)
			if begun.After(last) {
				last = begun
			}
		}
		b.mu.Unlock()
		if !missing {
			return last.Sub(since)
		}
	}
}

func (b *bench) close() {
	b.isBusy.Store(false)
	for _, queue := range b.queues {
		queue.ShutDown()
	}
}

func requests(namespace string, count int) []reconcile.Request {
	keys := make([]reconcile.Request, count)
	for i := range keys {
		keys[i] = reconcile.Request{NamespacedName: types.NamespacedName{Namespace: namespace, Name: fmt.Sprint("object-", i)}}
	}
	return keys
}

// TestTable prints the table. Use it with a willow that was compiled with --release, on a quiet machine:
//
//	WILLOW_BIN=… go test -run Table -table -v
func TestTable(t *testing.T) {
	if !*table {
		t.Skip("this is a benchmark; run it with -table")
	}
	servers := willowtest.StartCluster(t, 3)
	count := 0
	// Each replica has connections of its own.
	open := func(replicas int, options ...Option) []requestQueue {
		count++
		queues := make([]requestQueue, replicas)
		for i := range queues {
			queues[i] = openQueue(servers.Client(t), fmt.Sprint("table-", count), options...)
		}
		time.Sleep(2 * time.Second)
		return queues
	}
	inMemory := func() []requestQueue { return []requestQueue{priorityqueue.New[reconcile.Request]("table")} }

	fmt.Printf("| reconciles a second, %d workers in each replica | 0 ms | 10 ms | 100 ms |\n|---|---:|---:|---:|\n", workers)
	printRates("in memory, one leader", inMemory)
	for _, replicas := range []int{1, 3, 5} {
		printRates(fmt.Sprintf("Willow, %d replicas", replicas), func() []requestQueue { return open(replicas) })
	}
	fmt.Print("\n| | in memory | Willow, 3 replicas |\n|---|---:|---:|\n")
	latency := func(queues []requestQueue) string { return measureLatency(queues) }
	fmt.Printf("| event to reconcile, p50 / p99 | %s | %s |\n", latency(inMemory()), latency(open(3)))
	fmt.Printf("| a new object behind 10,000 resyncs | %s | %s |\n", measureNew(inMemory()), measureNew(open(3)))
	fair := open(3, FairBy("namespace"))
	fmt.Printf("| 10 objects of a small namespace beside 10,000 of another | %s | %s, in fair turns |\n",
		measureSmall(inMemory()), measureSmall(fair))
	fmt.Printf("| take-over after `kill -9`, of 5 | 15 s or more (leader election) | %s |\n", measureTakeOver(t, servers))
}

func printRates(name string, open func() []requestQueue) {
	fmt.Printf("| %s |", name)
	for _, takes := range []time.Duration{0, 10 * time.Millisecond, 100 * time.Millisecond} {
		b := newBench(open(), takes)
		b.isBusy.Store(true)
		keys := requests("busy", 1000)
		began := time.Now()
		b.add(priorityqueue.AddOpts{}, keys...)
		// By then, all replicas have their share.
		b.waitFor(began, keys[:workers]...)
		time.Sleep(time.Second)
		before := b.total.Load()
		began = time.Now()
		time.Sleep(time.Duration(*seconds) * time.Second)
		fmt.Printf(" %.0f |", float64(b.total.Load()-before)/time.Since(began).Seconds())
		b.close()
	}
	fmt.Println()
}

// measureLatency measures single events in an idle queue.
func measureLatency(queues []requestQueue) string {
	b := newBench(queues, 0)
	defer b.close()
	var times []time.Duration
	for _, key := range requests("latency", 500) {
		began := time.Now()
		b.add(priorityqueue.AddOpts{}, key)
		times = append(times, b.waitFor(began, key))
	}
	slices.Sort(times)
	return fmt.Sprintf("%s / %s", short(times[len(times)/2]), short(times[len(times)*99/100]))
}

func short(duration time.Duration) string {
	return fmt.Sprintf("%.2f ms", float64(duration.Microseconds())/1000)
}

func measureNew(queues []requestQueue) string {
	b := newBench(queues, time.Millisecond)
	defer b.close()
	b.add(priorityqueue.AddOpts{Priority: new(handler.LowPriority)}, requests("old", 10_000)...)
	time.Sleep(200 * time.Millisecond)
	began, key := time.Now(), requests("new", 1)[0]
	b.add(priorityqueue.AddOpts{}, key)
	return short(b.waitFor(began, key))
}

func measureSmall(queues []requestQueue) string {
	b := newBench(queues, time.Millisecond)
	defer b.close()
	b.add(priorityqueue.AddOpts{}, requests("large", 10_000)...)
	time.Sleep(200 * time.Millisecond)
	began, keys := time.Now(), requests("small", 10)
	b.add(priorityqueue.AddOpts{}, keys...)
	return short(b.waitFor(began, keys...))
}

// measureTakeOver kills one of three replicas, and changes all objects at the same moment. So it measures how long the slowest
// object waits.
func measureTakeOver(t *testing.T, servers *willowtest.Cluster) string {
	b := newBench([]requestQueue{openQueue(servers.Client(t), "take-over"), openQueue(servers.Client(t), "take-over")}, 0)
	defer b.close()
	keys := requests("all", 100)
	var times []time.Duration
	for range 5 {
		replica := exec.Command(os.Args[0])
		replica.Env = append(os.Environ(), replicaVariable+"="+servers.URLs())
		process.EndWithParent(replica)
		if err := replica.Start(); err != nil {
			t.Fatal(err)
		}
		// It has its share of the work by then.
		time.Sleep(5 * time.Second)
		_ = replica.Process.Kill()
		began := time.Now()
		b.add(priorityqueue.AddOpts{}, keys...)
		times = append(times, b.waitFor(began, keys...))
		_ = replica.Wait()
	}
	slices.Sort(times)
	return fmt.Sprintf("%.1f to %.1f s", times[0].Seconds(), times[4].Seconds())
}
