package willow

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// takeLeases takes locks and holds, one after the other within the time between two heartbeats.
func takeLeases(t *testing.T, client *Client, count int) (leases []*lease) {
	for i := range count / 2 {
		lock, err := client.Lock(t.Context(), KV{"n": i})
		if err != nil {
			t.Fatal(err)
		}
		hold, err := client.Hold(t.Context(), KV{"n": i})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(lock.lease.stop)
		t.Cleanup(hold.lease.stop)
		leases = append(leases, lock.lease, hold.lease)
		time.Sleep(testLease / 3 / time.Duration(count/2))
	}
	return leases
}

func expectValid(t *testing.T, leases []*lease) {
	t.Helper()
	for _, lease := range leases {
		if lease.validUntil().IsZero() {
			t.Fatal(context.Cause(lease.lost))
		}
	}
}

func TestHeartbeatsOfAllLeasesAreOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": grantsAll()})
		leases := takeLeases(t, servers.batchingClient(t, "a"), 200)
		time.Sleep(testLease)
		before := len(servers.requests("a"))
		time.Sleep(testLease)
		requests := servers.requests("a")[before:]
		if len(requests) != 3 {
			t.Fatal(len(requests))
		}
		for _, request := range requests {
			if calls := innerCalls(request.body); len(calls) != 200 {
				t.Error(len(calls))
			}
		}
		expectValid(t, leases)
	})
}

func TestALongLeaseIsNotRenewedWithEachShortOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := &heartbeats{canBatch: func() bool { return true }}
		renew, beats := renews(func(int32) error { return nil })
		defer startLease(now(), testLease, renewal{renew, 1, all}).stop()
		short := func(context.Context) (time.Duration, error) { return 900 * time.Millisecond, nil }
		defer startLease(now(), 900*time.Millisecond, renewal{short, 1, all}).stop()
		time.Sleep(time.Minute)
		// After half of its interval, and the rest of that of the short one.
		if beats.Load() != 11 {
			t.Error(beats.Load())
		}
	})
}

func TestARefusedHeartbeatLosesOnlyItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": grantsAll()})
		leases := takeLeases(t, servers.batchingClient(t, "a"), 2)
		servers.set("a", forBatches(unbatches(func(request *http.Request) (*http.Response, error) {
			if strings.Contains(request.URL.Path, "/holds/") {
				return refuses(ErrHoldNotFound, 404, "")(request)
			}
			return answers(200, acquired)(request)
		})))
		time.Sleep(2 * testLease)
		expectValid(t, leases[:1])
		if cause := context.Cause(leases[1].lost); !errors.Is(cause, ErrHoldNotFound) {
			t.Error(cause)
		}
	})
}

func TestLeasesSurviveIfBatchesDoNotWork(t *testing.T) {
	for _, batches := range []answer{hangs, refuses(ErrRouteNotFound, 404, "")} {
		synctest.Test(t, func(t *testing.T) {
			leases := takeLeases(t, newFakes(map[string]answer{"a": forBatches(batches)}).batchingClient(t, "a"), 20)
			time.Sleep(5 * testLease)
			expectValid(t, leases)
		})
	}
}

func TestAQueueThatNeverAnswersHoldsUpNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": after(roundTrip, unbatches(func(request *http.Request) (*http.Response, error) {
			if queueOf(request.URL.Path) == "down" {
				return hangs(request)
			}
			return answers(200, acquired)(request)
		}))})
		client := servers.batchingClient(t, "a")
		// A round may just have begun when the leases are stopped.
		t.Cleanup(func() { time.Sleep(longestGathering) })
		keep := func(queue string) *lease {
			delivery := Delivery{Item: lockID, ExpiresIn: MillisOf(testLease)}
			item, err := client.Worker(queue, nil).keep(t.Context(), taken{delivery: delivery, sent: now()})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(item.lease.stop)
			return item.lease
		}
		healthy := append(takeLeases(t, client, 4), keep("up"), keep("up"))
		down := []*lease{keep("down"), keep("down")}
		atOnce(30, func(i int) error {
			began, queue := time.Now(), []string{"down", "up"}[i%2]
			_, err := client.Queue(queue).Enqueue(t.Context(), EnqueueRequest{KeyValues: KV{"a": 1}})
			if queue == "up" {
				if err = errors.Join(err, acquire(client, 0)); err != nil || time.Since(began) > 4*roundTrip {
					t.Error(err, time.Since(began))
				}
			}
			return nil
		})
		time.Sleep(2 * testLease)
		expectValid(t, healthy)
		if down[0].check() == nil {
			t.Error("the queue has answered")
		}
		for _, calls := range servers.batches("a") {
			for _, call := range calls {
				if queueOf(call.Path) != queueOf(calls[0].Path) {
					t.Fatal(calls)
				}
			}
		}
	})
}
