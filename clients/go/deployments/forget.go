package deployments

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

// afterDeletion frees what a deleted object has in Willow.
func (r *rollouts) afterDeletion(ctx context.Context, deleted client.Object) {
	ctx, cancel := context.WithTimeout(ctx, orphanedAfter+lease)
	defer cancel()
	if isHeld(r.kind, deleted) {
		r.forget(ctx, client.ObjectKeyFromObject(deleted))
	}
	if _, hadTurn := deleted.GetAnnotations()[Turn]; hadTurn {
		// Normally, the replica that looks after the rollout ends its turn.
		wait.For(ctx.Done(), orphanedAfter)
		r.endTurn(ctx, deleted)
	}
}

// forget removes a deleted object from the queue. If there is a new one with the same name already, it begins at the end.
//
// All replicas do this, and some late. So it must not remove the item of a new object, and asks the API server instead of the cache.
func (r *rollouts) forget(ctx context.Context, deleted client.ObjectKey) {
	query := &willow.Search{Where: r.whereObject(deleted)}
	err := r.live.Get(ctx, deleted, r.kind.object())
	switch {
	case apierrors.IsNotFound(err):
		_, err = r.queue.Purge(ctx, willow.RemoveItemsRequest{Query: query})
	case err == nil:
		_, err = r.queue.ChangeItems(ctx, willow.ChangeItemsRequest{Query: query, Delay: new(willow.Millis(1)), Priority: new(int32(0))})
	}
	if err != nil {
		log.FromContext(ctx).V(1).Info("cannot remove a deleted object from the line, and tries again soon", "error", err.Error())
	}
}

// dismiss removes an item from the queue if its object needs no turn any more: for example, it was changed back to the version
// that runs.
//
// The object may change at this moment, and the cache does not know. So this asks the API server, and leaves the item alone if it was
// added again since then.
func (r *rollouts) dismiss(ctx context.Context, item willow.ItemInfo) error {
	object := r.kind.object()
	if err := r.live.Get(ctx, keyOf(item), object); err != nil || !r.needsNoTurn(object) {
		return client.IgnoreNotFound(err)
	}
	_, err := r.queue.Purge(ctx, willow.RemoveItemsRequest{Query: r.ifUnchanged(item)})
	return err
}

// ifUnchanged selects an item, unless it has changed since it was read.
func (r *rollouts) ifUnchanged(item willow.ItemInfo) *willow.Search {
	where := r.whereObject(keyOf(item))
	where["_willow_revision"] = willow.Tests{Eq: int64(item.Revision)}
	return &willow.Search{Where: where}
}

// needsNoTurn reports whether an object has left the queue, or its newest version runs already. A paused one keeps its position.
func (r *rollouts) needsNoTurn(object *unstructured.Unstructured) bool {
	if !isSelected(object) {
		return true
	}
	if r.kind.isStopped(object) || isHeld(r.kind, object) {
		return false
	}
	isDone, err := r.kind.Progress(object)
	return isDone && err == nil
}

// whereObject selects the items of an object.
func (r *rollouts) whereObject(key client.ObjectKey) map[string]willow.Tests {
	where := r.where()
	where["namespace"], where["name"] = willow.Tests{Eq: key.Namespace}, willow.Tests{Eq: key.Name}
	return where
}
