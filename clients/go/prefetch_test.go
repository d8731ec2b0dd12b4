package willow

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

func numberOf(item ID) int {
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
func (q *modelQueue) waitUntil(ctx context.Context, wait Millis, isTrue func() bool) {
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

func (q *modelQueue) take(count uint32) (deliveries []Delivery) {
	for ; count > 0 && len(q.waiting) > 0; count, q.waiting = count-1, q.waiting[1:] {
		q.held[q.waiting[0]] = true
		deliveries = append(deliveries, Delivery{Item: ID(strconv.Itoa(q.waiting[0])), ExpiresIn: MillisOf(time.Hour)})
	}
	q.mostHeld = max(q.mostHeld, len(q.held))
	return deliveries
}

func (q *modelQueue) end(item int, action SettleAction) {
	delete(q.held, item)
	if action == SettleActionRelease {
		q.waiting, q.released = append(q.waiting, item), q.released+1
		slices.Sort(q.waiting)
	} else {
		q.done = append(q.done, item)
	}
	q.notify()
}

func (q *modelQueue) answer(request *http.Request) (*http.Response, error) {
	var body struct {
		SettleRequest
		Wait Millis `json:"wait_ms"`
	}
	if err := json.Unmarshal([]byte(bodyOf(request)), &body); err != nil {
		return nil, err
	}
	q.mutex.Lock()
	defer q.mutex.Unlock()
	var reply any = map[string]any{"expires_in_ms": MillisOf(time.Hour)}
	path := strings.Split(request.URL.Path, "/")
	switch last, item := path[len(path)-1], numberOf(ID(path[len(path)-2])); last {
	case "dequeue":
		q.waitUntil(request.Context(), body.Wait, func() bool { return len(q.waiting) > 0 })
		if err := request.Context().Err(); err != nil {
			return nil, err
		}
		reply = DequeueReply{Items: q.take(1)}
	case "settle":
		reply = q.settle(body.SettleRequest)
	case "extend":
		if q.cancelled[item] {
			return refuses(ErrItemCancelled, 409, "")(request)
		}
	case "watch":
		var ended, cancelled []ID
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
	return answers(200, string(text))(request)
}

func (q *modelQueue) settle(request SettleRequest) any {
	if request.RequestID == "" || q.recorded[request.RequestID] == nil {
		var reply SettleReply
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

func (q *modelQueue) servers() *fakes {
	return newFakes(map[string]answer{"a": after(roundTrip, q.answer)})
}

// expectDone checks that each of so many items was done once, and that the worker holds none.
func (q *modelQueue) expectDone(t *testing.T, items int) {
	t.Helper()
	if len(q.done) != items || len(slices.Compact(slices.Sorted(slices.Values(q.done)))) != items || len(q.held) > 0 {
		t.Error(len(q.done), q.held)
	}
}

// calls returns the requests whose path ends like this.
func (f *fakes) calls(end string) []seenRequest {
	return slices.DeleteFunc(f.requests("a"), func(request seenRequest) bool { return !strings.HasSuffix(request.path, end) })
}

func takes(duration time.Duration) func(context.Context, *Item) error {
	return func(ctx context.Context, _ *Item) error { return sleep(ctx, duration) }
}

// empty runs a worker until the queue is empty, and returns how long this took.
func (f *fakes) empty(t *testing.T, work func(context.Context, *Item) error, options ...WorkerOption) time.Duration {
	t.Helper()
	began := time.Now()
	if err := f.client(t, "a").Worker("q", work, options...).RunUntilEmpty(t.Context()); err != nil {
		t.Error(err)
	}
	return time.Since(began)
}

func TestSlotsShareACallAndHoldNoMoreThanTheyWorkOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := newModelQueue(640)
		servers := queue.servers()
		servers.empty(t, takes(5*time.Millisecond), Concurrency(32))
		queue.expectDone(t, 640)
		if settles := len(servers.calls("/settle")); settles > 640/4 || queue.mostHeld != 32 || len(servers.calls("/watch")) > 0 {
			t.Error(settles, queue.mostHeld, servers.calls("/watch"))
		}
	})
}

func TestSharedResultsHaveBounds(t *testing.T) {
	for size, items := range map[int]int{1: 600, 16 << 10: 80} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(items)
			servers := queue.servers()
			servers.empty(t, func(_ context.Context, item *Item) error {
				item.Output = strings.Repeat("x", size)
				return nil
			}, Concurrency(items))
			queue.expectDone(t, items)
			for _, request := range servers.calls("/settle") {
				if len(request.body) > settleMaxBytes || strings.Count(request.body, `"action"`) > settleMaxItems {
					t.Error(len(request.body))
				}
			}
		})
	}
}

func TestOneRefusedResultDoesNotFailTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := newModelQueue(64)
		servers := newFakes(map[string]answer{"a": after(roundTrip, func(request *http.Request) (*http.Response, error) {
			if strings.Contains(bodyOf(request), `"output":"wrong"`) {
				return refuses(ErrInvalidField, 400, "")(request)
			}
			return queue.answer(request)
		})})
		servers.empty(t, func(_ context.Context, item *Item) error {
			item.Output = []string{"good", "wrong"}[numberOf(item.Delivery.Item)%2]
			return nil
		}, Concurrency(32))
		queue.expectDone(t, 64)
		outputs := 0
		for _, request := range servers.calls("/settle") {
			if !strings.Contains(request.body, "wrong") {
				outputs += strings.Count(request.body, "good")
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
		servers := newFakes(map[string]answer{"a": after(roundTrip, func(request *http.Request) (*http.Response, error) {
			if strings.Count(bodyOf(request), `"action"`) > 1 {
				return answers(413, "<html>")(request)
			}
			return queue.answer(request)
		})})
		servers.empty(t, takes(time.Millisecond), Concurrency(32))
		queue.expectDone(t, 64)
		if settles := len(servers.calls("/settle")); settles <= 64 {
			t.Error("no call was refused:", settles)
		}
	})
}

func TestLostAnswersOfSharedCallsLoseNoItem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue, seen := newModelQueue(200), new(sync.Map)
		servers := newFakes(map[string]answer{"a": after(roundTrip, func(request *http.Request) (*http.Response, error) {
			response, err := queue.answer(request)
			if _, isRetry := seen.LoadOrStore(bodyOf(request), true); !isRetry && strings.HasSuffix(request.URL.Path, "/settle") {
				return hangsUp(request)
			}
			return response, err
		})})
		servers.empty(t, takes(time.Millisecond), Concurrency(8), Prefetch(8))
		queue.expectDone(t, 200)
	})
}

func TestWithPrefetchASlotDoesNotWaitAndKeepsTheOrder(t *testing.T) {
	for prefetch, each := range map[int]time.Duration{0: 2*time.Millisecond + roundTrip, 4: 2 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(100)
			took := queue.servers().empty(t, takes(2*time.Millisecond), Prefetch(prefetch))
			queue.expectDone(t, 100)
			if took > 100*each+5*roundTrip || queue.mostHeld != 1+prefetch || queue.isPrefetch != (prefetch > 0) || queue.released > 0 || !slices.IsSorted(queue.done) {
				t.Error(prefetch, took, queue.mostHeld, queue.released, queue.done)
			}
		})
	}
}

func TestAWorkerPrefetchesOnlyWhatItCanStartSoon(t *testing.T) {
	for work, held := range map[time.Duration]int{time.Second: 2, 10 * time.Millisecond: 12} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(50)
			queue.servers().empty(t, takes(work), Concurrency(2), Prefetch(1000))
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
		client := queue.servers().client(t, "a")
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		began, begun := time.Now(), map[ID]string{}
		errs := atOnce(2, func(i int) error {
			time.Sleep(time.Duration(i) * 20 * time.Millisecond)
			return client.Worker("q", func(ctx context.Context, item *Item) error {
				queue.mutex.Lock()
				begun[item.Delivery.Item] = fmt.Sprint(i, time.Since(began) > prefetchHold+20*roundTrip)
				queue.mutex.Unlock()
				if item.Delivery.Item == "1" {
					return sleep(ctx, 10*time.Second)
				}
				return nil
			}, Prefetch(20)).Run(ctx)
		})
		queue.expectDone(t, 10)
		if errs[0] != nil || errs[1] != nil || queue.released != 8 || queue.unstarted != 8 || begun["1"] != "0 false" || begun["9"] != "1 false" {
			t.Error(errs, queue.released, begun)
		}
	})
}

func TestAWorkerSendsPlainRequestsToAnOlderServer(t *testing.T) {
	for code, status := range map[Code]int{ErrInvalidField: 400, ErrChangePending: 409} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(5)
			servers := newFakes(map[string]answer{"a": after(roundTrip, func(request *http.Request) (*http.Response, error) {
				if body := bodyOf(request); strings.Contains(body, `"prefetch"`) || strings.Contains(body, `"unstarted"`) {
					return refuses(code, status, "")(request)
				}
				return queue.answer(request)
			})})
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			err := servers.client(t, "a").Worker("q", func(_ context.Context, item *Item) error {
				if item.Output = "kept"; item.Delivery.Item == "1" {
					stop()
				}
				return nil
			}, Prefetch(10)).Run(ctx)
			if queue.expectDone(t, 2); err != nil || queue.released != 3 {
				t.Error(code, err, queue.released)
			}
			settles := servers.calls("/settle")
			if plain := settles[1].body; plain != strings.Replace(settles[0].body, `,"prefetch":true`, "", 1) || !strings.Contains(plain, "kept") {
				t.Error(code, settles[0].body, plain)
			}
		})
	}
}

func TestAWorkerPrefetchesAgainWhenItemsEndQuicklyAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue, held := newModelQueue(100), map[int]int{}
		queue.servers().empty(t, func(ctx context.Context, item *Item) error {
			number := numberOf(item.Delivery.Item)
			if time.Sleep(5 * time.Millisecond); number == 10 {
				time.Sleep(time.Second)
			}
			queue.mutex.Lock()
			defer queue.mutex.Unlock()
			held[number] = len(queue.held)
			return nil
		}, Prefetch(3))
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
		err := queue.servers().client(t, "a").Worker("q", takes(3*time.Millisecond), Concurrency(4), Prefetch(8)).Run(ctx)
		if err != nil || len(queue.held) > 0 || queue.released == 0 || len(queue.done)+len(queue.waiting) != 1000 {
			t.Error(err, queue.held, queue.released, len(queue.done))
		}
	})
}
