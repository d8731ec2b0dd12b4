package deployments

import (
	"errors"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/willow-project/willow/clients/go/willowtest"
)

// replicaIn returns a new replica in the Kubernetes cluster with this uid, which has a queued object.
func replicaIn(t *testing.T, server *willowtest.Server, uid types.UID) *rollouts {
	system := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: uid}}
	return replicaOf(t, server, fake.NewClientBuilder().WithObjects(system, refused("2")).Build())
}

func TestASecondClusterWithTheSameNameStops(t *testing.T) {
	server, _ := backedUp(t)
	first, twin, renamed := replicaIn(t, server, "one"), replicaIn(t, server, "two"), replicaIn(t, server, "two")
	renamed.restores.cluster, twin.surveyed = "other", make(chan struct{})
	for _, r := range []*rollouts{first, first, replicaIn(t, server, "one"), renamed} {
		if err := r.reserveName(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if err := twin.restores.prepare(t.Context(), nil); !errors.Is(err, errNameTaken) {
		t.Fatal("it takes items", err)
	}
	err := (&keeper{rollouts: twin}).Start(t.Context())
	if !errors.Is(err, errNameTaken) || !strings.Contains(twin.get(t).GetAnnotations()[Waiting], errNameTaken.Error()) {
		t.Fatal("it does not say why it stops", err)
	}

	_, cure, _ := strings.Cut(err.Error(), "or run: ")
	shell(t, server, cure)
	twin.name.freeSince = time.Now().Add(-returnTime)
	if err := twin.reserveName(t.Context()); err != nil || twin.wasRefused(t.Context()) {
		t.Error("the name is not free", err)
	}
	if err := first.reserveName(t.Context()); !errors.Is(err, errNameTaken) {
		t.Error("both have the name", err)
	}
}

func TestARefusedClusterLeavesAFreeNameToItsLastOwner(t *testing.T) {
	original, _ := backedUp(t)
	first, twin := replicaIn(t, original, "one"), replicaIn(t, original, "two")
	if err := errors.Join(first.reserveName(t.Context()), twin.reserveName(t.Context())); !errors.Is(err, errNameTaken) {
		t.Fatal(err)
	}
	empty, _ := backedUp(t)
	twin = replicaOf(t, empty, twin.objects)
	if err := twin.reserveName(t.Context()); !errors.Is(err, errNameMayReturn) {
		t.Fatal("the faster one gets the name", err)
	}
	// Its rollouts must regain their slots, even while its API server is down.
	first.servers, first.live = empty.Client(t), unreadable(errors.New("timeout"))
	if err := first.reserveName(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := twin.reserveName(t.Context()); !errors.Is(err, errNameTaken) {
		t.Error("both have the name", err)
	}
}
