package deployments

import (
	"context"
	"fmt"
	"slices"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"
)

// replicaSets returns those that a Deployment controls.
func (r *rollouts) replicaSets(ctx context.Context, object *unstructured.Unstructured) ([]unstructured.Unstructured, error) {
	fields, _, _ := unstructured.NestedMap(object.Object, "spec", "selector")
	var selector meta.LabelSelector
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(fields, &selector); err != nil {
		return nil, err
	}
	labels, err := meta.LabelSelectorAsSelector(&selector)
	if err != nil {
		return nil, err
	}
	sets := &unstructured.UnstructuredList{}
	sets.SetGroupVersionKind(Deployment.GroupVersion().WithKind("ReplicaSetList"))
	// Version 0 is what the API server has in its memory.
	latest := &client.ListOptions{Namespace: object.GetNamespace(), LabelSelector: labels, Raw: &meta.ListOptions{ResourceVersion: "0"}}
	if err := r.live.List(ctx, sets, latest); err != nil {
		return nil, fmt.Errorf("cannot list the ReplicaSets of %s: %w", object.GetName(), err)
	}
	return slices.DeleteFunc(sets.Items, func(set unstructured.Unstructured) bool { return !meta.IsControlledBy(&set, object) }), nil
}

// mayHaveReplicaSet is false only if the template with this hash is known to have none. The object does not show that: tools overwrite its
// annotations, and its status may be about a later version.
func (r *rollouts) mayHaveReplicaSet(ctx context.Context, object *unstructured.Unstructured, hash string) bool {
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	sets, err := r.replicaSets(ctx, object)
	return hash == "" || err != nil || hasTemplate(sets, hash)
}

// currentReplicaSet returns the name of the ReplicaSet with the current template. It is empty if there is none.
func (r *rollouts) currentReplicaSet(ctx context.Context, object *unstructured.Unstructured) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	sets, err := r.replicaSets(ctx, object)
	hash := templateHash(object)
	if at := slices.IndexFunc(sets, func(set unstructured.Unstructured) bool { return templateHash(&set) == hash }); at >= 0 {
		return sets[at].GetName(), nil
	}
	return "", err
}

// isReverted reports whether the status still has the refusal of a version that was replaced by one with a ReplicaSet. Kubernetes keeps
// the refusal until that one makes progress. After a failure, it is false.
func (r *rollouts) isReverted(ctx context.Context, object *unstructured.Unstructured) bool {
	if refusedRevision(object) == "" || ctx.Err() != nil {
		return false
	}
	name, _ := r.currentReplicaSet(ctx, object)
	return name != ""
}

// newestOf returns the ReplicaSet with the highest revision, or nil.
func newestOf(sets []unstructured.Unstructured) *unstructured.Unstructured {
	var newest *unstructured.Unstructured
	for i := range sets {
		if newest == nil || revisionNumber(&sets[i]) > revisionNumber(newest) {
			newest = &sets[i]
		}
	}
	return newest
}

func sizeOf(set *unstructured.Unstructured) int64 { return numberIn(set, 0, "spec", "replicas") }

// activeOf returns the ReplicaSets that should have pods.
func activeOf(sets []unstructured.Unstructured) []unstructured.Unstructured {
	return slices.DeleteFunc(slices.Clone(sets), func(set unstructured.Unstructured) bool { return sizeOf(&set) == 0 })
}

func hasTemplate(sets []unstructured.Unstructured, hash string) bool {
	return slices.ContainsFunc(sets, func(set unstructured.Unstructured) bool { return templateHash(&set) == hash })
}

// mayRunUnseen reports whether the status of a Deployment would hide a ReplicaSet without pods: it shows a pause, or the refusal of a
// revision that exists.
func mayRunUnseen(object client.Object) bool {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	if !isUnstructured || !isQueued(object) || object.GetDeletionTimestamp() != nil {
		return false
	}
	if refused := refusedRevision(object); refused != "" {
		return refused == object.GetAnnotations()[revisionOf]
	}
	return Deployment.isStopped(object) && hasNoticedPause(typed) && hasOnlyOldPods(object) && !resumesWithoutTurn(typed) || mayHideOldPods(typed)
}

// reveal reports whether such a ReplicaSet exists, and then changes the object so that it shows this, if it can.
func (r *rollouts) reveal(ctx context.Context, object *unstructured.Unstructured) (exists bool, err error) {
	if !mayRunUnseen(object) {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	sets, err := r.replicaSets(ctx, object)
	hash := templateHash(object)
	if !hasTemplate(sets, hash) {
		return false, err
	}
	if refusedRevision(object) != "" {
		return true, r.askAgain(ctx, object)
	}
	if mayHideOldPods(object) {
		return slices.ContainsFunc(sets, func(set unstructured.Unstructured) bool {
			return templateHash(&set) != hash && numberIn(&set, 0, "spec", "replicas") > 0
		}), nil
	}
	return true, r.change(ctx, object.DeepCopy(), func(annotations map[string]string) {
		takeOver(object, annotations)
		annotations[turnTemplate] = hash
	})
}

// runsUnseen is the last check before a slot is freed. While the API server does not respond, the slot stays in use.
func (r *rollouts) runsUnseen(ctx context.Context, object *unstructured.Unstructured) bool {
	exists, err := r.reveal(ctx, object)
	if err == nil || isOutdated(err) || processRefusals.say(ctx, err) {
		return exists
	}
	log.FromContext(ctx).Error(err, "a rollout keeps its slot", "object", object.GetName())
	return exists || !isRefusal(err)
}
