package leases_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
)

func TestWorkUnderALockEndsWithTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.Responds(200, fake.Acquired)})
		client := servers.Client(t, "a")
		err := client.WithLock(context.Background(), willow.KV{"a": 1}, func(ctx context.Context, lock *willow.Lock) error {
			if lock.Token() != 17 {
				t.Error(lock.Token())
			}
			servers.Set("a", fake.Refuses(willow.ErrSessionExpired, 410, ""))
			<-ctx.Done()
			if !errors.Is(context.Cause(ctx), willow.ErrLeaseLost) || !errors.Is(context.Cause(ctx), willow.ErrSessionExpired) {
				t.Error(context.Cause(ctx))
			}
			return nil
		})
		if !errors.Is(err, willow.ErrLeaseLost) {
			t.Error("the caller must know that the work was not protected:", err)
		}
	})
}

func TestALockIsReleasedAlsoIfItsContextHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.Responds(200, fake.Acquired)})
		client := servers.Client(t, "a")
		ctx, cancel := context.WithCancel(context.Background())
		lock, err := client.Lock(ctx, willow.KV{"a": 1})
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		if err := lock.Release(ctx); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		_ = client.Close()
		requests := servers.Requests("a")
		if last := requests[len(requests)-1]; last.Path != "/v1/sessions/end" {
			t.Error(requests)
		}
	})
}
