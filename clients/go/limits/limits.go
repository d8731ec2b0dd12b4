// Package limits keeps limits of Willow as objects of Kubernetes, so that a team can have them in git. For each object of the kind
// Limit, there is a rule in Willow with the same name.
//
//	objects ─┐                          ┌─► rules and overrides in Willow
//	         ├─► compare ─► differences ┤
//	rules ───┘                          └─► the condition Ready of the objects
//
// All replicas look after the same rules, so one of them does it for all: see [keeper]. It does not look at one object after another.
// It compares all of them with a list of the rules, and this only if one of both has changed.
//
// See docs/kubernetes/limits.md.
package limits

import (
	"cmp"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	ctrl "sigs.k8s.io/controller-runtime"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/pod"
)

// kind is the kind of the objects. See manifests/crd.yaml.
var kind = schema.GroupVersionKind{Group: "willow.dev", Version: "v1alpha1", Kind: "Limit"}

// Options are those of the controller.
type Options struct {
	// The name of this Kubernetes cluster. It is shown to people who look at the locks of Willow.
	Cluster string
	// The queue of the rollouts in Willow. The same grant then covers the locks of both controllers. If it is isolated, its space has
	// the rules, too. The default is deployments.
	Queue string
	// Where the ConfigMap willow-limits is, which has the rules that this cluster has made. The default is the namespace of the pod, or
	// else willow-system.
	Namespace string
}

// Add adds the controller to a manager. It begins when the objects are defined in Kubernetes.
func Add(manager ctrl.Manager, servers *willow.Client, options Options) error {
	queue := cmp.Or(options.Queue, "deployments")
	return manager.Add(&keeper{
		queue:   queue,
		objects: manager.GetClient(), uncached: manager.GetAPIReader(), cache: manager.GetCache(),
		events: manager.GetEventRecorder("willow-limits"), servers: servers, now: time.Now, woken: make(chan struct{}, 1),
		namespace: cmp.Or(options.Namespace, pod.Namespace()),
		lock:      willow.KV{"cluster": options.Cluster, "kind": kind.Kind, "controller": queue},
	})
}
