package deployments

import (
	"context"
	"errors"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

func TestAMissingQueueFreezesRolloutsUnlessTheRecordKnowsWillow(t *testing.T) {
	server, key := willowtest.Start(t), "deployments.main"
	overview, err := server.Client(t).Overview(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	id := notRestored + ", " + string(overview.ClusterID)
	for name, test := range map[string]struct {
		record map[string]string
		turn   string
		want   error
	}{
		"a first installation":      {nil, "", nil},
		"no record":                 {nil, "item/1-token", errRestored},
		"an earlier release":        {map[string]string{key: notRestored}, "", errRestored},
		"a damaged record":          {map[string]string{key: notRestored, clusterKey(key): "?"}, "", errRestored},
		"a deleted queue":           {map[string]string{key: notRestored, clusterKey(key): id}, "item/1-token", nil},
		"a queue with another name": {map[string]string{"old.main": notRestored, clusterKey("old.main"): id}, "item/1-token", nil},
	} {
		object, record := refused("2"), &corev1.ConfigMap{Data: test.record}
		object.SetAnnotations(map[string]string{Queue: "yes", Turn: test.turn})
		record.Namespace, record.Name = "willow-system", recordName
		objects := fake.NewClientBuilder().WithObjects(object, record).Build()
		r := replicaOf(t, server, objects)
		// The first replica crashes before the taint.
		lost := errors.New("lost")
		create := func(ctx context.Context) error {
			_, err := r.queue.Create(ctx, willow.CreateQueueRequest{})
			return errors.Join(err, lost)
		}
		if err := r.restores.prepare(t.Context(), create); !errors.Is(err, lost) {
			t.Fatal(name, err)
		}
		if err := replicaOf(t, server, objects).restores.prepare(t.Context(), func(context.Context) error { return nil }); err != nil {
			t.Fatal(name, err)
		}
		if err := replicaOf(t, server, objects).restores.admit(t.Context(), object); !errors.Is(err, test.want) {
			t.Error(name, err)
		}
		shell(t, server, "willow queue delete deployments")
	}
}

func TestOnlyAControllerThatHasReachedWillowLeavesATraceOfIt(t *testing.T) {
	server, _ := backedUp(t)
	object := runs()
	object.SetAnnotations(map[string]string{Queue: "yes"})
	r := replicaOf(t, server, fake.NewClientBuilder().WithObjects(object).WithStatusSubresource(object).Build())
	for _, isDue := range []bool{false, true} {
		if _, err := (&leftovers{r}).Reconcile(t.Context(), request); err != nil || hasUsedWillow(*r.get(t)) != isDue {
			t.Fatal(isDue, err)
		}
		if err := r.restores.check(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestASlowReplicaDoesNotFreezeAFirstInstallation(t *testing.T) {
	server, object := willowtest.Start(t), refused("2")
	object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token"})
	list := func(ctx context.Context, objects client.WithWatch, list client.ObjectList, options ...client.ListOption) error {
		shell(t, server, "willow queue create deployments")
		return objects.List(ctx, list, options...)
	}
	r := replicaOf(t, server, fake.NewClientBuilder().WithObjects(object).WithInterceptorFuncs(interceptor.Funcs{List: list}).Build())
	if isEmpty, err := r.restores.seemsEmpty(t.Context()); isEmpty || err != nil {
		t.Error("it takes the turn of another replica for that of an earlier Willow", err)
	}
}
