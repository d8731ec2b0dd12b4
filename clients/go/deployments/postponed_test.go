package deployments

import (
	"errors"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

func TestAStartYieldsToAnEarlierOneThatWasPostponed(t *testing.T) {
	for name, test := range map[string]struct {
		namespace, reason string
		priority          int32
		// A rollout runs without a slot in this namespace.
		running string
		yields  bool
	}{
		"it is under the same limit":        {"shop", errNotRegained.Error(), 1, "", true},
		"it is under another limit":         {"other", errNotRegained.Error(), 1, "", false},
		"it is less urgent":                 {"shop", errNotRegained.Error(), -1, "", false},
		"it has failed":                     {"shop", "a webhook denies it", 1, "", false},
		"only one more fits in the cluster": {"other", errNotRegained.Error(), 1, "third", true},
		"it still lacks room":               {"other", errNotRegained.Error(), 1, "other", false},
	} {
		t.Run(name, func(t *testing.T) {
			server, r, _ := withoutSlot(t)
			shell(t, server, "willow rule create one 'namespace=*' --limit 1")
			shell(t, server, "willow rule create two cluster=main --limit 2")
			take := func(keys willow.KV, priority int32) willow.Delivered {
				_, failure := r.queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: keys, Priority: &priority})
				reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{Lease: willow.MillisOf(turnLease)})
				if err := errors.Join(failure, err); err != nil || len(reply.Items) != 1 {
					t.Fatal("it gets no turn", err)
				}
				return willow.Delivered{Item: reply.Items[0].Item, LeaseToken: reply.Items[0].LeaseToken}
			}
			first := take(willow.KV{"cluster": "main", "namespace": test.namespace, "name": "first"}, test.priority)
			nack := willow.Settlement{
				Item: first.Item, LeaseToken: first.LeaseToken, Action: willow.SettleActionNack, Reason: test.reason, Delay: new(willow.MillisOf(time.Hour)),
			}
			if _, err := r.queue.Settle(t.Context(), willow.SettleRequest{Items: []willow.Settlement{nack}}); err != nil {
				t.Fatal(err)
			}
			second := take(willow.KV{"cluster": "main", "namespace": "shop", "name": "second"}, 0)
			var running []willow.ItemInfo
			if test.running != "" {
				running = append(running, willow.ItemInfo{KeyValues: willow.KV{"cluster": "main", "namespace": test.running, "name": "web"}})
			}
			for range 2 {
				start, err := r.queue.GetItem(t.Context(), second.Item)
				if err != nil {
					t.Fatal(err)
				}
				if err := r.checkOrder(t.Context(), start, time.Now(), running); errors.Is(err, errNotRegained) != test.yields || err != nil && !test.yields {
					t.Error(err)
				}
			}
		})
	}
}
