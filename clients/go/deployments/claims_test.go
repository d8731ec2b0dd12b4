package deployments

import (
	"errors"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// claimed returns a replica that has claimed the slot of a waiting object.
func claimed(t *testing.T) (*rollouts, willow.Delivered, *claim) {
	server := willowtest.Start(t)
	shell(t, server, "willow queue create deployments && willow item enqueue deployments namespace=shop name=web")
	r := replicaOf(t, server, newRollouts(t, refused("2")).objects)
	reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{Lease: willow.MillisOf(patience)})
	if err != nil {
		t.Fatal(err)
	}
	item, slot := willow.Delivered{Item: reply.Items[0].Item, LeaseToken: reply.Items[0].LeaseToken}, &claim{began: time.Now().Add(patience)}
	if err := r.admit(t.Context(), r.get(t), item, slot); err != nil {
		t.Fatal(err)
	}
	return r, item, slot
}

func TestAClaimIsReleasedOnlyIfItHasStartedNothing(t *testing.T) {
	for name, test := range map[string]struct {
		isStarted, isSilent bool
		want                willow.ItemState
	}{
		"its replica is starting it":           {false, false, willow.ItemStateInFlight},
		"its replica crashed before the start": {false, true, willow.ItemStateWaiting},
		"its replica crashed after the start":  {true, true, willow.ItemStateInFlight},
	} {
		t.Run(name, func(t *testing.T) {
			r, item, slot := claimed(t)
			var failures []error
			if test.isStarted {
				failures = append(failures, r.release(t.Context(), r.get(t), item, slot))
				// The cache does not have the start.
				r.objects = newRollouts(t, refused("2")).objects
			}
			if test.isSilent {
				older := willow.ExtendRequest{LeaseToken: item.LeaseToken, Lease: willow.MillisOf(turnLease - claimLife - time.Second)}
				_, err := r.queue.Extend(t.Context(), item.Item, older)
				failures = append(failures, err)
			}
			failures = append(failures, (&turns{rollouts: r}).look(t.Context()))
			after, err := r.queue.GetItem(t.Context(), item.Item)
			if err := errors.Join(append(failures, err)...); err != nil {
				t.Fatal(err)
			}
			if after.State != test.want {
				t.Error("the item is", after.State)
			}
			if left := after.LeaseExpiresIn; left != nil && left.Duration() < turnLease/2 {
				t.Error("an outage of Willow would free the slot after", left.Duration())
			}
		})
	}
}

func TestAnAbandonedClaimIsRefundedOnlyWhileItsVersionWaits(t *testing.T) {
	finished, deleted := refused("2"), refused("2")
	progress(true, "NewReplicaSetAvailable")(finished)
	deleted.SetName("other")
	r, item, _ := claimed(t)
	if _, err := r.queue.Extend(t.Context(), item.Item, willow.ExtendRequest{LeaseToken: item.LeaseToken, Lease: willow.MillisOf(turnLease / 2)}); err != nil {
		t.Fatal(err)
	}
	for object, isRefunded := range map[*unstructured.Unstructured]bool{refused("2"): true, refused("3"): false, finished: false, deleted: false} {
		r.live = newRollouts(t, object).objects
		if release, err := r.abandoned(t.Context(), item.Item); err != nil || release == nil || release.Unstarted != isRefunded {
			t.Error(object, release, err)
		}
	}
}

func TestAnExpiredClaimStartsNothing(t *testing.T) {
	r, item, slot := claimed(t)
	slot.began = time.Now().Add(-startWindow)
	if err := r.admit(t.Context(), r.get(t), item, slot); !errors.Is(err, errStartTooLate) {
		t.Error("it starts while another replica may release its slot", err)
	}
}

func TestARunningRolloutNamesOnlyALiveLease(t *testing.T) {
	r, item, slot := claimed(t)
	old := willow.Delivered{Item: item.Item, LeaseToken: "1-00000000"}
	if err := r.release(t.Context(), r.get(t), old, slot); err != nil {
		t.Fatal(err)
	}
	object := r.get(t)
	progress(false, "")(object)
	if err := errors.Join(r.objects.Status().Update(t.Context(), object), r.adopt(t.Context(), r.get(t), item)); err != nil {
		t.Fatal(err)
	}
	if err := r.adopt(t.Context(), r.get(t), old); err == nil || tokenOf(r.get(t), item.Item) != item.LeaseToken {
		t.Error("other replicas cannot renew the lease", err, r.get(t).GetAnnotations())
	}
}

func TestAReplacedRolloutGetsItsTokenBack(t *testing.T) {
	r, item, _ := claimed(t)
	object := r.get(t)
	progress(false, "ReplicaSetUpdated")(object)
	object.SetAnnotations(map[string]string{Queue: "yes"})
	r.objects = newRollouts(t, object).objects
	if err := (&turns{rollouts: r}).look(t.Context()); err != nil || tokenOf(r.get(t), item.Item) != item.LeaseToken {
		t.Error("it loses its slot", err)
	}
}

func TestTheTurnOfACopyDropsTheBindingOfItsOriginal(t *testing.T) {
	object := refused("1")
	object.SetUID("copy")
	object.SetAnnotations(map[string]string{Queue: "yes", TurnFor: "original", usedBy: "2/web-hash"})
	r := newRollouts(t, object)
	if err := r.release(t.Context(), r.get(t), willow.Delivered{Item: "item", LeaseToken: "1-token"}, &claim{sent: time.Now()}); err != nil {
		t.Fatal(err)
	}
	if bound := own(r.get(t), usedBy); bound != "" {
		t.Error("it can start without a turn, as", bound)
	}
}
