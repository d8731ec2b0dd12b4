package tryout

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

const (
	// good pods are ready after readyAfter, slow ones after slowAfter, and bad ones never.
	good, slow, bad       = "web:good", "web:slow", "web:bad"
	readyAfter, slowAfter = time.Second, 6 * time.Second
	// doneAfter is how long the pods of jobs run.
	doneAfter = 2 * time.Second
)

// A fakeNode plays the scheduler and the machines: it takes each pod, and says that it is ready after a while.
type fakeNode struct {
	kube kubernetes.Interface
	mu   sync.Mutex
	// taken has the pods that it has seen, and whether each of them is ready.
	taken map[types.UID]bool
	// rolling counts the pods that are not ready, by namespace and label "app". Each such app is in a rollout.
	rolling map[types.NamespacedName]map[types.UID]bool
	// most is how many apps were in a rollout at the same time: in each namespace, and under the name "" in all.
	most map[string]int
}

func startFakeNode(t testing.TB, kube kubernetes.Interface) *fakeNode {
	t.Helper()
	node := &core.Node{ObjectMeta: meta.ObjectMeta{Name: "fake"}}
	if _, err := kube.CoreV1().Nodes().Create(t.Context(), node, meta.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	fake := &fakeNode{
		kube: kube, taken: map[types.UID]bool{}, rolling: map[types.NamespacedName]map[types.UID]bool{}, most: map[string]int{},
	}
	factory := informers.NewSharedInformerFactory(kube, 0)
	_, err := factory.Core().V1().Pods().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(object any) { fake.see(t.Context(), object.(*core.Pod)) },
		UpdateFunc: func(_, object any) { fake.see(t.Context(), object.(*core.Pod)) },
		DeleteFunc: func(object any) {
			if pod, isPod := object.(*core.Pod); isPod {
				fake.count(pod, false)
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	factory.Start(t.Context().Done())
	return fake
}

// see deals with a pod that is new or has changed.
func (f *fakeNode) see(ctx context.Context, pod *core.Pod) {
	if pod.DeletionTimestamp != nil {
		f.count(pod, false)
		// A StatefulSet soon has another pod with this name.
		now := meta.DeleteOptions{GracePeriodSeconds: new(int64), Preconditions: meta.NewUIDPreconditions(string(pod.UID))}
		go f.retry(ctx, func() error { return f.kube.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, now) })
		return
	}
	f.count(pod, !isReady(pod))
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, isTaken := f.taken[pod.UID]; !isTaken {
		f.taken[pod.UID] = true
		go f.run(ctx, pod)
	}
}

func isReady(pod *core.Pod) bool {
	for _, condition := range pod.Status.Conditions {
		if condition.Type == core.PodReady {
			return condition.Status == core.ConditionTrue
		}
	}
	return false
}

// run binds a pod, and lets it become ready.
func (f *fakeNode) run(ctx context.Context, pod *core.Pod) {
	target := core.ObjectReference{Kind: "Node", Name: "fake"}
	f.retry(ctx, func() error {
		binding := &core.Binding{ObjectMeta: meta.ObjectMeta{Name: pod.Name, Namespace: pod.Namespace}, Target: target}
		return f.kube.CoreV1().Pods(pod.Namespace).Bind(ctx, binding, meta.CreateOptions{})
	})
	image := pod.Spec.Containers[0].Image
	switch {
	case strings.HasSuffix(image, "bad"):
		return
	case strings.HasSuffix(image, "slow"):
		time.Sleep(slowAfter)
	default:
		time.Sleep(readyAfter)
	}
	f.setStatus(ctx, pod, core.PodRunning, core.ConditionTrue)
	// After a restart of the API server, the informer lists all pods by name, so it may see a later rollout before the end of this one.
	f.count(pod, false)
	if pod.Spec.RestartPolicy != core.RestartPolicyAlways {
		time.Sleep(doneAfter)
		f.setStatus(ctx, pod, core.PodSucceeded, core.ConditionFalse)
	}
}

func (f *fakeNode) setStatus(ctx context.Context, pod *core.Pod, phase core.PodPhase, ready core.ConditionStatus) {
	patch := fmt.Sprintf(`{"status":{"phase":%q,"podIP":"10.0.0.1","conditions":[{"type":"Ready","status":%q,"lastTransitionTime":%q}]}}`,
		phase, ready, time.Now().UTC().Format(time.RFC3339))
	f.retry(ctx, func() error {
		_, err := f.kube.CoreV1().Pods(pod.Namespace).
			Patch(ctx, pod.Name, types.StrategicMergePatchType, []byte(patch), meta.PatchOptions{}, "status")
		return err
	})
}

// retry retries what fails because the API server is away, or because another client changes the pod at the same time.
func (f *fakeNode) retry(ctx context.Context, call func() error) {
	for range 30 {
		err := call()
		if err == nil || ctx.Err() != nil || apierrors.IsNotFound(err) {
			return
		}
		time.Sleep(time.Second)
	}
}

// count notes whether a pod is in flight.
func (f *fakeNode) count(pod *core.Pod, isOnItsWay bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	app := types.NamespacedName{Namespace: pod.Namespace, Name: pod.Labels["app"]}
	if !isOnItsWay {
		delete(f.rolling[app], pod.UID)
		if len(f.rolling[app]) == 0 {
			delete(f.rolling, app)
		}
		return
	}
	if f.rolling[app] == nil {
		f.rolling[app] = map[types.UID]bool{}
	}
	f.rolling[app][pod.UID] = true
	here := 0
	for other := range f.rolling {
		if other.Namespace == pod.Namespace {
			here++
		}
	}
	f.most[pod.Namespace], f.most[""] = max(f.most[pod.Namespace], here), max(f.most[""], len(f.rolling))
}

// mostAtOnce returns how many apps were in a rollout at the same time since the last call, in a namespace or in all ("").
func (f *fakeNode) mostAtOnce(namespace string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	most := f.most[namespace]
	f.most[namespace] = 0
	return most
}

// waitUntilIdle waits until no rollout runs.
func (f *fakeNode) waitUntilIdle(t testing.TB) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		f.mu.Lock()
		left := len(f.rolling)
		f.mu.Unlock()
		if left == 0 {
			return
		}
		if time.Since(began) > patience {
			t.Fatalf("%d rollouts of earlier situations still run", left)
		}
	}
}
