package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/controller/e2e/cluster"
	"github.com/willow-project/willow/clients/go/deployments"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// rolloutTime is how long the replacement of pods takes in this test.
const rolloutTime = 300 * time.Millisecond

// lookalike has the fields of a Deployment that matter here.
var lookalike = deployments.Kind{
	GroupVersionKind: schema.GroupVersionKind{Group: "e2e.willow.dev", Version: "v1", Kind: "Rollout"},
	StopField:        deployments.Deployment.StopField, Progress: deployments.Deployment.Progress,
}

// rollouts plays the people who deploy, and the part of Kubernetes that replaces pods.
type rollouts struct {
	t       *testing.T
	objects client.Client
	mu      sync.Mutex
	// running has the objects whose pods are being replaced, by namespace, and most how many there were at once.
	running map[string]map[string]time.Time
	most    map[string]int
}

// deploy creates an object, or gives it a new version. It is held back, as the policy does it.
func (r *rollouts) deploy(namespace, name string, version int) {
	r.t.Helper()
	object := &unstructured.Unstructured{}
	object.SetGroupVersionKind(lookalike.GroupVersionKind)
	key := client.ObjectKey{Namespace: namespace, Name: name}
	for {
		err := r.objects.Get(r.t.Context(), key, object)
		isNew := client.IgnoreNotFound(err) == nil && err != nil
		object.SetNamespace(namespace)
		object.SetName(name)
		object.SetLabels(map[string]string{deployments.Label: "yes"})
		object.SetAnnotations(map[string]string{deployments.Held: "true"})
		object.Object["spec"] = map[string]any{"paused": true, "replicas": int64(1), "version": int64(version)}
		if isNew {
			err = r.objects.Create(r.t.Context(), object)
		} else {
			err = r.objects.Update(r.t.Context(), object)
		}
		if err == nil {
			return
		}
		if r.t.Context().Err() != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *rollouts) removeLabel(namespace, name string) {
	r.t.Helper()
	object := &unstructured.Unstructured{}
	object.SetGroupVersionKind(lookalike.GroupVersionKind)
	object.SetNamespace(namespace)
	object.SetName(name)
	patch := client.RawPatch(types.MergePatchType, []byte(`{"metadata": {"labels": null}}`))
	if err := r.objects.Patch(r.t.Context(), object, patch); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rollouts) list(ctx context.Context) []unstructured.Unstructured {
	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(lookalike.GroupVersionKind)
	// While the test ends, there may be no server.
	_ = r.objects.List(ctx, list)
	return list.Items
}

// replacePods sets the status of objects that are not paused, after some time.
func (r *rollouts) replacePods(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		for _, object := range r.list(ctx) {
			isPaused, _, _ := unstructured.NestedBool(object.Object, "spec", "paused")
			isDone, _ := lookalike.Progress(&object)
			if isPaused {
				r.stop(object.GetNamespace(), object.GetName())
			}
			if !isPaused && !isDone && r.isOver(object.GetNamespace(), object.GetName()) {
				object.Object["status"] = map[string]any{
					"observedGeneration": object.GetGeneration(), "replicas": int64(1), "updatedReplicas": int64(1),
					"availableReplicas": int64(1),
				}
				_ = r.objects.Status().Update(ctx, &object)
			}
		}
	}
}

// isOver notes that the pods of an object are being replaced, and reports whether that is over.
func (r *rollouts) isOver(namespace, name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running[namespace] == nil {
		r.running[namespace] = map[string]time.Time{}
	}
	began, runs := r.running[namespace][name]
	if !runs {
		r.running[namespace][name] = time.Now()
		r.most[namespace] = max(r.most[namespace], len(r.running[namespace]))
		return false
	}
	if time.Since(began) < rolloutTime {
		return false
	}
	delete(r.running[namespace], name)
	return true
}

// stop notes that an object was paused during its rollout.
func (r *rollouts) stop(namespace, name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.running[namespace], name)
}

// takeMost returns how many rollouts a namespace had at the same time since the last call.
func (r *rollouts) takeMost(namespace string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer delete(r.most, namespace)
	return r.most[namespace]
}

// waitUntil waits until all objects of a namespace are as they should be.
func (r *rollouts) waitUntil(what, namespace string, is func(object *unstructured.Unstructured) bool) {
	r.t.Helper()
	for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		var others []string
		for _, object := range r.list(r.t.Context()) {
			if object.GetNamespace() == namespace && !is(&object) {
				others = append(others, fmt.Sprint(object.Object))
			}
		}
		if len(others) == 0 {
			return
		}
		if time.Since(began) > time.Minute {
			r.t.Fatalf("timed out waiting for %s in %s: %v", what, namespace, others)
		}
	}
}

func isRolledOut(object *unstructured.Unstructured) bool {
	isPaused, _, _ := unstructured.NestedBool(object.Object, "spec", "paused")
	isDone, _ := lookalike.Progress(object)
	return isDone && !isPaused
}

func startDeployments(t *testing.T, kubernetes *cluster.Cluster, servers *willow.Client) *rollouts {
	createCRD(t, kubernetes, lookalike.GroupVersionKind, "rollouts")
	manager, err := newManager(kubernetes.Config(), lookalike.GroupVersionKind)
	if err != nil {
		t.Fatal(err)
	}
	if err := deployments.Add(managerWithWebhook{manager}, servers, deployments.Options{Cluster: "main", Kind: lookalike}); err != nil {
		t.Fatal(err)
	}
	objects, err := client.New(kubernetes.Config(), client.Options{Mapper: cluster.Mapper(lookalike.GroupVersionKind)})
	if err != nil {
		t.Fatal(err)
	}
	r := &rollouts{t: t, objects: objects, running: map[string]map[string]time.Time{}, most: map[string]int{}}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := manager.Start(ctx); err != nil {
			t.Error(err)
		}
	})
	running.Go(func() { r.replacePods(ctx) })
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return r
}

func TestRolloutsWaitInLine(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	r := startDeployments(t, cluster.Start(t), servers)
	ctx, queue := t.Context(), servers.Queue("deployments")
	rule, err := servers.Rules().Create(ctx, willow.CreateRuleRequest{
		Name: "per-namespace", KeyValues: willow.KV{"kind": willow.Any, "namespace": willow.Any}, Limit: 1,
	})
	if err != nil {
		t.Fatal(err)
	}

	// One at a time, and always the newest version.
	for version := range 3 {
		for i := range 4 {
			r.deploy("shop", fmt.Sprint("web-", i), version)
		}
	}
	r.waitUntil("all rollouts", "shop", isRolledOut)
	if most := r.takeMost("shop"); most != 1 {
		t.Errorf("%d rollouts at once, and the limit was 1", most)
	}

	// The limit changes while others wait.
	for i := range 9 {
		r.deploy("shop", fmt.Sprint("api-", i), 1)
	}
	update := willow.UpdateRuleRequest{Limit: 3, Mode: willow.RuleModeEnforce}
	if _, err := servers.Rules().Update(ctx, string(rule.ID), update); err != nil {
		t.Fatal(err)
	}
	r.waitUntil("all rollouts", "shop", isRolledOut)
	if most := r.takeMost("shop"); most < 2 || most > 3 {
		t.Errorf("%d rollouts at once, and the new limit was 3", most)
	}

	// A frozen namespace waits, and says why.
	frozen := willow.Query(`namespace = "prod"`)
	taint := willow.TaintChannelsRequest{Query: frozen, Taints: []willow.Taint{{Key: "frozen", Effect: willow.TaintEffectNoSchedule}}}
	if _, err := queue.Taint(ctx, taint); err != nil {
		t.Fatal(err)
	}
	r.deploy("prod", "web", 1)
	r.waitUntil("the reason", "prod", func(object *unstructured.Unstructured) bool {
		return strings.Contains(object.GetAnnotations()[deployments.Waiting], "frozen by the taint frozen")
	})
	// Without its label, an object need not wait. Nothing of the queue stays in it.
	r.removeLabel("prod", "web")
	r.waitUntil("the end of the pause", "prod", func(object *unstructured.Unstructured) bool {
		return isRolledOut(object) && len(object.GetAnnotations()) == 0
	})
	r.deploy("prod", "web", 2)
	if _, err := queue.Taint(ctx, willow.TaintChannelsRequest{Query: frozen, Taints: []willow.Taint{}}); err != nil {
		t.Fatal(err)
	}
	r.waitUntil("the rollout", "prod", isRolledOut)

	// A rollout that cannot begin says why.
	r.deploy(refusedNamespace, "web", 1)
	r.waitUntil("the reason of the failure", refusedNamespace, func(object *unstructured.Unstructured) bool {
		return strings.Contains(object.GetAnnotations()[deployments.Waiting], "has failed, and is tried again later: "+refusal)
	})
}
