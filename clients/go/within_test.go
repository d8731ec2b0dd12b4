package willow

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

func TestEachRetryOfAWaitSaysWithinWhatAndNoOtherCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent []string
		server := func(request *http.Request) (*http.Response, error) {
			if sent = append(sent, request.Header.Get("Willow-Within")); len(sent) == 2 {
				return refuses(ErrStillWaiting, http.StatusAccepted, "")(request)
			}
			return answers(200, acquired)(request)
		}
		servers := newFakes(map[string]answer{"a": server, "b": server})
		client := servers.client(t, "a")
		err := client.WithLock(t.Context(), KV{"a": 1}, func(ctx context.Context, _ *Lock) error {
			waiting := AcquireRequest{KeyValues: KV{"b": 1}, Wait: 5000}
			return errors.Join(
				errorOf(client.Locks().Acquire(ctx, waiting)),
				errorOf(client.Counters().Increment(ctx, IncrementRequest{KeyValues: KV{"b": 1}, Wait: 5000})),
				errorOf(client.Locks().Acquire(ctx, AcquireRequest{KeyValues: KV{"b": 1}})),
				errorOf(client.Queue("builds").Dequeue(ctx, DequeueRequest{Wait: 5000})),
				errorOf(client.Locks().Acquire(context.WithoutCancel(ctx), waiting)),
				errorOf(client.Space("other").Locks().Acquire(ctx, waiting)),
				errorOf(servers.client(t, "b").Locks().Acquire(ctx, waiting)),
			)
		})
		lock := "lock:" + lockID + ":17:" + session[28:]
		if expected := []string{"", lock, lock, lock, "", "", "", "", "", ""}; err != nil || !slices.Equal(sent, expected) {
			t.Errorf("%v, %q", err, sent)
		}
	})
}

func TestAnotherClientOfTheSameServerSaysWithinWhat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent string
		servers := newFakes(map[string]answer{"a": func(request *http.Request) (*http.Response, error) {
			sent += request.Header.Get("Willow-Within")
			return answers(200, acquired)(request)
		}})
		err := servers.client(t, "a").WithLock(t.Context(), KV{"a": 1}, func(ctx context.Context, _ *Lock) error {
			return errorOf(servers.client(t, "a,b").Locks().Acquire(ctx, AcquireRequest{KeyValues: KV{"b": 1}, Wait: 5000}))
		})
		if err != nil || sent != "lock:"+lockID+":17:"+session[28:] {
			t.Errorf("%v, %q", err, sent)
		}
	})
}

func TestAWaitForAResultSaysWithinWhat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent string
		server := func(request *http.Request) (*http.Response, error) {
			if !strings.HasSuffix(request.URL.Path, "/result") {
				return answers(200, acquired)(request)
			}
			sent = request.Header.Get("Willow-Within")
			return answers(200, `{"ended": true, "result": "done"}`)(request)
		}
		client := newFakes(map[string]answer{"a": server}).client(t, "a")
		err := client.WithLock(t.Context(), KV{"a": 1}, func(ctx context.Context, _ *Lock) error {
			return client.Queue("builds").Result(ctx, lockID, nil)
		})
		if err != nil || sent != "lock:"+lockID+":17:"+session[28:] {
			t.Errorf("%v, %q", err, sent)
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }

func TestTheInnermostHoldingsCount(t *testing.T) {
	var all []string
	for token := range 18 {
		all = append(all, fmt.Sprintf("lock:%s:%d:0123abcd", lockID, token))
	}
	around := surroundings{ofProgram: all[:9], scopes: []scope{{holdings: all[9:]}}}
	if text := around.text(func(scope) bool { return true }); text != strings.Join(all[2:], ",") {
		t.Error(text)
	}
}
