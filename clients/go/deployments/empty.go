package deployments

import (
	"context"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// A record of an earlier release has no id of Willow's cluster, and a record can be lost or unwritable. The only sign of an empty Willow is
// then that the queue is missing, so the controller looks before it creates the queue.

// prepare wraps each creation of the queue. No replica takes items before it has succeeded.
func (r *restores) prepare(ctx context.Context, create func(context.Context) error) error {
	if err := r.reserveName(ctx); err != nil {
		return err
	}
	// Other replicas must not find the queue without its taint.
	return r.servers.WithLock(ctx, r.clusterLock("create the queue"), func(ctx context.Context, _ *willow.Lock) error {
		if !r.owesFreeze.Load() {
			isEmpty, err := r.seemsEmpty(ctx)
			if err != nil {
				return err
			}
			r.owesFreeze.Store(isEmpty)
		}
		if err := create(ctx); err != nil || !r.owesFreeze.Load() {
			return err
		}
		err := r.freeze(ctx, "")
		r.owesFreeze.Store(err != nil)
		return err
	}, willow.Wait(roundTimeout), willow.Lease(lease))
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
	record, err := r.fetch(ctx)
	if client.IgnoreNotFound(err) != nil && !isRefusal(err) && !meta.IsNoMatchError(err) {
		return false, err
	}
	stored := originIn(record, r.key())
	if stored.cluster != "" || namesCluster(record, current.cluster) {
		return false, nil
	}
	hadTurns, _ := r.hasHadTurns(ctx, roundTimeout)
	return stored != origin{} || hadTurns, nil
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
