package deployments

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// unattended returns a controller in which shop/web runs with a slot, but without a replica that watches it.
func unattended(t *testing.T, rules string) (*willowtest.Server, *turns, willow.Delivered) {
	server, r, _ := withoutSlot(t)
	shell(t, server, rules+" && willow item enqueue deployments cluster=main kind=Deployment namespace=shop name=web --data '{}' --updatable true")
	reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{Lease: willow.MillisOf(turnLease)})
	if err != nil || len(reply.Items) != 1 {
		t.Fatal(err)
	}
	item := willow.Delivered{Item: reply.Items[0].Item, LeaseToken: reply.Items[0].LeaseToken}
	r.nameLease(t.Context(), r.get(t), item)
	r.places.setWithoutSlots(nil, time.Now())
	r.places.noteAll(Deployment).Create(event.CreateEvent{Object: r.get(t)})
	return server, &turns{rollouts: r}, item
}

func TestTheOwnerOfAShareWaitsForARolloutThatItHasPreempted(t *testing.T) {
	t.Run("in a round", func(t *testing.T) { ownerWaits(t, (*turns).look) })
	t.Run("while a round waits for Kubernetes", func(t *testing.T) { ownerWaits(t, (*turns).renewRunning) })
}

func ownerWaits(t *testing.T, renew func(*turns, context.Context) error) {
	server, turns, item := unattended(t, "willow rule create one 'namespace=*' --limit 1 && willow share create one name=report --guarantee 1")
	shell(t, server, "willow item enqueue deployments cluster=main kind=Job namespace=shop name=report --updatable true")
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		waiting, err := turns.waitingForSlots(t.Context())
		if err := errors.Join(err, renew(turns, t.Context())); err != nil || time.Since(began) > patience {
			t.Fatal("nothing prepares for the preemption", err)
		} else if len(waiting) > 0 {
			break
		}
		// Willow preempts only for an item that a worker asks for.
		_, _ = turns.queue.Dequeue(t.Context(), willow.DequeueRequest{Query: willow.Query(`kind = "Job"`), Wait: 200})
	}
	release := willow.Settlement{Item: item.Item, LeaseToken: item.LeaseToken, Action: willow.SettleActionRelease}
	if _, err := turns.queue.Settle(t.Context(), willow.SettleRequest{Items: []willow.Settlement{release}}); err != nil {
		t.Fatal(err)
	}
	if err := tryStart(t, turns.rollouts, "shop"); !errors.Is(err, errNotRegained) {
		t.Error("it starts beside the rollout", err)
	}
	if lacking, err := turns.lackingSlots(t.Context(), false); !lacking[request.NamespacedName] {
		t.Error("the rollout does not regain its slot during a freeze", err)
	}
}

func TestAnUnattendedRolloutCanBeCancelledAndCanStall(t *testing.T) {
	server, turns, item := unattended(t, "true")
	object := turns.get(t)
	object.Object["spec"] = map[string]any{"replicas": int64(1), "progressDeadlineSeconds": int64(10)}
	if err := turns.objects.Update(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	turns.known = map[willow.ID]turn{item.Item: {token: item.LeaseToken, stall: stall{since: time.Now().Add(-time.Hour)}}}
	if err := turns.look(t.Context()); err != nil || len(turns.events.(*events.FakeRecorder).Events) != 1 {
		t.Error("no event tells of the stall", err)
	}
	shell(t, server, "willow item cancel deployments "+string(item.Item))
	if err := turns.look(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := turns.queue.GetItem(t.Context(), item.Item); !errors.Is(err, willow.ErrItemNotFound) {
		t.Error("it keeps its slot", err)
	}
}

// nextItem is a work queue that has got another item for its worker.
type nextItem struct {
	fakeItems
	item willow.Delivered
}

func (n *nextItem) Item(reconcile.Request) (willow.Delivered, bool) { return n.item, true }

func TestAWatchedRolloutNamesItsNextLease(t *testing.T) {
	_, turns, item := unattended(t, "true")
	earlier := willow.Delivered{Item: "earlier", LeaseToken: "1-token"}
	turns.nameLease(t.Context(), turns.get(t), earlier)
	turns.items = &nextItem{item: item}
	if turns.followLease(t.Context(), turns.get(t), earlier); tokenOf(turns.get(t), item.Item) != item.LeaseToken {
		t.Error("other replicas cannot renew it, and so miss the next preemption")
	}
}

func TestARolloutRegainsASlotThatWasPurgedButNotOneThatWasCancelled(t *testing.T) {
	for command, want := range map[string]bool{"willow queue purge deployments": true, "willow item cancel deployments ITEM": false} {
		server, turns, item := unattended(t, "true")
		release := willow.Settlement{Item: item.Item, LeaseToken: item.LeaseToken, Action: willow.SettleActionRelease}
		if _, err := turns.queue.Settle(t.Context(), willow.SettleRequest{Items: []willow.Settlement{release}}); err != nil {
			t.Fatal(err)
		}
		shell(t, server, strings.ReplaceAll(command, "ITEM", string(item.Item)))
		if lacking, err := turns.lackingSlots(t.Context(), false); err != nil || lacking[request.NamespacedName] != want {
			t.Error(command, lacking, err)
		}
	}
}

func TestAStartNoticesAQueueThatOthersHaveRecreated(t *testing.T) {
	server, turns, _ := unattended(t, "true")
	for _, step := range []struct {
		command string
		isNew   bool
	}{
		{"true", false},
		{"willow queue update deployments --max-items 100", false},
		{"willow queue delete deployments && until willow queue create deployments --label instance=other; do sleep 0.1; done", true},
	} {
		shell(t, server, step.command)
		if err := turns.restores.check(t.Context()); err != nil || turns.isRegaining() != step.isNew {
			t.Error(step.command, err)
		}
	}
}

func TestARolloutThatARestoreOfEtcdRevivesRegainsItsSlot(t *testing.T) {
	for isRollback, want := range map[bool]bool{false: true, true: false} {
		_, r, _ := withoutSlot(t)
		before, after := runs(), r.get(t)
		before.SetGeneration(after.GetGeneration())
		progress(true, "NewReplicaSetAvailable")(before)
		if isRollback {
			// Kubernetes has yet to see its new template.
			before.Object["status"].(map[string]any)["observedGeneration"] = before.GetGeneration() - 1
		}
		r.places.noteAll(Deployment).Update(event.UpdateEvent{ObjectOld: before, ObjectNew: after})
		if r.places.hasRecovered(request.NamespacedName) != want {
			t.Error("is it a rollback:", isRollback)
		}
	}
}
