package deployments

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// A new version is held back in one of three ways:
//
//   - A Deployment with the annotation [Queue]: the API server refuses to create the ReplicaSet of the new version, until [Revision]
//     names it. Kubernetes writes the refusal into the status. The version before goes on, and can be scaled.
//   - A Job with the annotation [Queue]: it is created with "suspend: true".
//   - An object with the label [Label]: the policies of earlier releases pause it, and add the annotation [Held].

// Queue is the annotation that selects the objects whose rollouts wait in the queue. Its value does not matter.
const Queue = "willow.dev/queue"

// Revision is the annotation that names the version of a Deployment whose turn has come. Kubernetes counts these versions.
const Revision = "willow.dev/revision"

// refusal is what the policy says about the version that it refuses. See manifests/policy.yaml.
var refusal = regexp.MustCompile(`revision (\d+) waits for its turn in the queue of Willow`)

// isHeld reports whether the queue holds this object back, and not a person.
func isHeld(kind Kind, object client.Object) bool {
	return refusedRevision(object) != "" || isStoppedByQueue(kind, object)
}

// isStoppedByQueue reports whether the queue has to end the pause of an object.
func isStoppedByQueue(kind Kind, object client.Object) bool {
	if !kind.isStopped(object) {
		return false
	}
	if _, isLabelled := object.GetLabels()[Label]; isLabelled && isMarked(object) {
		return true
	}
	return kind.beginsStopped() && isQueued(object) && own(object, Turn) == ""
}

// own returns an annotation about the last turn of an object. It is empty if it was copied from another object. Earlier releases did not
// write [TurnFor], and their turns count. The policy decides in the same way.
func own(object client.Object, name string) string {
	annotations := object.GetAnnotations()
	if owner := annotations[TurnFor]; owner != "" && owner != string(object.GetUID()) {
		return ""
	}
	return annotations[name]
}

func isQueued(object client.Object) bool {
	_, isQueued := object.GetAnnotations()[Queue]
	return isQueued
}

// isSelected reports whether an object has the annotation, or the label of earlier releases.
func isSelected(object client.Object) bool {
	_, isLabelled := object.GetLabels()[Label]
	return isLabelled || isQueued(object)
}

// isMarked reports whether a policy has paused an object, perhaps some time ago.
func isMarked(object client.Object) bool {
	_, isMarked := object.GetAnnotations()[Held]
	return isMarked
}

// refusedRevision returns the version of a Deployment that waits for its turn. It is empty if none does.
func refusedRevision(object client.Object) string {
	if revision := withdrawnRevision(object); revision != "" {
		return revision
	}
	// After its turn, the status says this for a moment longer.
	if refused := lastRefused(object); refused != openRevision(object) {
		return refused
	}
	return ""
}

// lastRefused returns the version that the API server has refused, as the status says.
func lastRefused(object client.Object) string {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	if !isUnstructured || !isQueued(object) {
		return ""
	}
	condition := conditionOf(typed, "Progressing")
	message, _ := condition["message"].(string)
	refused := refusal.FindStringSubmatch(message)
	if condition["reason"] != createError || refused == nil {
		return ""
	}
	return refused[1]
}

// isRefusalOld reports whether the status says that a version is refused whose turn has come. This is so for a moment after each turn.
//
// But if the object changes in this moment, it stays so: Kubernetes refuses the next version, too, and does not change a condition that has
// the same reason already. So nothing shows that this version waits. See [rollouts.askAgain].
func isRefusalOld(object client.Object) bool {
	refused := lastRefused(object)
	return refused != "" && refused == openRevision(object)
}

// keepsRefusal reports whether a Deployment that has left the queue still shows its refusal, which hides any later error.
func keepsRefusal(object *unstructured.Unstructured) bool {
	condition := conditionOf(object, "Progressing")
	message, _ := condition["message"].(string)
	return !isQueued(object) && condition["reason"] == createError && refusal.MatchString(message)
}

// askAgain removes the condition with an old refusal. Then Kubernetes tries again to create the ReplicaSet, and writes what happens.
func (r *rollouts) askAgain(ctx context.Context, object *unstructured.Unstructured) error {
	if err := r.replaceCondition(ctx, object.DeepCopy(), "Progressing"); err != nil {
		return fmt.Errorf("cannot find out whether a newer version of %s waits: %w", object.GetName(), err)
	}
	return nil
}

// replaceCondition updates the object. It fails if that has changed meanwhile.
func (r *rollouts) replaceCondition(ctx context.Context, object *unstructured.Unstructured, name string, by ...any) error {
	changed := object.DeepCopy()
	conditions, _, _ := unstructured.NestedSlice(object.Object, "status", "conditions")
	conditions = slices.DeleteFunc(conditions, func(condition any) bool {
		fields, isMap := condition.(map[string]any)
		return isMap && fields["type"] == name
	})
	if err := unstructured.SetNestedSlice(changed.Object, append(conditions, by...), "status", "conditions"); err != nil {
		return err
	}
	if err := r.objects.Status().Patch(ctx, changed, client.MergeFromWithOptions(object, client.MergeFromWithOptimisticLock{})); err != nil {
		return err
	}
	object.Object = changed.Object
	return nil
}
