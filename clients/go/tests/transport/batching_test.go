package transport_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/policy"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
	"github.com/willow-project/willow/clients/go/internal/transport/batcher"
)

func acquireAtOnce(client *willow.Client, count int) error {
	return errors.Join(fake.AtOnce(count, func(int) error { return fake.Acquire(client, 0) })...)
}

// fillSlots keeps the next calls from going alone.
func fillSlots(client *willow.Client) {
	for range batcher.MaxInFlight {
		go func() { _ = fake.Acquire(client, 0) }()
	}
	synctest.Wait()
}

type traceKey struct{}

func TestCallsOfOneMomentShareARequestAndKeepWhatIsTheirs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.ForBatches(fake.Unbatches(func(request *http.Request) (*http.Response, error) {
			if strings.Contains(fake.BodyOf(request), `"n":7`) {
				return fake.Refuses(willow.ErrLockHeld, 409, "")(request)
			}
			return fake.Responds(200, fake.Acquired)(request)
		}))})
		client := servers.BatchingClient(t, "a", willow.WithTrace(func(ctx context.Context) string {
			trace, _ := ctx.Value(traceKey{}).(string)
			return trace
		})).Space("s")
		fillSlots(client)
		errs := fake.AtOnce(30, func(i int) error {
			ctx := context.WithValue(t.Context(), traceKey{}, fmt.Sprintf(`"n":%d}`, i))
			_, err := client.Locks().Acquire(ctx, willow.AcquireRequest{KeyValues: willow.KV{"n": i}})
			return err
		})
		for i, err := range errs {
			if (err != nil) != (i == 7) || i == 7 && !(errors.Is(err, willow.ErrLockHeld) && strings.Contains(err.Error(), "n=7")) {
				t.Error(i, err)
			}
		}
		requests := servers.Requests("a")
		if len(requests) != batcher.MaxInFlight+1 || requests[batcher.MaxInFlight].Path != "/v1/spaces/s/v1/calls" || requests[batcher.MaxInFlight].Key != "" {
			t.Fatal(requests)
		}
		ids := map[string]bool{}
		for _, call := range servers.Batches("a")[0] {
			ids[call.RequestID] = true
			if call.Path != "/v1/locks" || call.Traceparent == "" || !strings.Contains(string(call.Body), call.Traceparent) {
				t.Error(call)
			}
		}
		if len(ids) != 30 {
			t.Error(ids)
		}
	})
}

func TestALoneCallIsNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.GrantsAll()})
		client, began := servers.BatchingClient(t, "a"), time.Now()
		for range 10 {
			if err := fake.Acquire(client, 0); err != nil {
				t.Error(err)
			}
		}
		if time.Since(began) != 10*fake.RoundTrip || len(servers.Batches("a")) > 0 {
			t.Error(time.Since(began), servers.Requests("a"))
		}
	})
}

func TestSlowCallsHoldOthersBackOnlyForATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.After(time.Second, fake.GrantsAll())})
		client := servers.BatchingClient(t, "a")
		fillSlots(client)
		servers.Set("a", fake.GrantsAll())
		for _, want := range []time.Duration{batcher.MaxDelay + fake.RoundTrip, fake.RoundTrip} {
			began := time.Now()
			if err := fake.Acquire(client, 0); err != nil || time.Since(began) != want {
				t.Error(err, time.Since(began))
			}
		}
		time.Sleep(2 * time.Second)
	})
}

func TestSomeCallsAreNeverInABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.GrantsAll()})
		client, own := servers.BatchingClient(t, "a"), servers.Client(t, "a")
		errs := fake.AtOnce(20, func(int) error {
			_, large := client.Queue("q").Enqueue(t.Context(), willow.EnqueueRequest{Data: strings.Repeat("x", policy.BatchMaxCallBytes)})
			_, takes := client.Queue("q").Dequeue(t.Context(), willow.DequeueRequest{})
			return errors.Join(large, takes, fake.Acquire(client, 1000), fake.Acquire(own, 0))
		})
		if err := errors.Join(errs...); err != nil || len(servers.Requests("a")) != 80 {
			t.Error(err, len(servers.Requests("a")))
		}
	})
}

func TestBatchesHaveBounds(t *testing.T) {
	for _, size := range []int{1, 3000} {
		synctest.Test(t, func(t *testing.T) {
			servers := fake.NewServers(map[string]fake.Handler{"a": fake.GrantsAll()})
			client := servers.BatchingClient(t, "a")
			errs := fake.AtOnce(1100, func(int) error {
				_, err := client.Queue("q").Enqueue(t.Context(), willow.EnqueueRequest{Data: strings.Repeat("x", size)})
				return err
			})
			if err := errors.Join(errs...); err != nil || len(servers.Requests("a")) > 12 {
				t.Error(err, len(servers.Requests("a")))
			}
			for _, request := range servers.Requests("a") {
				if len(request.Body) > policy.BatchMaxBytes || strings.Count(request.Body, `"path"`) > policy.BatchMaxCalls {
					t.Error(len(request.Body))
				}
			}
		})
	}
}

func TestCallsGoAloneForAMinuteIfBatchesAreRefused(t *testing.T) {
	for name, refusal := range map[string]fake.Handler{
		"an older server": fake.Refuses(willow.ErrRouteNotFound, 404, ""), "a small limit": fake.Refuses(willow.ErrBodyTooLarge, 413, ""),
		"a firewall": fake.Responds(403, "<html>"), "a gateway": fake.Responds(405, ""), "a stand-in": fake.Responds(200, fake.Acquired),
	} {
		synctest.Test(t, func(t *testing.T) {
			servers := fake.NewServers(map[string]fake.Handler{"a": fake.ForBatches(refusal)})
			client := servers.BatchingClient(t, "a", willow.WithRetryPolicy(willow.RetryPolicy{Attempts: 1}))
			for _, want := range []int{1, 1, 2} {
				if err := acquireAtOnce(client, 20); err != nil || len(servers.Batches("a")) != want {
					t.Error(name, err, len(servers.Batches("a")), want)
				}
				time.Sleep(40 * time.Second)
			}
		})
	}
}

func TestBatchingStaysOnAfterOtherRefusalsOfWillow(t *testing.T) {
	for _, refusal := range []fake.Handler{fake.Refuses(willow.ErrInvalidField, 400, ""), fake.Refuses(willow.ErrForbidden, 403, "")} {
		synctest.Test(t, func(t *testing.T) {
			servers := fake.NewServers(map[string]fake.Handler{"a": fake.ForBatches(refusal)})
			client := servers.BatchingClient(t, "a")
			if err := errors.Join(acquireAtOnce(client, 20), acquireAtOnce(client, 20)); err != nil || len(servers.Batches("a")) != 2 {
				t.Error(err, len(servers.Batches("a")))
			}
		})
	}
}

func TestBatchesShrinkAfter413(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.ForBatches(fake.Refuses(willow.ErrBodyTooLarge, 413, ""))})
		client := servers.BatchingClient(t, "a")
		err := acquireAtOnce(client, 200)
		rejected := len(servers.Batches("a"))
		servers.Set("a", fake.GrantsAll())
		if err := errors.Join(err, acquireAtOnce(client, 200)); err != nil || len(servers.Batches("a")) < rejected+2 {
			t.Fatal(err, len(servers.Batches("a")))
		}
		for _, batch := range servers.Batches("a")[rejected:] {
			if len(batch) > 100 {
				t.Error(len(batch))
			}
		}
	})
}

func TestCallsOfALostBatchAreRetriedWithTheirIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.ForBatches(fake.HangsUp), "b": fake.GrantsAll()})
		if err := acquireAtOnce(servers.BatchingClient(t, "a,b"), 20); err != nil {
			t.Fatal(err)
		}
		lost := servers.Batches("a")[0]
		for _, call := range lost {
			repeats := func(request fake.Request) bool { return strings.Contains(request.Key+request.Body, call.RequestID) }
			if call.RequestID == "" || !slices.ContainsFunc(servers.Requests("b"), repeats) {
				t.Error(call)
			}
		}
		if len(lost) != 20-batcher.MaxInFlight {
			t.Error(len(lost))
		}
	})
}

func TestAnUnknownOutcomeOfABatchIsThatOfEachCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.ForBatches(fake.Refuses(willow.ErrOutcomeUnknown, 504, ""))})
		client := servers.BatchingClient(t, "a", willow.WithRetryPolicy(willow.RetryPolicy{Attempts: 1}))
		fillSlots(client)
		for _, err := range fake.AtOnce(5, func(int) error { return fake.Acquire(client, 0) }) {
			if !errors.Is(err, willow.ErrOutcomeUnknown) {
				t.Error(err)
			}
		}
		_ = client.Close()
		if cancels := servers.Requests("a")[batcher.MaxInFlight+1:]; len(cancels) != 5 || cancels[0].Path != "/v1/requests/cancel" {
			t.Error("what they may have been granted must go back:", cancels)
		}
	})
}

func TestACallerCanLeaveItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.ForBatches(fake.After(time.Second, fake.Unbatches(fake.Responds(200, fake.Acquired))))})
		client := servers.BatchingClient(t, "a")
		fillSlots(client)
		// One leaves before the batch does, and one afterwards.
		limits, began := []time.Duration{fake.RoundTrip / 2, time.Second / 2, time.Minute, time.Minute}, time.Now()
		fake.AtOnce(len(limits), func(i int) error {
			ctx, cancel := context.WithTimeout(t.Context(), limits[i])
			defer cancel()
			_, err := client.Locks().Acquire(ctx, willow.AcquireRequest{KeyValues: willow.KV{"n": i}})
			if i < 2 && (!errors.Is(err, context.DeadlineExceeded) || time.Since(began) != limits[i]) || i >= 2 && err != nil {
				t.Error(i, err, time.Since(began))
			}
			return nil
		})
		sent := servers.Batches("a")[0]
		for _, call := range sent {
			cancels := func(request fake.Request) bool {
				return request.Path == "/v1/requests/cancel" && strings.Contains(request.Body, call.RequestID)
			}
			if slices.ContainsFunc(servers.Requests("a"), cancels) != strings.Contains(string(call.Body), `"n":1`) {
				t.Error(string(call.Body))
			}
		}
		if len(sent) != 3 {
			t.Error(len(sent))
		}
	})
}

func TestABatchEndsWithItsLastCaller(t *testing.T) {
	// The test fails if the request goes on.
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewServers(map[string]fake.Handler{"a": fake.ForBatches(fake.Hangs)}).BatchingClient(t, "a")
		fillSlots(client)
		for _, err := range fake.AtOnce(5, func(int) error { return fake.Acquire(client, 0) }) {
			if !errors.Is(err, willow.ErrNoAnswer) {
				t.Error(err)
			}
		}
	})
}
