package willow

import (
	"context"
	"errors"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestCancelledWorkStopsAtOnce(t *testing.T) {
	for _, when := range []time.Duration{5 * time.Millisecond, 45 * time.Millisecond, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(4)
			servers, began := queue.servers(), time.Now()
			time.AfterFunc(when, func() { queue.cancel(3) })
			servers.empty(t, func(ctx context.Context, item *Item) error {
				if item.Delivery.Item == "0" {
					// So the last item begins when the others are watched already.
					return sleep(ctx, 35*time.Millisecond)
				}
				err := sleep(ctx, 2*time.Minute)
				late := time.Since(began) - when
				if isCancelled := item.Delivery.Item == "3"; errors.Is(err, ErrItemCancelled) != isCancelled ||
					isCancelled && late > 100*time.Millisecond {
					t.Error(item.Delivery.Item, err, late)
				}
				return err
			}, Concurrency(3))
			if watches, beats := len(servers.calls("/watch")), len(servers.calls("/extend")); watches > 12 || beats != 0 {
				t.Error(watches, beats)
			}
		})
	}
}

func TestCancelledWorkIsSettledOnceWhenItHasEnded(t *testing.T) {
	for _, endsItsGoroutine := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(1)
			servers := queue.servers()
			told := func() int {
				return len(servers.calls("/extend")) + len(servers.calls("/settle")) + len(servers.calls("/release"))
			}
			ctx, stop := context.WithCancel(t.Context())
			_ = servers.client(t, "a").Worker("q", func(ctx context.Context, item *Item) error {
				defer stop()
				queue.cancel(0)
				<-ctx.Done()
				item.Report("cleaning up")
				// This is longer than the lease.
				time.Sleep(2 * time.Hour)
				if told() != 0 {
					t.Error(servers.requests("a"))
				}
				if endsItsGoroutine {
					runtime.Goexit()
				}
				return nil
			}).Run(ctx)
			if told() != 1 || len(queue.held) > 0 {
				t.Error(servers.requests("a"))
			}
		})
	}
}

func TestWatchesBeginAtMostEvery50Milliseconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newModelQueue(400).servers()
		took := servers.empty(t, func(ctx context.Context, item *Item) error {
			return sleep(ctx, time.Duration(40+numberOf(item.Delivery.Item)%37)*time.Millisecond)
		}, Concurrency(20))
		if watches := len(servers.calls("/watch")); watches < 10 || watches > int(took/watchPause)+1 {
			t.Error(watches, took)
		}
	})
}

func TestMoreItemsThanFitIntoACallAreWatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const items = maxWatched + 10
		queue := newModelQueue(items)
		servers := queue.servers()
		time.AfterFunc(200*time.Millisecond, func() {
			for item := range items {
				queue.cancel(item)
			}
		})
		if took := servers.empty(t, takes(time.Minute), Concurrency(items)); took > 400*time.Millisecond {
			t.Error(took)
		}
		for _, request := range servers.calls("/watch") {
			if count := strings.Count(request.body, `"item"`); count > maxWatched {
				t.Error(count)
			}
		}
	})
}

func TestAWatchIsOnlyAHint(t *testing.T) {
	for name, test := range map[string]struct {
		answer  answer
		watches int
	}{
		"an older server": {refuses(ErrRouteNotFound, 404, ""), 2},
		"a proxy":         {answers(403, "<html>"), 2},
		"trouble":         {hangsUp, 21},
		"a quota":         {refuses(ErrQuotaReached, 429, ""), 21},
		"no answer":       {hangs, 3},
		"a wrong hint":    {answers(200, `{"ended": ["0"]}`), 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(1)
			servers := newFakes(map[string]answer{"a": func(request *http.Request) (*http.Response, error) {
				if strings.HasSuffix(request.URL.Path, "/watch") {
					return test.answer(request)
				}
				return queue.answer(request)
			}})
			took := servers.empty(t, takes(90*time.Second))
			if watches := len(servers.calls("/watch")); took != 90*time.Second || watches != test.watches {
				t.Error(name, took, watches)
			}
		})
	}
}

func TestWorkHearsThatItWasCancelledIfAReportIsQuickerThanTheHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := newModelQueue(1)
		newFakes(map[string]answer{"a": func(request *http.Request) (*http.Response, error) {
			switch {
			case strings.Contains(bodyOf(request), `"progress"`):
				// The report ends the delivery, so the watch does not hear why.
				queue.mutex.Lock()
				queue.end(0, SettleActionAck)
				queue.mutex.Unlock()
				return after(5*roundTrip, answers(200, `{"results": [{"item": "0", "status": "cancelled"}]}`))(request)
			case strings.HasSuffix(request.URL.Path, "/extend"):
				return refuses(ErrStaleLease, 409, "")(request)
			}
			return queue.answer(request)
		}}).empty(t, func(ctx context.Context, item *Item) error {
			time.Sleep(time.Second)
			item.Report("40%")
			if err := sleep(ctx, time.Second); !errors.Is(err, ErrItemCancelled) {
				t.Error(err)
			}
			return nil
		})
	})
}
