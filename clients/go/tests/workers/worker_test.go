package workers_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
)

// fakeQueue gives out items with the numbers 1, 2, … and keeps what became of them.
type fakeQueue struct {
	mutex    sync.Mutex
	items    int
	given    int
	dequeues int // Those that got an item.
	settled  []string
	// The output of the last settlement.
	lastOutput any
	// What it answers instead of settling.
	trouble fake.Handler
}

func (q *fakeQueue) answer(request *http.Request) (*http.Response, error) {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	body, err := request.GetBody()
	if err != nil {
		return nil, err
	}
	switch path := request.URL.Path; {
	case strings.HasSuffix(path, "/dequeue"):
		if q.given == q.items {
			q.mutex.Unlock()
			defer q.mutex.Lock()
			return fake.Hangs(request)
		}
		q.dequeues++
		return fake.Responds(200, `{"items": [`+q.next()+`]}`)(request)
	case strings.HasSuffix(path, "/settle"):
		if q.trouble != nil {
			return q.trouble(request)
		}
		var settle willow.SettleRequest
		if err := json.NewDecoder(body).Decode(&settle); err != nil {
			return nil, err
		}
		var results, next []string
		for _, item := range settle.Items {
			q.settled = append(q.settled, fmt.Sprint(item.Item, " ", item.Action, " ", item.Reason))
			q.lastOutput = item.Output
			results = append(results, `{"item": "`+string(item.Item)+`", "status": "done"}`)
		}
		for settle.Next != nil && len(next) < int(settle.Next.MaxItems) && q.given < q.items {
			next = append(next, q.next())
		}
		return fake.Responds(200, `{"results": [`+strings.Join(results, ",")+`], "next": [`+strings.Join(next, ",")+`]}`)(request)
	default:
		return fake.Responds(200, `{"expires_in_ms": 30000, "undone": true}`)(request)
	}
}

func (q *fakeQueue) next() string {
	q.given++
	return fmt.Sprintf(`{"item": "%d", "lease_token": "%d-00000000", "expires_in_ms": 30000, "key_values": {"n": %[1]d}}`, q.given, q.given)
}

func (q *fakeQueue) results() []string {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	return slices.Sorted(slices.Values(q.settled))
}

// run runs a worker on these items until it has nothing to do, or until stop is called.
func (q *fakeQueue) run(t *testing.T, work func(ctx context.Context, item *willow.Item) error, options ...willow.WorkerOption) error {
	t.Helper()
	client := fake.NewServers(map[string]fake.Handler{"a": q.answer}).Client(t, "a")
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return client.Worker("q", work, options...).Run(ctx)
}

func TestAWorkerSettlesAndTakesTheNextInOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 6}
		err := queue.run(t, func(_ context.Context, item *willow.Item) error {
			switch item.KeyValues["n"] {
			case int64(2):
				return errors.New("no disk")
			case int64(3):
				return fmt.Errorf("not now: %w", willow.ErrRelease)
			case int64(4):
				return willow.RetryIn(time.Second, errors.New("busy"))
			case int64(5):
				return willow.AgainIn(time.Hour)
			case int64(6):
				panic("a fault")
			}
			return nil
		})
		want := []string{"1 ack ", "2 nack no disk", "3 release ", "4 nack busy", "5 ack ", "6 nack panic: a fault"}
		if got := queue.results(); err != nil || !slices.Equal(got, want) || queue.dequeues != 1 {
			t.Errorf("%v %q %d", err, got, queue.dequeues)
		}
	})
}

func TestAStoppedWorkerTakesNothingNewAndLetsWorkEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 100}
		began := time.Now()
		err := queue.run(t, func(ctx context.Context, _ *willow.Item) error {
			return clock.Sleep(ctx, 50*time.Second)
		}, willow.Concurrency(4), willow.Grace(time.Minute))
		if got := queue.results(); err != nil || len(got) != 8 || time.Since(began) != 100*time.Second {
			t.Error(err, got, time.Since(began))
		}
	})
}

func TestWorkThatOutlastsTheGraceIsInterruptedAndGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 1}
		began := time.Now()
		err := queue.run(t, func(ctx context.Context, _ *willow.Item) error {
			<-ctx.Done()
			if !errors.Is(context.Cause(ctx), willow.ErrStopping) {
				t.Error(context.Cause(ctx))
			}
			return ctx.Err()
		}, willow.Grace(10*time.Second))
		if got := queue.results(); err != nil || !slices.Equal(got, []string{"1 release "}) || time.Since(began) != 70*time.Second {
			t.Error(err, got, time.Since(began))
		}
	})
}

func TestWorkThatIgnoresItsContextIsReleasedAfterTheGrace(t *testing.T) {
	for _, isBatch := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			queue, hangs, signal := &fakeQueue{items: 1}, make(chan struct{}), make(chan struct{})
			client := fake.NewServers(map[string]fake.Handler{"a": queue.answer}).Client(t, "a")
			worker := client.Worker("q", func(context.Context, *willow.Item) error { <-hangs; return nil }, willow.Grace(10*time.Second))
			if isBatch {
				work := func(context.Context, []*willow.Item) error { <-hangs; return nil }
				worker = client.WorkBatches("q", work, willow.Batch{}, willow.Grace(time.Hour), willow.EndGraceOn(signal))
			}
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			time.AfterFunc(70*time.Second, func() { close(signal) })
			began := time.Now()
			err := worker.Run(ctx)
			close(hangs)
			synctest.Wait()
			if got := queue.results(); err != nil || !slices.Equal(got, []string{"1 release "}) || time.Since(began) != 72*time.Second {
				t.Error(err, got, time.Since(began))
			}
		})
	}
}

func TestAWorkerRetriesTheSameCallUntilAServerAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.HangsUp})
		ctx, stop := context.WithTimeout(context.Background(), time.Minute)
		defer stop()
		client := servers.Client(t, "a")
		if err := client.Worker("q", func(context.Context, *willow.Item) error { return nil }).Run(ctx); err != nil {
			t.Error(err)
		}
		_ = client.Close()
		requests := servers.Requests("a")
		var first willow.DequeueRequest
		if err := json.Unmarshal([]byte(requests[0].Body), &first); err != nil || first.RequestID == "" {
			t.Fatal(err, requests[0])
		}
		for _, request := range requests {
			// The last ones give back what it may have got.
			if !strings.Contains(request.Body, first.RequestID) {
				t.Error("an item that a lost answer has brought waits for the end of its lease:", request)
			}
		}
		if last := requests[len(requests)-1].Path; last != "/v1/requests/cancel" || len(requests) < 20 {
			t.Error(last, len(requests))
		}
	})
}

func TestAResultIsNotLostWhileTheServerIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 1, trouble: fake.IsGone}
		time.AfterFunc(40*time.Second, func() {
			queue.mutex.Lock()
			defer queue.mutex.Unlock()
			queue.trouble = nil
		})
		err := queue.run(t, func(context.Context, *willow.Item) error { return nil })
		if got := queue.results(); err != nil || !slices.Equal(got, []string{"1 ack "}) {
			t.Error(err, got)
		}
	})
}

func TestAWorkerThatIsRefusedEndsItsWorkAndSaysWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 1}
		server := func(request *http.Request) (*http.Response, error) {
			queue.mutex.Lock()
			isEmpty := queue.given == 1 && strings.HasSuffix(request.URL.Path, "/dequeue")
			queue.mutex.Unlock()
			if isEmpty {
				// Until then, the work on the only item has started.
				time.Sleep(time.Millisecond)
				return fake.Refuses(willow.ErrQueueNotFound, 404, "")(request)
			}
			return queue.answer(request)
		}
		client := fake.NewServers(map[string]fake.Handler{"a": server}).Client(t, "a")
		worker := client.Worker("q", func(ctx context.Context, _ *willow.Item) error {
			return clock.Sleep(ctx, time.Second)
		}, willow.Concurrency(3))
		err := worker.Run(context.Background())
		if got := queue.results(); !errors.Is(err, willow.ErrQueueNotFound) || !slices.Equal(got, []string{"1 ack "}) {
			t.Error(err, got)
		}
	})
}

func TestReasonsFitTheServer(t *testing.T) {
	for _, text := range []string{"short", strings.Repeat("é", 1000), "a" + strings.Repeat("é", 1000), "\xff" + strings.Repeat("x", 255)} {
		if short := calls.Truncate(text); len(short) > calls.MaxText || len(short) < min(len(text), calls.MaxText-4) || strings.Contains(short, "\xff") {
			t.Errorf("%q", short)
		}
	}
}

// nilError is an error whose methods need a value, as many do.
type nilError struct{ text string }

func (e *nilError) Error() string { return e.text }

func TestAnErrorThatPanicsFailsOnlyItsItem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 2}
		err := queue.run(t, func(_ context.Context, item *willow.Item) error {
			var err *nilError
			if item.KeyValues["n"] == int64(1) {
				return err
			}
			return nil
		})
		if got := queue.results(); err != nil || len(got) != 2 || !strings.HasPrefix(got[0], "1 nack panic: ") || got[1] != "2 ack " {
			t.Errorf("%v %q", err, got)
		}
	})
}

func TestWorkThatEndsItsGoroutineFailsAndTheWorkerGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 2}
		err := queue.run(t, func(_ context.Context, item *willow.Item) error {
			if item.Delivery.Item == "1" {
				runtime.Goexit()
			}
			return nil
		})
		want := []string{"1 nack the function has called runtime.Goexit", "2 ack "}
		if got := queue.results(); err != nil || !slices.Equal(got, want) {
			t.Errorf("%v %q", err, got)
		}
	})
}
