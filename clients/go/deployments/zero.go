package deployments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Kubernetes scales only the new ReplicaSet, or those that have pods. So while a version is queued, the controller scales up from zero.
// It does so only for a version that had pods when the next one was queued: one that was stopped before must stay so, for example
// because its database has been migrated since.

// runsUntil is the annotation of that version's ReplicaSet. It has the queued revision.
const runsUntil = "willow.dev/runs-until"

func standsInFor(revision string) func(unstructured.Unstructured) bool {
	return func(set unstructured.Unstructured) bool {
		return revision != "" && set.GetAnnotations()[runsUntil] == revision
	}
}

// markRunning brings [runsUntil] up to date. After an incomplete rollout, it chooses the version with the most available pods.
func (r *rollouts) markRunning(ctx context.Context, object *unstructured.Unstructured, sets []unstructured.Unstructured) error {
	queued := refusedRevision(object)
	if queued == "" {
		// After a revert, the next version gets the same number.
		if at := slices.IndexFunc(sets, standsInFor(strconv.Itoa(revisionNumber(object)+1))); at >= 0 && hasTemplate(sets, templateHash(object)) {
			return r.annotateSet(ctx, &sets[at], runsUntil, nil)
		}
		return nil
	}
	active := slices.DeleteFunc(slices.Clone(sets), func(set unstructured.Unstructured) bool { return numberIn(&set, 0, "spec", "replicas") == 0 })
	if len(active) == 0 || slices.ContainsFunc(sets, standsInFor(queued)) {
		return nil
	}
	available := func(set *unstructured.Unstructured) int64 { return numberIn(set, 0, "status", "availableReplicas") }
	best := slices.MaxFunc(active, func(a, b unstructured.Unstructured) int {
		return cmp.Or(cmp.Compare(available(&a), available(&b)), cmp.Compare(revisionNumber(&b), revisionNumber(&a)))
	})
	return r.annotateSet(ctx, &best, runsUntil, &queued)
}

// mayBeScaledFromZero reports whether a Deployment with a queued version wants pods, but has just wanted none, or has none.
func mayBeScaledFromZero(before, after client.Object) bool {
	old, object := before.(*unstructured.Unstructured), after.(*unstructured.Unstructured)
	hadNone := numberIn(old, 1, "spec", "replicas") == 0 || numberIn(object, 0, "status", "replicas") == 0
	return hadNone && numberIn(object, 1, "spec", "replicas") > 0 && !slices.Contains([]string{"", "1"}, refusedRevision(object))
}

// scaleFromZero gives the marked ReplicaSet its pods back.
func (r *rollouts) scaleFromZero(ctx context.Context, object *unstructured.Unstructured, sets []unstructured.Unstructured) error {
	at := slices.IndexFunc(sets, standsInFor(refusedRevision(object)))
	if at < 0 || object.GetDeletionTimestamp() != nil || hasTemplate(sets, templateHash(object)) {
		return nil
	}
	last := sets[at]
	scaled, wanted := last.DeepCopy(), numberIn(object, 1, "spec", "replicas")
	err := errors.Join(
		unstructured.SetNestedField(scaled.Object, wanted, "spec", "replicas"),
		unstructured.SetNestedField(scaled.Object, strconv.FormatInt(wanted, 10), "metadata", "annotations", desiredReplicas),
	)
	if err == nil {
		err = r.objects.Patch(ctx, scaled, client.MergeFromWithOptions(&last, client.MergeFromWithOptimisticLock{}))
	}
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("cannot scale the ReplicaSet %s, so %s has no pods until its turn: %w", last.GetName(), object.GetName(), err)
	}
	return nil
}
