package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
	willowqueue "github.com/willow-project/willow/clients/go/controller"
	"github.com/willow-project/willow/clients/go/controller/e2e/cluster"
	"github.com/willow-project/willow/clients/go/deployments"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// afterLease is longer than the lease by which replicas notice that another one has crashed.
const afterLease = 13 * time.Second

// runRollouts runs a replica of the deployments controller until it is stopped.
func runRollouts(name string) error {
	servers, err := willow.New(os.Getenv(willowVariable))
	if err != nil {
		return err
	}
	manager, err := newManager(cluster.ConfigOf(), lookalike.GroupVersionKind)
	if err != nil {
		return err
	}
	options := deployments.Options{
		Cluster: "main", Kind: lookalike, QueueOptions: []willowqueue.Option{willowqueue.ReplicaName(name)},
	}
	if err := deployments.Add(manager, servers, options); err != nil {
		return err
	}
	return manager.Start(ctrl.SetupSignalHandler())
}

// finish does what Kubernetes does when all pods of an object are new.
func (r *rollouts) finish(namespace, name string) {
	r.t.Helper()
	object := &unstructured.Unstructured{}
	object.SetGroupVersionKind(lookalike.GroupVersionKind)
	if err := r.objects.Get(r.t.Context(), client.ObjectKey{Namespace: namespace, Name: name}, object); err != nil {
		r.t.Fatal(err)
	}
	object.Object["status"] = map[string]any{
		"observedGeneration": object.GetGeneration(), "replicas": int64(1), "updatedReplicas": int64(1), "availableReplicas": int64(1),
	}
	if err := r.objects.Status().Update(r.t.Context(), object); err != nil {
		r.t.Fatal(err)
	}
}

// released returns the objects of a namespace that had their turn.
func (r *rollouts) released(namespace string) []string {
	var names []string
	for _, object := range r.list(r.t.Context()) {
		isPaused, _, _ := unstructured.NestedBool(object.Object, "spec", "paused")
		if object.GetNamespace() == namespace && !isPaused {
			names = append(names, object.GetName())
		}
	}
	return names
}

// consumer returns the replica that has the only rollout in a namespace.
func consumer(t *testing.T, queue *willow.Queue, namespace string) string {
	t.Helper()
	where := map[string]willow.Tests{"namespace": {Eq: namespace}}
	page, err := queue.Query(t.Context(), &willow.Search{Where: where}, willow.InStates(willow.ItemStateInFlight))
	if err != nil || len(page.Items) != 1 {
		t.Fatalf("not one rollout: %v, %v", page, err)
	}
	return page.Items[0].Consumer
}

// waitForReplicas waits until so many replicas share the work.
func waitForReplicas(t *testing.T, servers *willow.Client, count int) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		page, err := servers.Locks().Query(t.Context(), willow.Query(`controller = "deployments"`))
		// The other lock elects the replica that reports.
		isShared := func(lock willow.LockInfo) bool { return lock.KeyValues["reports"] == nil && len(lock.Holders) == count }
		if err == nil && slices.ContainsFunc(page.Items, isShared) {
			return
		}
		if time.Since(began) > time.Minute {
			t.Fatalf("there are not %d replicas: %+v, %v", count, page, err)
		}
	}
}

func TestRolloutsKeepTheirPlacesWithoutTheirReplica(t *testing.T) {
	kubernetes, server := cluster.Start(t), willowtest.Start(t)
	servers := server.Client(t)
	createCRD(t, kubernetes, lookalike.GroupVersionKind, "rollouts")
	objects, err := client.New(kubernetes.Config(), client.Options{Mapper: cluster.Mapper(lookalike.GroupVersionKind)})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := servers.Rules().Create(t.Context(), willow.CreateRuleRequest{
		Name: "per-namespace", KeyValues: willow.KV{"kind": willow.Any, "namespace": willow.Any}, Limit: 1,
	}); err != nil {
		t.Fatal(err)
	}
	controllers := &replicas{t: t, running: map[string]*exec.Cmd{}, environment: append(kubernetes.Environment(),
		willowVariable+"="+server.URL, rolloutsVariable+"=yes")}
	controllers.start()
	for _, test := range []struct {
		name   string
		others int
		signal os.Signal
	}{
		{"crash", 1, syscall.SIGKILL},
		{"orderly", 1, syscall.SIGTERM},
		{"crash-of-all", 0, syscall.SIGKILL},
		{"restart-of-all", 0, syscall.SIGTERM},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := &rollouts{t: t, objects: objects}
			for len(controllers.running) <= test.others {
				controllers.start()
			}
			waitForReplicas(t, servers, len(controllers.running))
			r.deploy(test.name, "a", 1)
			r.waitUntil("the first turn", test.name, func(*unstructured.Unstructured) bool { return len(r.released(test.name)) == 1 })
			// Each replica works on a part of them.
			for i := range 6 {
				r.deploy(test.name, fmt.Sprint("b-", i), 1)
			}
			has := consumer(t, servers.Queue("deployments"), test.name)
			for name := range controllers.running {
				if name == has || test.others == 0 {
					controllers.stop(name, test.signal)
				}
			}
			if test.others == 0 {
				controllers.start()
			}
			for began := time.Now(); time.Since(began) < afterLease; time.Sleep(50 * time.Millisecond) {
				if released := r.released(test.name); !slices.Equal(released, []string{"a"}) {
					t.Fatalf("%s after the end of the replica that had the first rollout, there are %v", time.Since(began), released)
				}
			}
			r.finish(test.name, "a")
			for began := time.Now(); len(r.released(test.name)) < 2; time.Sleep(50 * time.Millisecond) {
				if time.Since(began) > time.Minute {
					t.Fatal("the next rollout does not begin")
				}
			}
		})
	}
}
