package willow_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/leases"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

// takeLeases takes locks and holds, one after the other within the time between two heartbeats.
func takeLeases(t *testing.T, client *willow.Client, count int) (held []*leases.Lease) {
	for i := range count / 2 {
		lock, err := client.Lock(t.Context(), willow.KV{"n": i})
		if err != nil {
			t.Fatal(err)
		}
		hold, err := client.Hold(t.Context(), willow.KV{"n": i})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(willow.LeaseOf(lock).Stop)
		t.Cleanup(willow.LeaseOf(hold).Stop)
		held = append(held, willow.LeaseOf(lock), willow.LeaseOf(hold))
		time.Sleep(testLease / 3 / time.Duration(count/2))
	}
	return held
}

func expectValid(t *testing.T, held []*leases.Lease) {
	t.Helper()
	for _, lease := range held {
		if lease.ValidUntil().IsZero() {
			t.Fatal(lease.Cause())
		}
	}
}

func TestHeartbeatsOfAllLeasesAreOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.GrantsAll()})
		held := takeLeases(t, servers.BatchingClient(t, "a"), 200)
		time.Sleep(testLease)
		before := len(servers.Requests("a"))
		time.Sleep(testLease)
		requests := servers.Requests("a")[before:]
		if len(requests) != 3 {
			t.Fatal(len(requests))
		}
		for _, request := range requests {
			if calls := fake.InnerCalls(request.Body); len(calls) != 200 {
				t.Error(len(calls))
			}
		}
		expectValid(t, held)
	})
}

func TestALongLeaseIsNotRenewedWithEachShortOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := willow.NewScheduler()
		renew, beats := renews(func(int32) error { return nil })
		defer leases.Start(clock.Now(), testLease, leases.Renewal{Renew: renew, Calls: 1, Scheduler: all}).Stop()
		short := func(context.Context) (time.Duration, error) { return 900 * time.Millisecond, nil }
		defer leases.Start(clock.Now(), 900*time.Millisecond, leases.Renewal{Renew: short, Calls: 1, Scheduler: all}).Stop()
		time.Sleep(time.Minute)
		// After half of its interval, and the rest of that of the short one.
		if beats.Load() != 11 {
			t.Error(beats.Load())
		}
	})
}

func TestARefusedHeartbeatLosesOnlyItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.GrantsAll()})
		held := takeLeases(t, servers.BatchingClient(t, "a"), 2)
		servers.Set("a", fake.ForBatches(fake.Unbatches(func(request *http.Request) (*http.Response, error) {
			if strings.Contains(request.URL.Path, "/holds/") {
				return fake.Refuses(willow.ErrHoldNotFound, 404, "")(request)
			}
			return fake.Responds(200, fake.Acquired)(request)
		})))
		time.Sleep(2 * testLease)
		expectValid(t, held[:1])
		if cause := held[1].Cause(); !errors.Is(cause, willow.ErrHoldNotFound) {
			t.Error(cause)
		}
	})
}

func TestLeasesSurviveIfBatchesDoNotWork(t *testing.T) {
	for _, batches := range []fake.Handler{fake.Hangs, fake.Refuses(willow.ErrRouteNotFound, 404, "")} {
		synctest.Test(t, func(t *testing.T) {
			held := takeLeases(t, fake.NewServers(map[string]fake.Handler{"a": fake.ForBatches(batches)}).BatchingClient(t, "a"), 20)
			time.Sleep(5 * testLease)
			expectValid(t, held)
		})
	}
}

func TestAQueueThatNeverAnswersHoldsUpNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.After(fake.RoundTrip, fake.Unbatches(func(request *http.Request) (*http.Response, error) {
			if transport.QueueOf(request.URL.Path) == "down" {
				return fake.Hangs(request)
			}
			return fake.Responds(200, fake.Acquired)(request)
		}))})
		client := servers.BatchingClient(t, "a")
		// A round may just have begun when the leases are stopped.
		t.Cleanup(func() { time.Sleep(leases.MaxRoundDelay) })
		keep := func(queue string) *leases.Lease {
			delivery := willow.Delivery{Item: fake.LockID, ExpiresIn: willow.MillisOf(testLease)}
			item, err := willow.StartLease(t.Context(), client.Worker(queue, nil), delivery)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(willow.LeaseOf(item).Stop)
			return willow.LeaseOf(item)
		}
		healthy := append(takeLeases(t, client, 4), keep("up"), keep("up"))
		down := []*leases.Lease{keep("down"), keep("down")}
		fake.AtOnce(30, func(i int) error {
			began, queue := time.Now(), []string{"down", "up"}[i%2]
			_, err := client.Queue(queue).Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: willow.KV{"a": 1}})
			if queue == "up" {
				if err = errors.Join(err, fake.Acquire(client, 0)); err != nil || time.Since(began) > 4*fake.RoundTrip {
					t.Error(err, time.Since(began))
				}
			}
			return nil
		})
		time.Sleep(2 * testLease)
		expectValid(t, healthy)
		if down[0].Check() == nil {
			t.Error("the queue has answered")
		}
		for _, calls := range servers.Batches("a") {
			for _, call := range calls {
				if transport.QueueOf(call.Path) != transport.QueueOf(calls[0].Path) {
					t.Fatal(calls)
				}
			}
		}
	})
}
