package deployments

import (
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

func TestTheNextVersionDoesNotInheritTheSlot(t *testing.T) {
	r, _, _ := claimed(t)
	next, err := r.queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: willow.KV{"namespace": "shop", "name": "web"}})
	if err != nil {
		t.Fatal(err)
	}
	object := refused("9")
	object.SetAnnotations(map[string]string{Queue: "yes", turnGeneration: "8"})
	r.objects = newRollouts(t, object).objects
	r.letOthersPass(t.Context(), request.NamespacedName)
	// Its wait begins anew a second later, however long this takes.
	item, err := r.queue.GetItem(t.Context(), next.Item)
	if err != nil || item.Waited != nil && item.Age-*item.Waited < willow.MillisOf(time.Second) {
		t.Error("it goes before other kinds and clusters", item, err)
	}
}

func TestTheFourthRollbackEndsATurn(t *testing.T) {
	var seen rollbacks
	object := runs()
	for i, template := range []string{"a", "a", "b", "a", "a", "b", "a"} {
		object.SetGeneration(int64(i + 1))
		object.Object["spec"] = map[string]any{"template": map[string]any{"metadata": map[string]any{"name": template}}}
		if seen.areTooMany(object) != (i == 6) {
			t.Error("wrong after change", i)
		}
	}
}
