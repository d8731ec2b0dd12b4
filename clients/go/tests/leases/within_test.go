package leases_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
)

func TestEachRetryOfAWaitSaysWithinWhatAndNoOtherCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent []string
		server := func(request *http.Request) (*http.Response, error) {
			if sent = append(sent, request.Header.Get("Willow-Within")); len(sent) == 2 {
				return fake.Refuses(willow.ErrStillWaiting, http.StatusAccepted, "")(request)
			}
			return fake.Responds(200, fake.Acquired)(request)
		}
		servers := fake.NewServers(map[string]fake.Handler{"a": server, "b": server})
		client := servers.Client(t, "a")
		err := client.WithLock(t.Context(), willow.KV{"a": 1}, func(ctx context.Context, _ *willow.Lock) error {
			waiting := willow.AcquireRequest{KeyValues: willow.KV{"b": 1}, Wait: 5000}
			return errors.Join(
				errorOf(client.Locks().Acquire(ctx, waiting)),
				errorOf(client.Counters().Increment(ctx, willow.IncrementRequest{KeyValues: willow.KV{"b": 1}, Wait: 5000})),
				errorOf(client.Locks().Acquire(ctx, willow.AcquireRequest{KeyValues: willow.KV{"b": 1}})),
				errorOf(client.Queue("builds").Dequeue(ctx, willow.DequeueRequest{Wait: 5000})),
				errorOf(client.Locks().Acquire(context.WithoutCancel(ctx), waiting)),
				errorOf(client.Space("other").Locks().Acquire(ctx, waiting)),
				errorOf(servers.Client(t, "b").Locks().Acquire(ctx, waiting)),
			)
		})
		lock := "lock:" + fake.LockID + ":17:" + fake.Session[28:]
		if expected := []string{"", lock, lock, lock, "", "", "", "", "", ""}; err != nil || !slices.Equal(sent, expected) {
			t.Errorf("%v, %q", err, sent)
		}
	})
}

func TestAnotherClientOfTheSameServerSaysWithinWhat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent string
		servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			sent += request.Header.Get("Willow-Within")
			return fake.Responds(200, fake.Acquired)(request)
		}})
		err := servers.Client(t, "a").WithLock(t.Context(), willow.KV{"a": 1}, func(ctx context.Context, _ *willow.Lock) error {
			return errorOf(servers.Client(t, "a,b").Locks().Acquire(ctx, willow.AcquireRequest{KeyValues: willow.KV{"b": 1}, Wait: 5000}))
		})
		if err != nil || sent != "lock:"+fake.LockID+":17:"+fake.Session[28:] {
			t.Errorf("%v, %q", err, sent)
		}
	})
}

func TestAWaitForAResultSaysWithinWhat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent string
		server := func(request *http.Request) (*http.Response, error) {
			if !strings.HasSuffix(request.URL.Path, "/result") {
				return fake.Responds(200, fake.Acquired)(request)
			}
			sent = request.Header.Get("Willow-Within")
			return fake.Responds(200, `{"ended": true, "result": "done"}`)(request)
		}
		client := fake.NewServers(map[string]fake.Handler{"a": server}).Client(t, "a")
		err := client.WithLock(t.Context(), willow.KV{"a": 1}, func(ctx context.Context, _ *willow.Lock) error {
			return client.Queue("builds").Result(ctx, fake.LockID, nil)
		})
		if err != nil || sent != "lock:"+fake.LockID+":17:"+fake.Session[28:] {
			t.Errorf("%v, %q", err, sent)
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }
