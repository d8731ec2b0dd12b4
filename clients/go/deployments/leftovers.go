package deployments

import (
	"context"
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// leftovers cleans objects that no longer wait, because a person has resumed them, has removed the label or the annotation, or has
// changed them back to the version that runs.
//
//   - Otherwise, they would still say why they wait.
//   - If a resumed object kept its annotation, a later pause by a person would look like one by the policy.
//   - An object without the label would be paused for ever, because it never gets a turn.
//   - A Job that was stopped outside of the queue could not return to it, because it names a turn.
//
// It also adds [TurnFor] to the turns of earlier releases. Otherwise, copies of these objects would not wait. And it writes [rolledOut].
type leftovers struct{ *rollouts }

func addLeftovers(manager ctrl.Manager, rollouts *rollouts, name string) error {
	kind := rollouts.kind
	isLeftover := func(object client.Object) bool {
		return isLeftover(kind, object) || hasLeftItsTurn(kind, object) || lacksOwner(object) || lacksCompletion(object)
	}
	return rollouts.addHelper(manager, name+"-leftovers", predicate.NewPredicateFuncs(isLeftover), 4, &leftovers{rollouts})
}

func isLeftover(kind Kind, object client.Object) bool {
	_, isExplained := object.GetAnnotations()[Waiting]
	return (isMarked(object) || isExplained) && !isHeld(kind, object)
}

// hasLeftItsTurn reports whether a Job was taken out of the queue and stopped.
func hasLeftItsTurn(kind Kind, object client.Object) bool {
	return kind.beginsStopped() && kind.isStopped(object) && !isSelected(object) && own(object, Turn) != ""
}

// lacksOwner reports whether an object has a turn that does not say whose it is.
func lacksOwner(object client.Object) bool {
	annotations := object.GetAnnotations()
	return isQueued(object) && annotations[TurnFor] == "" && annotations[Turn]+annotations[Revision] != ""
}

// Reconcile removes the annotations, and ends the pause.
func (l *leftovers) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	object := l.kind.object()
	if err := l.objects.Get(ctx, request.NamespacedName, object); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	var err error
	switch {
	case isLeftover(l.kind, object):
		err = letGo(ctx, l.objects, l.kind, object, nil)
	case hasLeftItsTurn(l.kind, object):
		err = l.change(ctx, object, func(annotations map[string]string) { delete(annotations, Turn) })
	case lacksOwner(object):
		err = l.change(ctx, object, func(annotations map[string]string) { annotations[TurnFor] = string(object.GetUID()) })
	case lacksCompletion(object) && own(object, Turn) == "" && !l.restores.hasChecked.Load():
		// A first installation must not leave what [hasUsedWillow] looks for.
		return reconcile.Result{RequeueAfter: compareEvery}, nil
	case lacksCompletion(object):
		err = l.throttled(object, rolledOut, "", func() error { return l.noteCompletion(ctx, object) })
	}
	if errors.Is(err, errJustWritten) {
		return reconcile.Result{RequeueAfter: compareEvery}, nil
	}
	if apierrors.IsConflict(err) {
		// The newer version comes here, too. Often, another replica was faster.
		return reconcile.Result{}, nil
	}
	if processRefusals.say(ctx, err) {
		return reconcile.Result{RequeueAfter: forbiddenPause}, nil
	}
	return reconcile.Result{}, client.IgnoreNotFound(err)
}
