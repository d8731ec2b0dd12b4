package willow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// roundTrip is how long the servers of these tests take. It is shorter than a turn.
const roundTrip = time.Millisecond

type innerCall struct {
	Path        string
	Body        json.RawMessage
	RequestID   string `json:"request_id"`
	Traceparent string
}

func innerCalls(body string) []innerCall {
	var batch struct{ Calls []innerCall }
	if err := json.Unmarshal([]byte(body), &batch); err != nil {
		panic(err)
	}
	return batch.Calls
}

func isBatch(path string) bool { return strings.HasSuffix(path, "/v1/calls") }

func after(delay time.Duration, then answer) answer {
	return func(request *http.Request) (*http.Response, error) {
		if err := sleep(request.Context(), delay); err != nil {
			return nil, err
		}
		return then(request)
	}
}

// unbatches answers each call of a batch as if it had come alone.
func unbatches(single answer) answer {
	return func(request *http.Request) (*http.Response, error) {
		if !isBatch(request.URL.Path) {
			return single(request)
		}
		var parts []string
		for _, call := range innerCalls(bodyOf(request)) {
			inner, _ := http.NewRequestWithContext(request.Context(), "POST", call.Path, strings.NewReader(string(call.Body)))
			response, err := single(inner)
			if err != nil {
				return nil, err
			}
			body, _ := io.ReadAll(response.Body)
			parts = append(parts, fmt.Sprintf(`{"status": %d, "body": %s}`, response.StatusCode, body))
		}
		return answers(200, `{"answers": [`+strings.Join(parts, ",")+`]}`)(request)
	}
}

// forBatches grants all single calls, and answers batches in this way.
func forBatches(batches answer) answer {
	return after(roundTrip, func(request *http.Request) (*http.Response, error) {
		if isBatch(request.URL.Path) {
			return batches(request)
		}
		return answers(200, acquired)(request)
	})
}

func grantsAll() answer { return forBatches(unbatches(answers(200, acquired))) }

// batchingClient returns a client that makes batches, although its HTTP client is that of a test.
func (f *fakes) batchingClient(t *testing.T, hosts string, options ...Option) *Client {
	client := f.client(t, hosts, options...)
	client.core.callBatcher = &callBatcher{support: make([]batchSupport, len(client.core.servers))}
	return client
}

// batches returns the calls of each batch that a server has received.
func (f *fakes) batches(host string) (batches [][]innerCall) {
	for _, request := range f.requests(host) {
		if isBatch(request.path) {
			batches = append(batches, innerCalls(request.body))
		}
	}
	return batches
}

// atOnce makes so many calls at the same moment, and returns their errors.
func atOnce(count int, call func(i int) error) []error {
	errs := make([]error, count)
	var calls sync.WaitGroup
	for i := range count {
		calls.Go(func() { errs[i] = call(i) })
	}
	calls.Wait()
	return errs
}

func acquireAtOnce(client *Client, count int) error {
	return errors.Join(atOnce(count, func(int) error { return acquire(client, 0) })...)
}

// takeTurns keeps the next calls from going alone.
func takeTurns(client *Client) {
	for range maxInFlight {
		go func() { _ = acquire(client, 0) }()
	}
	synctest.Wait()
}

type traceKey struct{}

func TestCallsOfOneMomentShareARequestAndKeepWhatIsTheirs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": forBatches(unbatches(func(request *http.Request) (*http.Response, error) {
			if strings.Contains(bodyOf(request), `"n":7`) {
				return refuses(ErrLockHeld, 409, "")(request)
			}
			return answers(200, acquired)(request)
		}))})
		client := servers.batchingClient(t, "a", WithTrace(func(ctx context.Context) string {
			trace, _ := ctx.Value(traceKey{}).(string)
			return trace
		})).Space("s")
		takeTurns(client)
		errs := atOnce(30, func(i int) error {
			ctx := context.WithValue(t.Context(), traceKey{}, fmt.Sprintf(`"n":%d}`, i))
			_, err := client.Locks().Acquire(ctx, AcquireRequest{KeyValues: KV{"n": i}})
			return err
		})
		for i, err := range errs {
			if (err != nil) != (i == 7) || i == 7 && !(errors.Is(err, ErrLockHeld) && strings.Contains(err.Error(), "n=7")) {
				t.Error(i, err)
			}
		}
		requests := servers.requests("a")
		if len(requests) != maxInFlight+1 || requests[maxInFlight].path != "/v1/spaces/s/v1/calls" || requests[maxInFlight].key != "" {
			t.Fatal(requests)
		}
		ids := map[string]bool{}
		for _, call := range servers.batches("a")[0] {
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
		servers := newFakes(map[string]answer{"a": grantsAll()})
		client, began := servers.batchingClient(t, "a"), time.Now()
		for range 10 {
			if err := acquire(client, 0); err != nil {
				t.Error(err)
			}
		}
		if time.Since(began) != 10*roundTrip || len(servers.batches("a")) > 0 {
			t.Error(time.Since(began), servers.requests("a"))
		}
	})
}

func TestSlowCallsHoldOthersBackOnlyForATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": after(time.Second, grantsAll())})
		client := servers.batchingClient(t, "a")
		takeTurns(client)
		servers.set("a", grantsAll())
		for _, want := range []time.Duration{maxBatchDelay + roundTrip, roundTrip} {
			began := time.Now()
			if err := acquire(client, 0); err != nil || time.Since(began) != want {
				t.Error(err, time.Since(began))
			}
		}
		time.Sleep(2 * time.Second)
	})
}

func TestSomeCallsAreNeverInABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": grantsAll()})
		client, own := servers.batchingClient(t, "a"), servers.client(t, "a")
		errs := atOnce(20, func(int) error {
			_, large := client.Queue("q").Enqueue(t.Context(), EnqueueRequest{Data: strings.Repeat("x", batchMaxCallBytes)})
			_, takes := client.Queue("q").Dequeue(t.Context(), DequeueRequest{})
			return errors.Join(large, takes, acquire(client, 1000), acquire(own, 0))
		})
		if err := errors.Join(errs...); err != nil || len(servers.requests("a")) != 80 {
			t.Error(err, len(servers.requests("a")))
		}
	})
}

func TestBatchesHaveBounds(t *testing.T) {
	for _, size := range []int{1, 3000} {
		synctest.Test(t, func(t *testing.T) {
			servers := newFakes(map[string]answer{"a": grantsAll()})
			client := servers.batchingClient(t, "a")
			errs := atOnce(1100, func(int) error {
				_, err := client.Queue("q").Enqueue(t.Context(), EnqueueRequest{Data: strings.Repeat("x", size)})
				return err
			})
			if err := errors.Join(errs...); err != nil || len(servers.requests("a")) > 12 {
				t.Error(err, len(servers.requests("a")))
			}
			for _, request := range servers.requests("a") {
				if len(request.body) > batchMaxBytes || strings.Count(request.body, `"path"`) > batchMaxCalls {
					t.Error(len(request.body))
				}
			}
		})
	}
}

func TestCallsGoAloneForAMinuteIfBatchesAreRefused(t *testing.T) {
	for name, refusal := range map[string]answer{
		"an older server": refuses(ErrRouteNotFound, 404, ""), "a small limit": refuses(ErrBodyTooLarge, 413, ""),
		"a firewall": answers(403, "<html>"), "a gateway": answers(405, ""), "a stand-in": answers(200, acquired),
	} {
		synctest.Test(t, func(t *testing.T) {
			servers := newFakes(map[string]answer{"a": forBatches(refusal)})
			client := servers.batchingClient(t, "a", WithRetryPolicy(RetryPolicy{Attempts: 1}))
			for _, want := range []int{1, 1, 2} {
				if err := acquireAtOnce(client, 20); err != nil || len(servers.batches("a")) != want {
					t.Error(name, err, len(servers.batches("a")), want)
				}
				time.Sleep(40 * time.Second)
			}
		})
	}
}

func TestBatchingStaysOnAfterOtherRefusalsOfWillow(t *testing.T) {
	for _, refusal := range []answer{refuses(ErrInvalidField, 400, ""), refuses(ErrForbidden, 403, "")} {
		synctest.Test(t, func(t *testing.T) {
			servers := newFakes(map[string]answer{"a": forBatches(refusal)})
			client := servers.batchingClient(t, "a")
			if err := errors.Join(acquireAtOnce(client, 20), acquireAtOnce(client, 20)); err != nil || len(servers.batches("a")) != 2 {
				t.Error(err, len(servers.batches("a")))
			}
		})
	}
}

func TestBatchesShrinkAfter413(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": forBatches(refuses(ErrBodyTooLarge, 413, ""))})
		client := servers.batchingClient(t, "a")
		err := acquireAtOnce(client, 200)
		rejected := len(servers.batches("a"))
		servers.set("a", grantsAll())
		if err := errors.Join(err, acquireAtOnce(client, 200)); err != nil || len(servers.batches("a")) < rejected+2 {
			t.Fatal(err, len(servers.batches("a")))
		}
		for _, batch := range servers.batches("a")[rejected:] {
			if len(batch) > 100 {
				t.Error(len(batch))
			}
		}
	})
}

func TestCallsOfALostBatchAreRetriedWithTheirIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": forBatches(hangsUp), "b": grantsAll()})
		if err := acquireAtOnce(servers.batchingClient(t, "a,b"), 20); err != nil {
			t.Fatal(err)
		}
		lost := servers.batches("a")[0]
		for _, call := range lost {
			repeats := func(request seenRequest) bool { return strings.Contains(request.key+request.body, call.RequestID) }
			if call.RequestID == "" || !slices.ContainsFunc(servers.requests("b"), repeats) {
				t.Error(call)
			}
		}
		if len(lost) != 20-maxInFlight {
			t.Error(len(lost))
		}
	})
}

func TestAnUnknownOutcomeOfABatchIsThatOfEachCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": forBatches(refuses(ErrOutcomeUnknown, 504, ""))})
		client := servers.batchingClient(t, "a", WithRetryPolicy(RetryPolicy{Attempts: 1}))
		takeTurns(client)
		for _, err := range atOnce(5, func(int) error { return acquire(client, 0) }) {
			if !errors.Is(err, ErrOutcomeUnknown) {
				t.Error(err)
			}
		}
		_ = client.Close()
		if cancels := servers.requests("a")[maxInFlight+1:]; len(cancels) != 5 || cancels[0].path != "/v1/requests/cancel" {
			t.Error("what they may have been granted must go back:", cancels)
		}
	})
}

func TestACallerCanLeaveItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": forBatches(after(time.Second, unbatches(answers(200, acquired))))})
		client := servers.batchingClient(t, "a")
		takeTurns(client)
		// One leaves before the batch does, and one afterwards.
		limits, began := []time.Duration{roundTrip / 2, time.Second / 2, time.Minute, time.Minute}, time.Now()
		atOnce(len(limits), func(i int) error {
			ctx, cancel := context.WithTimeout(t.Context(), limits[i])
			defer cancel()
			_, err := client.Locks().Acquire(ctx, AcquireRequest{KeyValues: KV{"n": i}})
			if i < 2 && (!errors.Is(err, context.DeadlineExceeded) || time.Since(began) != limits[i]) || i >= 2 && err != nil {
				t.Error(i, err, time.Since(began))
			}
			return nil
		})
		sent := servers.batches("a")[0]
		for _, call := range sent {
			cancels := func(request seenRequest) bool {
				return request.path == "/v1/requests/cancel" && strings.Contains(request.body, call.RequestID)
			}
			if slices.ContainsFunc(servers.requests("a"), cancels) != strings.Contains(string(call.Body), `"n":1`) {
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
		client := newFakes(map[string]answer{"a": forBatches(hangs)}).batchingClient(t, "a")
		takeTurns(client)
		for _, err := range atOnce(5, func(int) error { return acquire(client, 0) }) {
			if !errors.Is(err, ErrNoAnswer) {
				t.Error(err)
			}
		}
	})
}
