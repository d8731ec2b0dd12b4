package deployments

import (
	"errors"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
)

func TestOfTwoStartsWithRoomForOneTheEarlierGoesOn(t *testing.T) {
	server, r, _ := withoutSlot(t)
	shell(t, server, "willow rule create two cluster=main --limit 2")
	for _, name := range []string{"first", "second"} {
		priority := map[string]int32{"first": 1}[name]
		keys := willow.KV{"cluster": "main", "kind": "Job", "namespace": "shop", "name": name}
		if _, err := r.queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: keys, Priority: &priority}); err != nil {
			t.Fatal(err)
		}
	}
	reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{MaxItems: 2, Lease: willow.MillisOf(lease)})
	if err != nil || len(reply.Items) != 2 {
		t.Fatal("they get no turns", err)
	}
	first, second := reply.Items[0], reply.Items[1]
	running := []willow.ItemInfo{{KeyValues: willow.KV{"cluster": "main", "namespace": "shop", "name": "web"}}}
	if err := r.checkRoomAgain(t.Context(), second.Item, running); !errors.Is(err, errNotRegained) {
		t.Error("the later one counts the earlier one:", err)
	}
	if err := r.checkRoomAgain(t.Context(), first.Item, running); err != nil {
		t.Error("the earlier one has room:", err)
	}
	if err := extend(t.Context(), r.queue, willow.Delivered{Item: second.Item, LeaseToken: second.LeaseToken}); err != nil {
		t.Fatal(err)
	}
	if err := r.checkRoomAgain(t.Context(), first.Item, running); !errors.Is(err, errNotRegained) {
		t.Error("one that has claimed its slot counts:", err)
	}
}
