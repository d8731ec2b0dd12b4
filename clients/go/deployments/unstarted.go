package deployments

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
)

// refreshAfter is the age at which the error about a ReplicaSet is refreshed.
const refreshAfter = 30 * time.Second

// withdrawn precedes the number in [Revision] if its turn has ended without a ReplicaSet, for example because of a quota. The number alone
// would let Kubernetes start any later version, without a slot.
const withdrawn = "withdrawn-"

// withdrawnRevision returns the version that waits for another turn after such a failure. It is empty if none does.
func withdrawnRevision(object client.Object) string {
	revision, isWithdrawn := strings.CutPrefix(own(object, Revision), withdrawn)
	if !isWithdrawn || !lacksReplicaSet(object) {
		return ""
	}
	return revision
}

// lacksReplicaSet reports whether something other than the queue has refused the ReplicaSet of a queued Deployment.
func lacksReplicaSet(object client.Object) bool {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	return isUnstructured && isQueued(object) && conditionOf(typed, "Progressing")["reason"] == createError && lastRefused(object) == ""
}

// hasUnusedTurn reports whether [Revision] admits a ReplicaSet that does not exist yet.
func hasUnusedTurn(object client.Object) bool {
	admitted, _ := strconv.Atoi(openRevision(object))
	newest := revisionNumber(object)
	return isQueued(object) && own(object, Turn) != "" && admitted > 0 && (admitted > newest || lacksReplicaSet(object))
}

// withdraw must succeed before the slot of a failed rollout with an unused turn is freed. Callers try again while the turn is unused.
func (r *rollouts) withdraw(ctx context.Context, object *unstructured.Unstructured) (isDone bool) {
	err := r.change(ctx, object, func(annotations map[string]string) {
		annotations[Revision] = withdrawn + annotations[Revision]
		if lacksReplicaSet(object) {
			annotations[Waiting] = "Kubernetes cannot create its ReplicaSet, so it needs another turn"
		}
	})
	if client.IgnoreNotFound(err) != nil && !isOutdated(err) && !processRefusals.say(ctx, err) {
		err = fmt.Errorf("cannot withdraw the unused turn of %s, so it may keep its slot: %w", object.GetName(), err)
		log.FromContext(ctx).Error(err, "a rollout has not begun")
		r.warnOfStart(object, err)
	}
	return err == nil
}

// hasLeftTurn reports whether Kubernetes has seen that an object was paused or changed, before it has used the turn that `begun` has got.
func (r *rollouts) hasLeftTurn(object, begun *unstructured.Unstructured) bool {
	return hasUnusedTurn(object) && own(object, Turn) == own(begun, Turn) && numberIn(object, 0, "status", "observedGeneration") >= object.GetGeneration() &&
		(r.kind.isStopped(object) || templateHash(object) != templateHash(begun))
}

// unstarted lets no version begin without a turn, and none wait outside of the queue.
//
//   - It withdraws a turn that has no slot or is for another template, and binds one that was used.
//   - It reveals a rollout that its object does not show, so that it can regain a slot.
//   - It refreshes the error of a version that is not queued. Kubernetes keeps the first error, and so would never show the queue's refusal.
type unstarted struct{ *rollouts }

func addUnstarted(manager ctrl.Manager, rollouts *rollouts, name string) error {
	isUnstarted := func(object client.Object) bool {
		return binding(object) != "" || hasOldHash(object) || missesItsTurn(object) || hasUnusedTurn(object) || lacksReplicaSet(object) ||
			mayRunUnseen(object)
	}
	return rollouts.addHelper(manager, name+"-unstarted", predicate.NewPredicateFuncs(isUnstarted), 16, &unstarted{rollouts})
}

// Reconcile repeats itself until the object runs, or waits in the queue.
func (u *unstarted) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	object := u.kind.object()
	if err := u.objects.Get(ctx, request.NamespacedName, object); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	var err error
	switch {
	case binding(object) != "" || hasOldHash(object):
		err = u.throttled(object, usedBy, binding(object), func() error { return u.bind(ctx, object) })
		if errors.Is(err, errWouldRestart) {
			return reconcile.Result{}, nil
		}
	case missesItsTurn(object):
		err = u.correctTurn(ctx, object)
	case hasUnusedTurn(object):
		if u.needsNoTurn(object) || u.lacksSlot(ctx, object) {
			u.withdraw(ctx, object)
		}
	case u.runsUnseen(ctx, object):
	case !lacksReplicaSet(object) || isHeld(u.kind, object):
		return reconcile.Result{}, nil
	case errorAge(object) >= refreshAfter:
		err = u.askAgain(ctx, object)
	}
	if client.IgnoreNotFound(err) != nil && !isOutdated(err) && !errors.Is(err, errJustWritten) && !processRefusals.say(ctx, err) {
		return reconcile.Result{}, err
	}
	return reconcile.Result{RequeueAfter: compareEvery}, nil
}

// lacksSlot reports whether the item of an object's turn is not in flight. If that is unknown, a start that has failed counts as such.
func (u *unstarted) lacksSlot(ctx context.Context, object client.Object) bool {
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	item, err := u.queue.GetItem(ctx, itemOfTurn(object))
	if err != nil {
		return lacksReplicaSet(object) || errors.Is(err, willow.ErrItemNotFound) || errors.Is(err, willow.ErrQueueNotFound)
	}
	return item.State != willow.ItemStateInFlight
}

func errorAge(object *unstructured.Unstructured) time.Duration {
	text, _ := conditionOf(object, "Progressing")["lastUpdateTime"].(string)
	at, _ := time.Parse(time.RFC3339, text)
	return time.Since(at)
}
