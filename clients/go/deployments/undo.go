package deployments

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// supersededBy is the annotation of the second newest ReplicaSet, as "NEWEST REVISION/UID OF THE DEPLOYMENT".
//
// A plain `kubectl rollout undo` goes to that ReplicaSet, which is one too far while a version is queued. It copies the annotation to the
// Deployment, and so the policy willow-queue-undo recognizes it.
const supersededBy = "willow.dev/superseded-by"

// undoGuard prepares ReplicaSets for `kubectl rollout undo`. It does so early, so that this holds while no controller runs.
type undoGuard struct{ *rollouts }

func addUndoGuard(manager ctrl.Manager, rollouts *rollouts, name string) error {
	if rollouts.kind.GroupVersionKind != Deployment.GroupVersionKind {
		return nil
	}
	mayBeDue := predicate.Funcs{
		CreateFunc: func(e event.CreateEvent) bool {
			object, isUnstructured := e.Object.(*unstructured.Unstructured)
			return isUnstructured && isQueued(object) && (!isNotedComplete(object) || hasTolerate(object))
		},
		UpdateFunc: func(e event.UpdateEvent) bool {
			isNew := revisionNumber(e.ObjectOld) != revisionNumber(e.ObjectNew) || lastRefused(e.ObjectOld) != lastRefused(e.ObjectNew)
			isNew = isNew || own(e.ObjectNew, Revision) == withdrawn+own(e.ObjectOld, Revision)
			isNew = isNew || queuedVersion(e.ObjectOld.(*unstructured.Unstructured)) != queuedVersion(e.ObjectNew.(*unstructured.Unstructured))
			isNew = isNew || !isQueued(e.ObjectOld) || e.ObjectOld.GetAnnotations()[Tolerate] != e.ObjectNew.GetAnnotations()[Tolerate]
			return isQueued(e.ObjectNew) && isNew || recreates(e.ObjectNew) && !recreates(e.ObjectOld)
		},
		DeleteFunc: func(event.DeleteEvent) bool { return false },
	}
	return rollouts.addHelper(manager, name+"-undo", mayBeDue, 4, &undoGuard{rollouts})
}

// Reconcile annotates the ReplicaSets of one Deployment.
func (u *undoGuard) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	object := u.kind.object()
	if err := u.objects.Get(ctx, request.NamespacedName, object); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	sets, err := u.replicaSets(ctx, object)
	if err == nil {
		err = u.forgetSettings(ctx, object, sets)
	}
	if err == nil && isQueued(object) {
		err = errors.Join(u.markSuperseded(ctx, object, sets), u.markRunning(ctx, object, sets))
	}
	if processRefusals.say(ctx, err) {
		return reconcile.Result{}, nil
	}
	return reconcile.Result{}, err
}

func hasTolerate(object client.Object) bool {
	_, has := object.GetAnnotations()[Tolerate]
	return has
}

// recreates reports whether a Deployment has the strategy with which it cannot be queued.
func recreates(object client.Object) bool {
	strategy, _, _ := unstructured.NestedString(object.(*unstructured.Unstructured).Object, "spec", "strategy", "type")
	return strategy == "Recreate"
}

// forgetSettings updates the annotations that an undo would bring back from a ReplicaSet. An old toleration would let the next version
// pass a freeze. The policies reject the turn of another version, and [Queue] together with the strategy Recreate.
func (r *rollouts) forgetSettings(ctx context.Context, object *unstructured.Unstructured, sets []unstructured.Unstructured) error {
	var failures []error
	for i := range sets {
		if tolerate := object.GetAnnotations()[Tolerate]; hasTolerate(&sets[i]) && sets[i].GetAnnotations()[Tolerate] != tolerate {
			failures = append(failures, r.annotateSet(ctx, &sets[i], Tolerate, &tolerate))
		}
		admitted, _ := strconv.Atoi(sets[i].GetAnnotations()[Revision])
		switch revision := revisionNumber(&sets[i]); {
		case admitted == 0 || templateHash(&sets[i]) == templateHash(object):
		case admitted > revision || own(object, Revision) == withdrawn+strconv.Itoa(admitted):
			// A turn can be withdrawn just as Kubernetes creates its ReplicaSet.
			failures = append(failures, r.annotateSet(ctx, &sets[i], Revision, new(withdrawn+strconv.Itoa(admitted))))
		case admitted < revision && strconv.Itoa(revision+1) == lastRefused(object):
			// The running version has had no turn, and would look like an older one.
			failures = append(failures, r.annotateSet(ctx, &sets[i], Revision, nil))
		}
		if recreates(object) && !isQueued(object) && isQueued(&sets[i]) {
			failures = append(failures, r.annotateSet(ctx, &sets[i], Queue, nil))
		}
	}
	return errors.Join(failures...)
}

// markSuperseded brings [supersededBy] up to date.
func (r *rollouts) markSuperseded(ctx context.Context, object *unstructured.Unstructured, sets []unstructured.Unstructured) error {
	sets = slices.SortedFunc(slices.Values(sets), func(a, b unstructured.Unstructured) int {
		return cmp.Compare(revisionNumber(&b), revisionNumber(&a))
	})
	if len(sets) == 0 {
		return nil
	}
	newest := revisionNumber(&sets[0])
	var failures []error
	for i := range sets {
		mark := sets[i].GetAnnotations()[supersededBy]
		number, _, _ := strings.Cut(mark, "/")
		by, _ := strconv.Atoi(number)
		switch wanted := fmt.Sprintf("%d/%s", newest, object.GetUID()); {
		case i == 1 && mark != wanted:
			failures = append(failures, r.annotateSet(ctx, &sets[i], supersededBy, &wanted))
		case i == 0 && mark != "" && by >= newest:
			// Its successor was deleted.
			failures = append(failures, r.annotateSet(ctx, &sets[i], supersededBy, nil))
		}
	}
	return errors.Join(failures...)
}

// annotateSet removes the annotation if the value is nil.
func (r *rollouts) annotateSet(ctx context.Context, set *unstructured.Unstructured, name string, value *string) error {
	// These maps always have an encoding.
	patch, _ := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": map[string]*string{name: value}}})
	if err := r.objects.Patch(ctx, set.DeepCopy(), client.RawPatch(types.MergePatchType, patch)); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("cannot annotate the ReplicaSet %s, so `kubectl rollout undo` may go back too far, or bring back old settings: %w", set.GetName(), err)
	}
	return nil
}

// revisionNumber is that of a Deployment or a ReplicaSet. It is 0 if there is none.
func revisionNumber(object client.Object) int {
	number, _ := strconv.Atoi(object.GetAnnotations()[revisionOf])
	return number
}
