package transport_test

import (
	"strings"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

func TestErrorsSayWhoOrWhich(t *testing.T) {
	client, ctx := live.Connect(t), t.Context()
	expect := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	lock, err := client.Lock(ctx, willow.KV{"deploy": "web"}, willow.Owner("ci-7"), willow.Lease(20*24*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Release(ctx)
	held := "held by ci-7, free in 20 days at the latest, unless its lease is renewed; wait with Wait, or retry later"
	_, err = client.Lock(ctx, willow.KV{"deploy": "web"})
	expect(err, "LOCK_HELD: the lock deploy=web is "+held)
	_, err = client.LockAll(ctx, []willow.KV{{"a": uint8(1), "b": "x y"}, {"deploy": "web"}})
	expect(err, `LOCK_HELD: one of the locks a=1 b="x y", deploy=web is `+held)

	rule := willow.CreateRuleRequest{Name: "gpu-jobs", KeyValues: willow.KV{"gpu_host": willow.Any}, Limit: 1}
	if _, err := client.Rules().Create(ctx, rule); err != nil {
		t.Fatal(err)
	}
	hold, err := client.Hold(ctx, willow.KV{"gpu_host": "g1"})
	if err != nil {
		t.Fatal(err)
	}
	defer hold.Release(ctx)
	_, err = client.Hold(ctx, willow.KV{"gpu_host": "g1"})
	expect(err, "LIMIT_REACHED: gpu-jobs: 1 of 1 used for gpu_host=g1; wait with Wait, or retry later")
	_, err = client.Hold(ctx, willow.KV{"gpu_host": "g1"}, willow.Amount(2))
	expect(err, "LIMIT_REACHED: gpu-jobs: 1 of 1 used for gpu_host=g1, and you ask for 2; 2 is more than")

	_, err = client.Queue("mails").Enqueue(ctx, willow.EnqueueRequest{KeyValues: willow.KV{"a": 1}})
	expect(err, "QUEUE_NOT_FOUND: there is no queue mails in the space "+t.Name()+"; create it with Queue.Create")
	_, err = client.Rules().Get(ctx, "gpus")
	expect(err, "RULE_NOT_FOUND: there is no rule gpus in the space "+t.Name()+"; create it with Rules.Create")
}
