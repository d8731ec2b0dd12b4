package deployments

import (
	"context"
	"errors"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	willow "github.com/willow-project/willow/clients/go"
)

// A record of an earlier release has no id of Willow's cluster, and a record can be lost or unwritable. The only sign of an empty Willow is
// then that the queue is missing, so the controller looks before it creates the queue.

// owedLease is how long a lock remembers a freeze if no controller runs.
const owedLease = 30 * 24 * time.Hour

// prepare wraps each creation of the queue. No replica takes items before it has succeeded.
//
//	no queue ─► acquire a lock that says that a freeze is owed ─► create the queue ─► taint it ─► release the lock
//
// Any replica can do the last steps, so such a lock has its session as a key.
func (r *restores) prepare(ctx context.Context, create func(context.Context) error) error {
	if err := r.reserveName(ctx); err != nil {
		return err
	}
	isEmpty, err := r.seemsEmpty(ctx)
	if isEmpty {
		err = r.oweFreeze(ctx)
	}
	if err != nil {
		return err
	}
	if err := create(ctx); err != nil {
		return err
	}
	return r.freezeIfOwed(ctx)
}

func (r *restores) oweFreeze(ctx context.Context) error {
	session, err := r.servers.Sessions().Create(ctx, willow.CreateSessionRequest{})
	if err != nil {
		return err
	}
	lock := r.clusterLock("freeze")
	lock["session"] = string(session.Session)
	_, err = r.servers.Locks().Acquire(ctx, willow.AcquireRequest{KeyValues: lock, Session: session.Session, TTL: willow.MillisOf(owedLease)})
	return err
}

func (r *restores) freezeIfOwed(ctx context.Context) error {
	owed, err := r.servers.Locks().Query(ctx, &willow.Search{Where: whereEqual(r.clusterLock("freeze")), Limit: mostSettled})
	if err != nil || len(owed.Items) == 0 {
		return err
	}
	r.addsTaints.Store(true)
	if err := r.freeze(ctx, ""); err != nil {
		return err
	}
	for _, lock := range owed.Items {
		session, _ := lock.KeyValues["session"].(string)
		// Another replica may have been faster.
		if _, err := r.servers.Sessions().End(ctx, willow.SessionID(session)); err != nil && !errors.Is(err, willow.ErrSessionExpired) {
			return err
		}
	}
	return nil
}

// seemsEmpty reports whether Willow may have lost its data, although [restores.check] cannot tell.
func (r *restores) seemsEmpty(ctx context.Context) (bool, error) {
	r.mu.Lock()
	isKnown := r.known.cluster != ""
	r.mu.Unlock()
	if isKnown {
		return false, nil
	}
	current, err := r.readState(ctx)
	if err != nil || current.queue != nil || current.cluster == "" {
		return false, err
	}
	record, err := r.fetchIfPossible(ctx)
	if err != nil {
		return false, err
	}
	stored := originIn(record, r.key())
	if stored.cluster != "" || namesCluster(record, current.cluster) {
		return false, nil
	}
	if stored != (origin{}) {
		return true, nil
	}
	if hadTurns, _ := r.hasHadTurns(ctx, roundTimeout); !hadTurns {
		return false, nil
	}
	// In a first installation, a faster replica may have given these turns.
	current, err = r.readState(ctx)
	return err == nil && current.queue == nil, err
}

// namesCluster reports whether the record has this id for any queue, for example from before the queue got another name.
func namesCluster(record *unstructured.Unstructured, cluster willow.ID) bool {
	fields, _, _ := unstructured.NestedStringMap(record.Object, "data")
	for key, value := range fields {
		if strings.HasPrefix(key, clusterKey("")) && strings.HasSuffix(value, ", "+string(cluster)) {
			return true
		}
	}
	return false
}
