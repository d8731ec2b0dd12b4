package workers_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/policy"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
)

// modelQueue is a queue in memory, with the items 0, 1, … Its leases last an hour.
type modelQueue struct {
	mutex     sync.Mutex
	waiting   []int
	held      map[int]bool
	cancelled map[int]bool
	// The most that were held at once, and how many went back.
	mostHeld, released int
	done               []int
	// How many went back as unstarted, and whether the last settle asked for a prefetch.
	unstarted  int
	isPrefetch bool
	// The answers to settle, by request id.
	recorded map[string]any
	// Is closed by the next change.
	changed chan struct{}
}

func newModelQueue(items int) *modelQueue {
	queue := &modelQueue{
		held: map[int]bool{}, cancelled: map[int]bool{}, recorded: map[string]any{}, changed: make(chan struct{}),
	}
	for i := range items {
		queue.waiting = append(queue.waiting, i)
	}
	return queue
}

func numberOf(item willow.ID) int {
	number, _ := strconv.Atoi(string(item))
	return number
}

func (q *modelQueue) notify() {
	close(q.changed)
	q.changed = make(chan struct{})
}

func (q *modelQueue) cancel(item int) {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	q.cancelled[item] = true
	q.notify()
}

// waitUntil waits for a condition, and gives up the mutex in the meantime.
func (q *modelQueue) waitUntil(ctx context.Context, wait willow.Millis, isTrue func() bool) {
	ctx, cancel := context.WithTimeout(ctx, wait.Duration())
	defer cancel()
	for !isTrue() && ctx.Err() == nil {
		changed := q.changed
		q.mutex.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		q.mutex.Lock()
	}
}

func (q *modelQueue) take(count uint32) (deliveries []willow.Delivery) {
	for ; count > 0 && len(q.waiting) > 0; count, q.waiting = count-1, q.waiting[1:] {
		q.held[q.waiting[0]] = true
		deliveries = append(deliveries, willow.Delivery{Item: willow.ID(strconv.Itoa(q.waiting[0])), ExpiresIn: willow.MillisOf(time.Hour)})
	}
	q.mostHeld = max(q.mostHeld, len(q.held))
	return deliveries
}

func (q *modelQueue) end(item int, action willow.SettleAction) {
	delete(q.held, item)
	if action == willow.SettleActionRelease {
		q.waiting, q.released = append(q.waiting, item), q.released+1
		slices.Sort(q.waiting)
	} else {
		q.done = append(q.done, item)
	}
	q.notify()
}

func (q *modelQueue) answer(request *http.Request) (*http.Response, error) {
	var body struct {
		willow.SettleRequest
		Wait willow.Millis `json:"wait_ms"`
	}
	if err := json.Unmarshal([]byte(fake.BodyOf(request)), &body); err != nil {
		return nil, err
	}
	q.mutex.Lock()
	defer q.mutex.Unlock()
	var reply any = map[string]any{"expires_in_ms": willow.MillisOf(time.Hour)}
	path := strings.Split(request.URL.Path, "/")
	switch last, item := path[len(path)-1], numberOf(willow.ID(path[len(path)-2])); last {
	case "dequeue":
		q.waitUntil(request.Context(), body.Wait, func() bool { return len(q.waiting) > 0 })
		if err := request.Context().Err(); err != nil {
			return nil, err
		}
		reply = willow.DequeueReply{Items: q.take(1)}
	case "settle":
		reply = q.settle(body.SettleRequest)
	case "extend":
		if q.cancelled[item] {
			return fake.Refuses(willow.ErrItemCancelled, 409, "")(request)
		}
	case "watch":
		var ended, cancelled []willow.ID
		q.waitUntil(request.Context(), body.Wait, func() bool {
			for _, watched := range body.Items {
				if item := numberOf(watched.Item); q.cancelled[item] || !q.held[item] {
					ended = append(ended, watched.Item)
					if q.held[item] {
						cancelled = append(cancelled, watched.Item)
					}
				}
			}
			return len(ended) > 0
		})
		reply = map[string]any{"ended": ended, "cancelled": cancelled}
	}
	text, _ := json.Marshal(reply)
	return fake.Responds(200, string(text))(request)
}

func (q *modelQueue) settle(request willow.SettleRequest) any {
	if request.RequestID == "" || q.recorded[request.RequestID] == nil {
		var reply willow.SettleReply
		for _, end := range request.Items {
			q.end(numberOf(end.Item), end.Action)
			if end.Unstarted {
				q.unstarted++
			}
		}
		if request.Next != nil {
			reply.Next, q.isPrefetch = q.take(request.Next.MaxItems), request.Next.Prefetch
		}
		q.recorded[request.RequestID] = reply
	}
	return q.recorded[request.RequestID]
}

func (q *modelQueue) servers() *fake.Servers {
	return fake.NewServers(map[string]fake.Handler{"a": fake.After(fake.RoundTrip, q.answer)})
}

// expectDone checks that each of so many items was done once, and that the worker holds none.
func (q *modelQueue) expectDone(t *testing.T, items int) {
	t.Helper()
	if len(q.done) != items || len(slices.Compact(slices.Sorted(slices.Values(q.done)))) != items || len(q.held) > 0 {
		t.Error(len(q.done), q.held)
	}
}

// callsOf returns the requests whose path ends like this.
func callsOf(f *fake.Servers, end string) []fake.Request {
	return slices.DeleteFunc(f.Requests("a"), func(request fake.Request) bool { return !strings.HasSuffix(request.Path, end) })
}

func takes(duration time.Duration) func(context.Context, *willow.Item) error {
	return func(ctx context.Context, _ *willow.Item) error { return clock.Sleep(ctx, duration) }
}

// drain runs a worker until the queue is empty, and returns how long this took.
func drain(t *testing.T, f *fake.Servers, work func(context.Context, *willow.Item) error, options ...willow.WorkerOption) time.Duration {
	t.Helper()
	began := time.Now()
	if err := f.Client(t, "a").Worker("q", work, options...).RunUntilEmpty(t.Context()); err != nil {
		t.Error(err)
	}
	return time.Since(began)
}

func TestSlotsShareACallAndHoldNoMoreThanTheyWorkOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := newModelQueue(640)
		servers := queue.servers()
		drain(t, servers, takes(5*time.Millisecond), willow.Concurrency(32))
		queue.expectDone(t, 640)
		if settles := len(callsOf(servers, "/settle")); settles > 640/4 || queue.mostHeld != 32 || len(callsOf(servers, "/watch")) > 0 {
			t.Error(settles, queue.mostHeld, callsOf(servers, "/watch"))
		}
	})
}

func TestSharedResultsHaveBounds(t *testing.T) {
	for size, items := range map[int]int{1: 600, 16 << 10: 80} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(items)
			servers := queue.servers()
			drain(t, servers, func(_ context.Context, item *willow.Item) error {
				item.Output = strings.Repeat("x", size)
				return nil
			}, willow.Concurrency(items))
			queue.expectDone(t, items)
			for _, request := range callsOf(servers, "/settle") {
				if len(request.Body) > policy.SettleMaxBytes || strings.Count(request.Body, `"action"`) > policy.SettleMaxItems {
					t.Error(len(request.Body))
				}
			}
		})
	}
}

func TestOneRefusedResultDoesNotFailTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := newModelQueue(64)
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.After(fake.RoundTrip, func(request *http.Request) (*http.Response, error) {
			if strings.Contains(fake.BodyOf(request), `"output":"wrong"`) {
				return fake.Refuses(willow.ErrInvalidField, 400, "")(request)
			}
			return queue.answer(request)
		})})
		drain(t, servers, func(_ context.Context, item *willow.Item) error {
			item.Output = []string{"good", "wrong"}[numberOf(item.Delivery.Item)%2]
			return nil
		}, willow.Concurrency(32))
		queue.expectDone(t, 64)
		outputs := 0
		for _, request := range callsOf(servers, "/settle") {
			if !strings.Contains(request.Body, "wrong") {
				outputs += strings.Count(request.Body, "good")
			}
		}
		if outputs != 32 {
			t.Error(outputs)
		}
	})
}

func TestResultsGoAloneIfAProxyRefusesTheirSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := newModelQueue(64)
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.After(fake.RoundTrip, func(request *http.Request) (*http.Response, error) {
			if strings.Count(fake.BodyOf(request), `"action"`) > 1 {
				return fake.Responds(413, "<html>")(request)
			}
			return queue.answer(request)
		})})
		drain(t, servers, takes(time.Millisecond), willow.Concurrency(32))
		queue.expectDone(t, 64)
		if settles := len(callsOf(servers, "/settle")); settles <= 64 {
			t.Error("no call was refused:", settles)
		}
	})
}

func TestLostAnswersOfSharedCallsLoseNoItem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue, seen := newModelQueue(200), new(sync.Map)
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.After(fake.RoundTrip, func(request *http.Request) (*http.Response, error) {
			response, err := queue.answer(request)
			if _, isRetry := seen.LoadOrStore(fake.BodyOf(request), true); !isRetry && strings.HasSuffix(request.URL.Path, "/settle") {
				return fake.HangsUp(request)
			}
			return response, err
		})})
		drain(t, servers, takes(time.Millisecond), willow.Concurrency(8), willow.Prefetch(8))
		queue.expectDone(t, 200)
	})
}

func TestWithPrefetchASlotDoesNotWaitAndKeepsTheOrder(t *testing.T) {
	for prefetch, each := range map[int]time.Duration{0: 2*time.Millisecond + fake.RoundTrip, 4: 2 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(100)
			took := drain(t, queue.servers(), takes(2*time.Millisecond), willow.Prefetch(prefetch))
			queue.expectDone(t, 100)
			if took > 100*each+5*fake.RoundTrip || queue.mostHeld != 1+prefetch || queue.isPrefetch != (prefetch > 0) || queue.released > 0 || !slices.IsSorted(queue.done) {
				t.Error(prefetch, took, queue.mostHeld, queue.released, queue.done)
			}
		})
	}
}

func TestAWorkerPrefetchesOnlyWhatItCanStartSoon(t *testing.T) {
	for work, held := range map[time.Duration]int{time.Second: 2, 10 * time.Millisecond: 12} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(50)
			drain(t, queue.servers(), takes(work), willow.Concurrency(2), willow.Prefetch(1000))
			queue.expectDone(t, 50)
			if queue.mostHeld != held || queue.released > 0 {
				t.Error(work, queue.mostHeld, queue.released)
			}
		})
	}
}

func TestItemsThatWaitForABusyWorkerGoToAnIdleOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := newModelQueue(10)
		client := queue.servers().Client(t, "a")
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		began, begun := time.Now(), map[willow.ID]string{}
		errs := fake.AtOnce(2, func(i int) error {
			time.Sleep(time.Duration(i) * 20 * time.Millisecond)
			return client.Worker("q", func(ctx context.Context, item *willow.Item) error {
				queue.mutex.Lock()
				begun[item.Delivery.Item] = fmt.Sprint(i, time.Since(began) > policy.PrefetchHold+20*fake.RoundTrip)
				queue.mutex.Unlock()
				if item.Delivery.Item == "1" {
					return clock.Sleep(ctx, 10*time.Second)
				}
				return nil
			}, willow.Prefetch(20)).Run(ctx)
		})
		queue.expectDone(t, 10)
		if errs[0] != nil || errs[1] != nil || queue.released != 8 || queue.unstarted != 8 || begun["1"] != "0 false" || begun["9"] != "1 false" {
			t.Error(errs, queue.released, begun)
		}
	})
}

func TestAWorkerSendsPlainRequestsToAnOlderServer(t *testing.T) {
	for code, status := range map[willow.Code]int{willow.ErrInvalidField: 400, willow.ErrChangePending: 409} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(5)
			servers := fake.NewServers(map[string]fake.Handler{"a": fake.After(fake.RoundTrip, func(request *http.Request) (*http.Response, error) {
				if body := fake.BodyOf(request); strings.Contains(body, `"prefetch"`) || strings.Contains(body, `"unstarted"`) {
					return fake.Refuses(code, status, "")(request)
				}
				return queue.answer(request)
			})})
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			err := servers.Client(t, "a").Worker("q", func(_ context.Context, item *willow.Item) error {
				if item.Output = "kept"; item.Delivery.Item == "1" {
					stop()
				}
				return nil
			}, willow.Prefetch(10)).Run(ctx)
			if queue.expectDone(t, 2); err != nil || queue.released != 3 {
				t.Error(code, err, queue.released)
			}
			settles := callsOf(servers, "/settle")
			if plain := settles[1].Body; plain != strings.Replace(settles[0].Body, `,"prefetch":true`, "", 1) || !strings.Contains(plain, "kept") {
				t.Error(code, settles[0].Body, plain)
			}
		})
	}
}

func TestAWorkerPrefetchesAgainWhenItemsEndQuicklyAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue, held := newModelQueue(100), map[int]int{}
		drain(t, queue.servers(), func(ctx context.Context, item *willow.Item) error {
			number := numberOf(item.Delivery.Item)
			if time.Sleep(5 * time.Millisecond); number == 10 {
				time.Sleep(time.Second)
			}
			queue.mutex.Lock()
			defer queue.mutex.Unlock()
			held[number] = len(queue.held)
			return nil
		}, willow.Prefetch(3))
		queue.expectDone(t, 100)
		if held[9] != 4 || held[10] != 1 || held[12] != 1 || held[90] != 4 || !slices.IsSorted(queue.done) {
			t.Error(held, queue.done)
		}
	})
}

func TestAStoppedWorkerReturnsWhatItHasPrefetched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := newModelQueue(1000)
		ctx, stop := context.WithTimeout(t.Context(), 50500*time.Microsecond)
		defer stop()
		err := queue.servers().Client(t, "a").Worker("q", takes(3*time.Millisecond), willow.Concurrency(4), willow.Prefetch(8)).Run(ctx)
		if err != nil || len(queue.held) > 0 || queue.released == 0 || len(queue.done)+len(queue.waiting) != 1000 {
			t.Error(err, queue.held, queue.released, len(queue.done))
		}
	})
}
