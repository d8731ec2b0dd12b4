package deployments

import (
	"testing"

	willow "github.com/willow-project/willow/clients/go"
)

func TestAnAnnouncementOutlastsItsItemAndItsController(t *testing.T) {
	server, r, _ := withoutSlot(t)
	keeper := &keeper{rollouts: r}
	shell(t, server, "willow item enqueue deployments cluster=main kind=Deployment namespace=shop name=web --priority 200")
	for range 2 {
		if err := keeper.regainSlots(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
	}
	shell(t, server, "willow queue purge deployments --query 'cluster = \"main\"'")
	if announced, err := r.waitingForSlots(t.Context()); err != nil || len(announced) != 1 {
		t.Fatal("others take its slot after a purge", announced, err)
	}
	locks, err := r.servers.Locks().Query(t.Context(), &willow.Search{Where: whereEqual(r.standInLock())})
	if err != nil || len(locks.Items[0].Holders) != 1 || locks.Items[0].Holders[0].ExpiresIn.Duration() < turnLease/2 {
		t.Fatal("others take its slot if its controller stops", locks, err)
	}
	abandoned := locks.Items[0]
	abandoned.Holders[0].HeldFor, abandoned.Holders[0].ExpiresIn = willow.MillisOf(turnLease/2), willow.MillisOf(turnLease/2)
	if r.isLeftOver(t.Context(), abandoned) {
		t.Error("no controller could have withdrawn it")
	}
	if err := keeper.announce(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	if announced, err := r.waitingForSlots(t.Context()); err != nil || len(announced) > 0 {
		t.Error("others wait for a rollout that has ended", announced, err)
	}
}
