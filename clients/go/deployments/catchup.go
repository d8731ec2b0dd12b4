package deployments

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// desiredReplicas is the annotation in which Kubernetes notes for how many replicas it has last scaled a ReplicaSet.
const desiredReplicas = "deployment.kubernetes.io/desired-replicas"

// catchUp completes what Kubernetes leaves undone when a Deployment is scaled or reverted while a version is queued. It needs no Willow,
// so that emergency rollbacks work during an outage.
type catchUp struct{ *rollouts }

func addCatchUp(manager ctrl.Manager, rollouts *rollouts, name string) error {
	if rollouts.kind.GroupVersionKind != Deployment.GroupVersionKind {
		return nil
	}
	observed := func(object client.Object) int64 {
		return numberIn(object.(*unstructured.Unstructured), 0, "status", "observedGeneration")
	}
	// Kubernetes observes no generation whose ReplicaSet it cannot create, so a new one means scaling or a revert.
	lacksItsVersion := func(object client.Object) bool {
		return lastRefused(object) != "" || lacksReplicaSet(object) || hasUnusedTurn(object) || hasOnlyOldPods(object)
	}
	isObserved := predicate.Funcs{
		CreateFunc: func(e event.CreateEvent) bool {
			return lacksItsVersion(e.Object) && observed(e.Object) >= e.Object.GetGeneration() || mayBeScaledFromZero(e.Object, e.Object)
		},
		UpdateFunc: func(e event.UpdateEvent) bool {
			return (lacksItsVersion(e.ObjectOld) || lacksItsVersion(e.ObjectNew)) && observed(e.ObjectOld) != observed(e.ObjectNew) &&
				revisionNumber(e.ObjectOld) >= revisionNumber(e.ObjectNew) || mayBeScaledFromZero(e.ObjectOld, e.ObjectNew) ||
				refusedRevision(e.ObjectNew) != "" && Deployment.isRunning(e.ObjectOld.(*unstructured.Unstructured))
		},
		DeleteFunc: func(event.DeleteEvent) bool { return false },
	}
	return rollouts.addHelper(manager, name+"-catch-up", isObserved, 4, &catchUp{rollouts})
}

// hasOnlyOldPods reports whether the current version of a Deployment that is or was queued has no pods. A pause or the removal of [Queue]
// hides that it has no ReplicaSet.
func hasOnlyOldPods(object client.Object) bool {
	typed := object.(*unstructured.Unstructured)
	message, _ := conditionOf(typed, "Progressing")["message"].(string)
	wasQueued := isQueued(object) || own(object, Turn) != "" || conditionOf(typed, rolledOut) != nil || refusal.MatchString(message)
	return wasQueued && numberIn(typed, 0, "status", "updatedReplicas") == 0 && numberIn(typed, 0, "status", "replicas") > 0
}

// Reconcile looks at one Deployment.
func (c *catchUp) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	object := c.kind.object()
	if err := c.objects.Get(ctx, request.NamespacedName, object); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	sets, err := c.replicaSets(ctx, object)
	if err == nil {
		err = c.finishScaling(ctx, object, sets)
	}
	if err == nil && refusedRevision(object) != "" && hasTemplate(sets, templateHash(object)) {
		// Kubernetes keeps the refusal until there is progress, and the policy would reject the next undo.
		err = c.askAgain(ctx, object)
	}
	if isOutdated(err) {
		return reconcile.Result{RequeueAfter: askEvery}, nil
	}
	if processRefusals.say(ctx, err) {
		return reconcile.Result{RequeueAfter: forbiddenPause}, nil
	}
	return reconcile.Result{}, err
}

// finishScaling corrects [desiredReplicas], which stays old if the only ReplicaSet with pods already has the new size. Kubernetes would see
// scaling for ever, and start no version. A queued version makes this likely, because the surge pods of an interrupted rollout stay.
func (r *rollouts) finishScaling(ctx context.Context, object *unstructured.Unstructured, sets []unstructured.Unstructured) error {
	if set, missing := lackingPods(object, sets); set != nil {
		return r.scaleUp(ctx, object, set, missing)
	}
	active, wanted := activeOf(sets), numberIn(object, 1, "spec", "replicas")
	if len(active) != 1 || sizeOf(&active[0]) != wanted || active[0].GetAnnotations()[desiredReplicas] == "" {
		return nil
	}
	err := r.change(ctx, active[0].DeepCopy(), func(annotations map[string]string) { annotations[desiredReplicas] = strconv.FormatInt(wanted, 10) })
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("cannot annotate the ReplicaSet %s, so no version starts until %s is scaled again: %w", active[0].GetName(), object.GetName(), err)
	}
	return nil
}

// lackingPods returns the ReplicaSet that gets the pods which a Deployment with a queued version lacks, and their number. Kubernetes
// does not scale up from zero then. Without surge, it also scales down first, and the refusal of the next version stops it halfway.
func lackingPods(object *unstructured.Unstructured, sets []unstructured.Unstructured) (*unstructured.Unstructured, int64) {
	active, wanted := activeOf(sets), numberIn(object, 1, "spec", "replicas")
	missing := wanted
	for _, set := range active {
		if set.GetAnnotations()[desiredReplicas] != strconv.FormatInt(wanted, 10) {
			// Kubernetes is about to scale.
			return nil, 0
		}
		missing -= sizeOf(&set)
	}
	if missing <= 0 || refusedRevision(object) == "" || object.GetDeletionTimestamp() != nil || hasTemplate(sets, templateHash(object)) {
		return nil, 0
	}
	if marked := slices.IndexFunc(sets, isMarkedFor(queuedVersion(object))); len(active) == 0 && marked >= 0 {
		return &sets[marked], missing
	}
	// Otherwise, no rollout was interrupted, or its ReplicaSet is deleted. An older version may be unsafe by now.
	newest := newestOf(sets)
	if newest == nil || revisionNumber(newest) <= completeRevision(object) || revisionNumber(newest) < revisionNumber(object) {
		return nil, 0
	}
	// If a person has stopped the Deployment, Kubernetes has noted 0 in the versions that had pods then.
	wasScaledToZero := func(set unstructured.Unstructured) bool {
		return revisionNumber(&set) >= completeRevision(object) && slices.Contains([]string{"", "0"}, set.GetAnnotations()[desiredReplicas])
	}
	if len(active) == 0 && slices.ContainsFunc(sets, wasScaledToZero) {
		return nil, 0
	}
	return newest, missing
}

// scaleUp fails if the ReplicaSet has changed meanwhile.
func (r *rollouts) scaleUp(ctx context.Context, object, set *unstructured.Unstructured, by int64) error {
	scaled, wanted := set.DeepCopy(), numberIn(object, 1, "spec", "replicas")
	err := errors.Join(
		unstructured.SetNestedField(scaled.Object, sizeOf(set)+by, "spec", "replicas"),
		unstructured.SetNestedField(scaled.Object, strconv.FormatInt(wanted, 10), "metadata", "annotations", desiredReplicas),
	)
	if err == nil {
		err = r.objects.Patch(ctx, scaled, client.MergeFromWithOptions(set, client.MergeFromWithOptimisticLock{}))
	}
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("cannot scale the ReplicaSet %s, so %s lacks pods until its turn: %w", set.GetName(), object.GetName(), err)
	}
	return nil
}
