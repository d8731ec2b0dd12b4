package deployments

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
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

// errNameMayReturn says that the name is free, but perhaps only because Willow was down or has lost data.
var errNameMayReturn = errors.New("another Kubernetes cluster has had the same name, and has a minute to take it again")

// errNoIdentity says that the controller cannot find out which Kubernetes cluster it is in.
var errNoIdentity = errors.New("the API server fails to return the namespace kube-system")

// returnTime is how long a cluster that was refused leaves a free name to its last owner.
const returnTime = time.Minute

// clusterName reserves the name of this Kubernetes cluster in Willow. Clusters with one name would remove each other's items.
//
// All replicas share a lock, with the uid of the namespace kube-system as its owner. The name belongs to the oldest holder's cluster.
// Nobody releases the lock, so that a cluster keeps its name for [turnLease] while its controller restarts.
type clusterName struct {
	mu  sync.Mutex
	uid string
	// unreadable is when the uid could last not be read.
	unreadable time.Time
	// freeSince is when a replica without a session began to find the name free.
	freeSince time.Time
	lock      willow.ID
	session   willow.SessionID
	// acquired is when this replica has last got the lock anew.
	acquired, renewed time.Time
}

// mayHaveLapsed reports whether a long outage may have ended the locks of all names, and other clusters may not have returned yet.
func (n *clusterName) mayHaveLapsed() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.uid != "" && (time.Since(n.acquired) < regainTime || time.Since(n.renewed) > turnLease/2)
}

// clusterLock returns the key values of a lock of all kinds in this cluster.
func (r *rollouts) clusterLock(purpose string) willow.KV {
	return willow.KV{"controller": r.queue.Name(), "cluster": r.restores.cluster, "purpose": purpose}
}

// reserveName fails unless this cluster may change the items with its name. Without a uid, it may. Once it has succeeded, it no longer
// needs Kubernetes.
func (r *rollouts) reserveName(ctx context.Context) error {
	name := &r.name
	name.mu.Lock()
	defer name.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	if err := name.identify(ctx, r.live); err != nil || name.uid == "" {
		return err
	}
	owner, err := r.ownerOfName(ctx)
	if err != nil || owner != "" || name.freeSince.IsZero() {
		name.freeSince = time.Now()
	}
	isFirst := name.session == ""
	if err == nil && owner == "" && isFirst && time.Since(name.freeSince) < returnTime && r.wasRefused(ctx) {
		return errNameMayReturn
	}
	if err == nil && (owner == "" || owner == name.uid && time.Since(name.renewed) >= turnLease/10) {
		if err = r.holdName(ctx); err == nil {
			owner, err = r.ownerOfName(ctx)
		}
	}
	switch {
	case err != nil:
		return err
	case owner == "":
		return willow.ErrLockNotFound
	case owner == name.uid:
		if isFirst {
			r.noteRefusal(ctx, false)
		}
		return nil
	}
	if name.session != "" {
		// If this fails, the older holders still go first.
		_, _ = r.servers.Sessions().End(ctx, name.session)
	}
	r.noteRefusal(ctx, true)
	return fmt.Errorf("%w %q in Willow: its namespace kube-system has the uid %s, and not %s. Set another `cluster` for the one that was added "+
		"last. If the other is gone, wait ten minutes, or run: willow lock force-release %s", errNameTaken, r.restores.cluster, owner, name.uid, name.lock)
}

// ownerOfName returns a uid, or nothing if the name is free.
func (r *rollouts) ownerOfName(ctx context.Context) (string, error) {
	page, err := r.servers.Locks().Query(ctx, &willow.Search{Where: whereEqual(r.clusterLock("name")), Limit: 1})
	if err != nil || len(page.Items) == 0 || len(page.Items[0].Holders) == 0 {
		return "", err
	}
	r.name.lock = page.Items[0].ID
	return page.Items[0].Holders[0].Owner, nil
}

// holdName acquires the lock, or renews it.
func (r *rollouts) holdName(ctx context.Context) error {
	name := &r.name
	if name.session != "" {
		_, err := r.servers.Locks().Heartbeat(ctx, name.lock, willow.HeldLockRequest{Session: name.session})
		if err == nil {
			name.renewed = time.Now()
		}
		if !isRefusedByWillow(err) {
			return err
		}
	}
	request := willow.AcquireRequest{KeyValues: r.clusterLock("name"), Mode: willow.LockModeShared, Owner: name.uid, TTL: willow.MillisOf(turnLease)}
	reply, err := r.servers.Locks().Acquire(ctx, request)
	if err != nil {
		return err
	}
	name.lock, name.session, name.acquired, name.renewed = reply.Locks[0].Lock, reply.Session, time.Now(), time.Now()
	return nil
}

// refusedKey is in the record while another cluster is the last known owner of the name.
func (r *restores) refusedKey() string { return "_refused." + r.key() }

// wasRefused is false if the record cannot be read, because rollouts must be able to regain their slots without it.
func (r *rollouts) wasRefused(ctx context.Context) bool {
	record, _ := r.restores.fetchSoon(ctx)
	return r.restores.saysRefused(record)
}

func (r *restores) saysRefused(record *unstructured.Unstructured) bool {
	text, _, _ := unstructured.NestedString(record.Object, "data", r.refusedKey())
	return text == "true"
}

// fetchSoon leaves time for the requests that follow it.
func (r *restores) fetchSoon(ctx context.Context) (*unstructured.Unstructured, error) {
	ctx, cancel := context.WithTimeout(ctx, compareEvery/2)
	defer cancel()
	return r.fetch(ctx)
}

// noteRefusal updates the record if it can. The next start tries again.
func (r *rollouts) noteRefusal(ctx context.Context, isRefused bool) {
	if record, err := r.restores.fetchSoon(ctx); client.IgnoreNotFound(err) == nil && r.restores.saysRefused(record) != isRefused {
		_ = r.restores.store(ctx, record, map[string]string{r.restores.refusedKey(): strconv.FormatBool(isRefused)})
	}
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
	if err != nil {
		return fmt.Errorf("%w: %w", errNoIdentity, err)
	}
	n.uid = string(namespace.GetUID())
	return nil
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
