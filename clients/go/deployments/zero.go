package deployments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Kubernetes scales only the new ReplicaSet, or those that have pods. So while a version is queued, the controller scales up from zero.
// It does so only for a version that had pods when the next one was queued: one that was stopped before must stay so, for example
// because its database has been migrated since.

// explainAfter is how long a version waits before it gets [Waiting]. If a slot is free, it has had its turn by then.
const explainAfter = 300 * time.Millisecond

// zeroGuard writes [Waiting] before the reporter does, which can take minutes. Without it, the policy admits a queued version at zero replicas.
type zeroGuard struct{ *rollouts }

func addZeroGuard(manager ctrl.Manager, rollouts *rollouts, name string) error {
	if rollouts.kind.GroupVersionKind != Deployment.GroupVersionKind {
		return nil
	}
	return rollouts.addHelper(manager, name+"-zero", predicate.NewPredicateFuncs(isUnexplained), 4, &zeroGuard{rollouts})
}

func isUnexplained(object client.Object) bool {
	return refusedRevision(object) != "" && object.GetAnnotations()[Waiting] == "" && object.GetDeletionTimestamp() == nil
}

// Reconcile looks at one Deployment.
func (z *zeroGuard) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	object := z.kind.object()
	if err := z.objects.Get(ctx, request.NamespacedName, object); err != nil || !isUnexplained(object) {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	key := [...]string{string(object.GetUID()), queuedVersion(object)}
	if _, isSeen := z.written.Get(key); !isSeen {
		z.written.Set(key, nil, turnLease)
		return reconcile.Result{RequeueAfter: explainAfter}, nil
	}
	err := z.throttled(object, Waiting, "", func() error { return z.annotate(ctx, object, waitsForTurn) })
	if errors.Is(err, errJustWritten) {
		return reconcile.Result{RequeueAfter: askEvery}, nil
	}
	if isOutdated(err) || processRefusals.say(ctx, err) {
		return reconcile.Result{}, nil
	}
	return reconcile.Result{}, client.IgnoreNotFound(err)
}

// runsUntil is the label of that version's ReplicaSet, and names the queued version. `kubectl rollout undo` would spread an annotation.
const runsUntil = "willow.dev/runs-until"

// queuedVersion is the value of [runsUntil]. It is empty if no version is queued.
func queuedVersion(object *unstructured.Unstructured) string {
	if refusedRevision(object) == "" {
		return ""
	}
	return refusedRevision(object) + "-" + templateHash(object)
}

func isMarkedFor(version string) func(unstructured.Unstructured) bool {
	return func(set unstructured.Unstructured) bool {
		return version != "" && set.GetLabels()[runsUntil] == version
	}
}

// markRunning brings [runsUntil] up to date. After an incomplete rollout, it chooses the version with the most available pods.
func (r *rollouts) markRunning(ctx context.Context, object *unstructured.Unstructured, sets []unstructured.Unstructured) error {
	if hasTemplate(sets, templateHash(object)) {
		// After a revert, the same version can be queued again, with the same number.
		var failures []error
		for i := range sets {
			if sets[i].GetLabels()[runsUntil] != "" {
				failures = append(failures, r.labelSet(ctx, &sets[i], "null"))
			}
		}
		return errors.Join(failures...)
	}
	queued := queuedVersion(object)
	active := activeOf(sets)
	if queued == "" || len(active) == 0 || slices.ContainsFunc(sets, isMarkedFor(queued)) {
		return nil
	}
	available := func(set *unstructured.Unstructured) int64 { return numberIn(set, 0, "status", "availableReplicas") }
	best := slices.MaxFunc(active, func(a, b unstructured.Unstructured) int {
		return cmp.Or(cmp.Compare(available(&a), available(&b)), cmp.Compare(revisionNumber(&b), revisionNumber(&a)))
	})
	return r.labelSet(ctx, &best, strconv.Quote(queued))
}

// labelSet sets [runsUntil] to a JSON value.
func (r *rollouts) labelSet(ctx context.Context, set *unstructured.Unstructured, value string) error {
	patch := fmt.Appendf(nil, `{"metadata": {"labels": {%q: %s}}}`, runsUntil, value)
	if err := r.objects.Patch(ctx, set.DeepCopy(), client.RawPatch(types.MergePatchType, patch)); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("cannot label the ReplicaSet %s, so scaling up from zero may go wrong: %w", set.GetName(), err)
	}
	return nil
}

// mayBeScaledFromZero reports whether a Deployment with a queued version wants pods, but has just wanted none, or has none.
func mayBeScaledFromZero(before, after client.Object) bool {
	old, object := before.(*unstructured.Unstructured), after.(*unstructured.Unstructured)
	hadNone := numberIn(old, 1, "spec", "replicas") == 0 || numberIn(object, 0, "status", "replicas") == 0
	return hadNone && numberIn(object, 1, "spec", "replicas") > 0 && !slices.Contains([]string{"", "1"}, refusedRevision(object))
}
