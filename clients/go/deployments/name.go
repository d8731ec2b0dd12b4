package deployments

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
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

// earlierOwner follows the uid of a cluster that had the name before Willow lost data.
const earlierOwner = " (had the name before)"

// clusterName reserves the name of this Kubernetes cluster in Willow. Clusters with one name would remove each other's items.
//
// All replicas share a lock, with the uid of the namespace kube-system as its owner. The name belongs to the oldest holder's cluster, but
// an [earlierOwner] goes first. Nobody releases the lock, so that a cluster keeps its name for [turnLease] while its controller restarts.
type clusterName struct {
	mu  sync.Mutex
	uid string
	// unreadable is when the uid could last not be read.
	unreadable time.Time
	lock       willow.ID
	session    willow.SessionID
	renewed    time.Time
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
	owner, err := r.ownerOfName(ctx)
	if err != nil || owner == name.uid && time.Since(name.renewed) < turnLease/10 {
		return err
	}
	if err := r.holdName(ctx); err != nil {
		return err
	}
	if owner, err = r.ownerOfName(ctx); err != nil || owner == name.uid {
		return err
	}
	// If this fails, the other holders still go first.
	_, _ = r.servers.Sessions().End(ctx, name.session)
	name.session = ""
	if owner == "" {
		return willow.ErrLockNotFound
	}
	return fmt.Errorf("%w %q in Willow: its namespace kube-system has the uid %s, and not %s. Set another `cluster` for the one that was added last. "+
		"If the other is gone, wait ten minutes, or run: willow lock force-release %s", errNameTaken, r.restores.cluster, owner, name.uid, name.lock)
}

// ownerOfName returns a uid, or nothing if the name is free.
func (r *rollouts) ownerOfName(ctx context.Context) (string, error) {
	page, err := r.servers.Locks().Query(ctx, &willow.Search{Where: whereEqual(r.clusterLock("name")), Limit: 1})
	if err != nil || len(page.Items) == 0 || len(page.Items[0].Holders) == 0 {
		return "", err
	}
	holders := page.Items[0].Holders
	at := slices.IndexFunc(holders, func(holder willow.Holder) bool { return strings.HasSuffix(holder.Owner, earlierOwner) })
	return strings.TrimSuffix(holders[max(0, at)].Owner, earlierOwner), nil
}

// holdName acquires the lock, or renews it.
func (r *rollouts) holdName(ctx context.Context) error {
	name, owner := &r.name, r.name.uid
	if name.session != "" {
		// A forced release leaves the session.
		_, err := r.servers.Locks().Heartbeat(ctx, name.lock, willow.HeldLockRequest{Session: name.session})
		if err == nil {
			name.renewed = time.Now()
		}
		if !isRefusedByWillow(err) {
			return err
		}
	}
	if isEarlier, err := r.restores.hadNameBefore(ctx); err != nil {
		return err
	} else if isEarlier {
		owner += earlierOwner
	}
	request := willow.AcquireRequest{KeyValues: r.clusterLock("name"), Mode: willow.LockModeShared, Owner: owner, TTL: willow.MillisOf(turnLease)}
	reply, err := r.servers.Locks().Acquire(ctx, request)
	if err != nil {
		return err
	}
	name.lock, name.session, name.renewed = reply.Locks[0].Lock, reply.Session, time.Now()
	return nil
}

// refusedKey has the origin in the record at the time when another cluster had the name.
func (r *restores) refusedKey() string { return "_refused." + r.key() }

// hadNameBefore reports whether this cluster has last worked with other data than Willow has now.
func (r *restores) hadNameBefore(ctx context.Context) (bool, error) {
	current, err := r.readState(ctx)
	if err != nil {
		return false, err
	}
	record, err := r.fetchIfPossible(ctx)
	refused, _, _ := unstructured.NestedString(record.Object, "data", r.refusedKey())
	stored := originIn(record, r.key())
	r.mu.Lock()
	defer r.mu.Unlock()
	return current.replaces(r.known) || current.replaces(stored) && refused != stored.String(), err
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

// sayNameTaken tells the record and the queued objects, because the controller is about to stop.
func (r *rollouts) sayNameTaken(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	// The log has the cause in any case.
	record, _ := r.restores.fetch(ctx)
	if stored := originIn(record, r.restores.key()); stored != (origin{}) {
		_ = r.restores.store(ctx, record, map[string]string{r.restores.refusedKey(): stored.String()})
	}
	objects, _ := r.cached(ctx)
	for i := range objects {
		if isHeld(r.kind, &objects[i]) {
			_ = r.annotate(ctx, objects[i].DeepCopy(), outagePrefix+errNameTaken.Error()+"; see the log of the controller")
		}
	}
}
