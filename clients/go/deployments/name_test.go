package deployments

import (
	"errors"
	"strings"
	"testing"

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
	if err := twin.reserveName(t.Context()); err != nil {
		t.Error("the name is not free", err)
	}
	if err := first.reserveName(t.Context()); !errors.Is(err, errNameTaken) {
		t.Error("both have the name", err)
	}
}

func TestAClusterGetsItsNameBackAfterWillowHasLostItsData(t *testing.T) {
	original, _ := backedUp(t)
	first, twin := replicaIn(t, original, "one"), replicaIn(t, original, "two")
	if err := errors.Join(first.reserveName(t.Context()), first.restores.check(t.Context())); err != nil {
		t.Fatal(err)
	}
	// In the second round, both have a record.
	for range 2 {
		empty, _ := backedUp(t)
		first, twin = replicaOf(t, empty, first.objects), replicaOf(t, empty, twin.objects)
		for _, r := range []*rollouts{twin, first} {
			if err := errors.Join(r.reserveName(t.Context()), r.restores.check(t.Context())); err != nil {
				t.Fatal(err)
			}
		}
		twin.surveyed = make(chan struct{})
		if err := (&keeper{rollouts: twin}).Start(t.Context()); !errors.Is(err, errNameTaken) {
			t.Fatal("the faster one keeps the name", err)
		}
	}
}
