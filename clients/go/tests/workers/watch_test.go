package workers_test

import (
	"context"
	"errors"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
	"github.com/willow-project/willow/clients/go/internal/workers"
)

func TestCancelledWorkStopsAtOnce(t *testing.T) {
	for _, when := range []time.Duration{5 * time.Millisecond, 45 * time.Millisecond, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(4)
			servers, began := queue.servers(), time.Now()
			time.AfterFunc(when, func() { queue.cancel(3) })
			drain(t, servers, func(ctx context.Context, item *willow.Item) error {
				if item.Delivery.Item == "0" {
					// So the last item begins when the others are watched already.
					return clock.Sleep(ctx, 35*time.Millisecond)
				}
				err := clock.Sleep(ctx, 2*time.Minute)
				late := time.Since(began) - when
				if isCancelled := item.Delivery.Item == "3"; errors.Is(err, willow.ErrItemCancelled) != isCancelled ||
					isCancelled && late > 100*time.Millisecond {
					t.Error(item.Delivery.Item, err, late)
				}
				return err
			}, willow.Concurrency(3))
			if watches, beats := len(callsOf(servers, "/watch")), len(callsOf(servers, "/extend")); watches > 12 || beats != 0 {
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
				return len(callsOf(servers, "/extend")) + len(callsOf(servers, "/settle")) + len(callsOf(servers, "/release"))
			}
			ctx, stop := context.WithCancel(t.Context())
			_ = servers.Client(t, "a").Worker("q", func(ctx context.Context, item *willow.Item) error {
				defer stop()
				queue.cancel(0)
				<-ctx.Done()
				item.Report("cleaning up")
				// This is longer than the lease.
				time.Sleep(2 * time.Hour)
				if told() != 0 {
					t.Error(servers.Requests("a"))
				}
				if endsItsGoroutine {
					runtime.Goexit()
				}
				return nil
			}).Run(ctx)
			if told() != 1 || len(queue.held) > 0 {
				t.Error(servers.Requests("a"))
			}
		})
	}
}

func TestWatchesBeginAtMostEvery50Milliseconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newModelQueue(400).servers()
		took := drain(t, servers, func(ctx context.Context, item *willow.Item) error {
			return clock.Sleep(ctx, time.Duration(40+numberOf(item.Delivery.Item)%37)*time.Millisecond)
		}, willow.Concurrency(20))
		if watches := len(callsOf(servers, "/watch")); watches < 10 || watches > int(took/workers.WatchInterval)+1 {
			t.Error(watches, took)
		}
	})
}

func TestMoreItemsThanFitIntoACallAreWatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const items = workers.MaxWatched + 10
		queue := newModelQueue(items)
		servers := queue.servers()
		time.AfterFunc(200*time.Millisecond, func() {
			for item := range items {
				queue.cancel(item)
			}
		})
		if took := drain(t, servers, takes(time.Minute), willow.Concurrency(items)); took > 400*time.Millisecond {
			t.Error(took)
		}
		for _, request := range callsOf(servers, "/watch") {
			if count := strings.Count(request.Body, `"item"`); count > workers.MaxWatched {
				t.Error(count)
			}
		}
	})
}

func TestAWatchIsOnlyAHint(t *testing.T) {
	for name, test := range map[string]struct {
		answer  fake.Handler
		watches int
	}{
		"an older server": {fake.Refuses(willow.ErrRouteNotFound, 404, ""), 2},
		"a proxy":         {fake.Responds(403, "<html>"), 2},
		"trouble":         {fake.HangsUp, 21},
		"a quota":         {fake.Refuses(willow.ErrQuotaReached, 429, ""), 21},
		"no answer":       {fake.Hangs, 3},
		"a wrong hint":    {fake.Responds(200, `{"ended": ["0"]}`), 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			queue := newModelQueue(1)
			servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
				if strings.HasSuffix(request.URL.Path, "/watch") {
					return test.answer(request)
				}
				return queue.answer(request)
			}})
			took := drain(t, servers, takes(90*time.Second))
			if watches := len(callsOf(servers, "/watch")); took != 90*time.Second || watches != test.watches {
				t.Error(name, took, watches)
			}
		})
	}
}

func TestWorkHearsThatItWasCancelledIfAReportIsQuickerThanTheHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := newModelQueue(1)
		servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			switch {
			case strings.Contains(fake.BodyOf(request), `"progress"`):
				// The report ends the delivery, so the watch does not hear why.
				queue.mutex.Lock()
				queue.end(0, willow.SettleActionAck)
				queue.mutex.Unlock()
				return fake.After(5*fake.RoundTrip, fake.Responds(200, `{"results": [{"item": "0", "status": "cancelled"}]}`))(request)
			case strings.HasSuffix(request.URL.Path, "/extend"):
				return fake.Refuses(willow.ErrStaleLease, 409, "")(request)
			}
			return queue.answer(request)
		}})
		drain(t, servers, func(ctx context.Context, item *willow.Item) error {
			time.Sleep(time.Second)
			item.Report("40%")
			if err := clock.Sleep(ctx, time.Second); !errors.Is(err, willow.ErrItemCancelled) {
				t.Error(err)
			}
			return nil
		})
	})
}
