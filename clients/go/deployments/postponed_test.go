package deployments

import (
	"errors"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

func TestAStartCompetesWithThoseThatWerePostponed(t *testing.T) {
	for name, test := range map[string]struct {
		namespace, reason string
		delay             time.Duration
		// A rollout runs without a slot in this namespace.
		running string
		yields  bool
	}{
		"it is under the same limit":        {"shop", errNotRegained.Error(), time.Hour, "", true},
		"it is under another limit":         {"other", errNotRegained.Error(), time.Hour, "", false},
		"an operator has delayed it":        {"shop", errNotRegained.Error(), 2 * time.Hour, "", false},
		"it has failed":                     {"shop", "a webhook denies it", time.Hour, "", false},
		"only one more fits in the cluster": {"other", errNotRegained.Error(), time.Hour, "third", true},
		"it still lacks room":               {"other", errNotRegained.Error(), time.Hour, "other", false},
	} {
		t.Run(name, func(t *testing.T) {
			server, r, _ := withoutSlot(t)
			shell(t, server, "willow rule create one 'namespace=*' --limit 1")
			shell(t, server, "willow rule create two cluster=main --limit 2")
			take := func(keys willow.KV) willow.Delivered {
				_, failure := r.queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: keys})
				reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{Lease: willow.MillisOf(turnLease)})
				if err := errors.Join(failure, err); err != nil || len(reply.Items) != 1 {
					t.Fatal("it gets no turn", err)
				}
				return willow.Delivered{Item: reply.Items[0].Item, LeaseToken: reply.Items[0].LeaseToken}
			}
			first := take(willow.KV{"cluster": "main", "namespace": test.namespace, "name": "first"})
			nack := willow.Settlement{
				Item: first.Item, LeaseToken: first.LeaseToken, Action: willow.SettleActionNack, Reason: test.reason, Delay: new(willow.MillisOf(test.delay)),
			}
			if _, err := r.queue.Settle(t.Context(), willow.SettleRequest{Items: []willow.Settlement{nack}}); err != nil {
				t.Fatal(err)
			}
			second := take(willow.KV{"cluster": "main", "namespace": "shop", "name": "second"})
			var running []willow.ItemInfo
			if test.running != "" {
				running = append(running, willow.ItemInfo{KeyValues: willow.KV{"cluster": "main", "namespace": test.running, "name": "web"}})
			}
			start, err := r.queue.GetItem(t.Context(), second.Item)
			if err != nil {
				t.Fatal(err)
			}
			if err := r.checkOrder(t.Context(), start, running, time.Hour); errors.Is(err, errOvertakes) != test.yields || err != nil && !test.yields {
				t.Error(err)
			}
			if other, err := r.queue.GetItem(t.Context(), first.Item); err != nil || (other.State == willow.ItemStateWaiting) != test.yields {
				t.Error("only a competitor is due now:", other, err)
			}
			if err := r.checkOrder(t.Context(), start, running, time.Hour); err != nil {
				t.Error("if Willow chooses it again, it goes on:", err)
			}
		})
	}
}
