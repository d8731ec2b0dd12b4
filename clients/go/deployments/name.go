package deployments

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// errNameTaken stops the controller.
var errNameTaken = errors.New("another Kubernetes cluster has the same name")

// clusterName reserves the name of this Kubernetes cluster in Willow. Clusters with one name would remove each other's items.
//
// All replicas share a lock, with the uid of the namespace kube-system as its owner. The name belongs to the oldest holder's cluster.
// Nobody releases the lock, so that a cluster keeps its name for [turnLease] while its controller restarts.
type clusterName struct {
	mu  sync.Mutex
	uid string
	// unreadable is when the uid could last not be read.
	unreadable time.Time
	lock       willow.ID
	session    willow.SessionID
}

// clusterLock returns the key values of a lock of all kinds in this cluster.
func (r *rollouts) clusterLock(purpose string) willow.KV {
	return willow.KV{"controller": r.queue.Name(), "cluster": r.restores.cluster, "purpose": purpose}
}

// reserveName fails unless this cluster may change the items with its name. Without a uid, it may.
func (r *rollouts) reserveName(ctx context.Context) error {
	name := &r.name
	name.mu.Lock()
	defer name.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	if err := name.identify(ctx, r.live); err != nil || name.uid == "" {
		return err
	}
	locks := r.servers.Locks()
	if name.session != "" {
		_, err := locks.Heartbeat(ctx, name.lock, willow.HeldLockRequest{Session: name.session})
		if !isRefusedByWillow(err) {
			return err
		}
		name.session = ""
	}
	reply, err := locks.Acquire(ctx, willow.AcquireRequest{
		Locks: []willow.LockSpec{{KeyValues: r.clusterLock("name"), Mode: willow.LockModeShared}}, Owner: name.uid, TTL: willow.MillisOf(turnLease),
	})
	if err != nil {
		return err
	}
	lock, err := locks.Get(ctx, reply.Locks[0].Lock)
	if err == nil && len(lock.Holders) == 0 {
		err = willow.ErrLockNotFound
	}
	if err == nil && lock.Holders[0].Owner == name.uid {
		name.lock, name.session = lock.ID, reply.Session
		return nil
	}
	// If this fails, the older holders still decide.
	_, _ = r.servers.Sessions().End(ctx, reply.Session)
	if err != nil {
		return err
	}
	return fmt.Errorf("%w %q in Willow: its namespace kube-system has the uid %s, and not %s. Set another `cluster` in the chart. If that cluster is "+
		"gone, wait ten minutes, or run: willow lock force-release %s", errNameTaken, r.restores.cluster, lock.Holders[0].Owner, name.uid, lock.ID)
}

// isRefusedByWillow reports whether a retry would get the same response.
func isRefusedByWillow(err error) bool {
	var refused *willow.Error
	return errors.As(err, &refused) && refused.Status < http.StatusInternalServerError
}

// identify reads the uid, if the API server has it and allows this.
func (n *clusterName) identify(ctx context.Context, live client.Reader) error {
	if n.uid != "" || time.Since(n.unreadable) < forbiddenPause {
		return nil
	}
	// The scheme of the manager need not have the type of a namespace.
	namespace := &unstructured.Unstructured{}
	namespace.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("Namespace"))
	err := live.Get(ctx, client.ObjectKey{Name: metav1.NamespaceSystem}, namespace)
	if meta.IsNoMatchError(err) || apierrors.IsNotFound(err) || processRefusals.say(ctx, err) || apierrors.IsForbidden(err) {
		n.unreadable = time.Now()
		return nil
	}
	n.uid = string(namespace.GetUID())
	return err
}

// sayNameTaken tells the queued objects, because the controller is about to stop.
func (r *rollouts) sayNameTaken(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	// The log has the cause in any case.
	objects, _ := r.cached(ctx)
	for i := range objects {
		if isHeld(r.kind, &objects[i]) {
			_ = r.annotate(ctx, objects[i].DeepCopy(), outagePrefix+errNameTaken.Error()+"; see the log of the controller")
		}
	}
}
