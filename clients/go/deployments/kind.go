package deployments

import (
	"errors"
	"fmt"
	"regexp"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// A Kind says how to hold objects back, and how to see that their rollout is done.
type Kind struct {
	schema.GroupVersionKind
	// The field in the spec that stops a rollout while it is true.
	StopField string
	// Progress reports whether the rollout is done, or why it has failed.
	Progress func(object *unstructured.Unstructured) (isDone bool, err error)
}

var (
	// Deployment is a Deployment of Kubernetes.
	Deployment = Kind{schema.GroupVersionKind{Group: "apps", Version: "v1", Kind: "Deployment"}, "paused", deploymentProgress}
	// Job is a Job of Kubernetes.
	Job = Kind{schema.GroupVersionKind{Group: "batch", Version: "v1", Kind: "Job"}, "suspend", jobProgress}
)

// createError is the reason in the status of a Deployment whose ReplicaSet cannot be created.
const createError = "ReplicaSetCreateError"

// deadlineExceeded is the reason in the status of a Deployment whose rollout has failed.
const deadlineExceeded = "ProgressDeadlineExceeded"

var errDeadline = errors.New("has exceeded its deadline")

// namesBeforeCause matches the start of such an error. With long names, a reason would end before its cause.
var namesBeforeCause = regexp.MustCompile(`^Failed to create new replica set "[^"]*": (replicasets\.apps "[^"]*" is forbidden: )?`)

func (k Kind) object() *unstructured.Unstructured {
	object := &unstructured.Unstructured{}
	object.SetGroupVersionKind(k.GroupVersionKind)
	return object
}

func (k Kind) isStopped(object client.Object) bool {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	if !isUnstructured {
		return false
	}
	isStopped, _, _ := unstructured.NestedBool(typed.Object, "spec", k.StopField)
	return isStopped
}

// beginsStopped reports whether people can create such objects stopped, so that they wait for their turn.
func (k Kind) beginsStopped() bool { return k.StopField == Job.StopField }

func (k Kind) resume(object *unstructured.Unstructured) error {
	return unstructured.SetNestedField(object.Object, false, "spec", k.StopField)
}

// isGone reports whether an object is being deleted. A finalizer can keep the pods of such a Job running.
func (k Kind) isGone(object client.Object) bool {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	hasPods := isUnstructured && k.beginsStopped() && numberIn(typed, 0, "status", "active") > 0
	return object.GetDeletionTimestamp() != nil && !hasPods
}

// isOver reports whether a rollout runs no longer, and why it has failed.
func (k Kind) isOver(object *unstructured.Unstructured) (isOver bool, failure error) {
	if k.isPausedMidway(object) && resumesWithoutTurn(object) {
		return false, nil
	}
	// If there is a newer version, it waits in the queue already.
	if k.isGone(object) || k.isStopped(object) || isHeld(k, object) {
		return true, nil
	}
	isDone, err := k.Progress(object)
	return isDone || err != nil, err
}

// isRunning reports whether a rollout has begun, and goes on. A Deployment that only lacks pods later does not run.
func (k Kind) isRunning(object *unstructured.Unstructured) bool {
	reason := conditionOf(object, "Progressing")["reason"]
	hasBegun := own(object, Turn) != "" || isQueued(object) && (reason != nil || k.beginsStopped())
	if !hasBegun || reason == "NewReplicaSetAvailable" {
		return false
	}
	isOver, _ := k.isOver(object)
	return !isOver
}

// needsSlot reports whether a rollout runs, or can begin at any time because its turn is not withdrawn yet.
func (k Kind) needsSlot(object *unstructured.Unstructured) bool {
	canBegin := hasUnusedTurn(object) && lacksReplicaSet(object) && !k.isStopped(object) && object.GetDeletionTimestamp() == nil
	return canBegin || k.isRunning(object)
}

// deploymentProgress looks at the same fields as "kubectl rollout status".
func deploymentProgress(object *unstructured.Unstructured) (bool, error) {
	progressing := conditionOf(object, "Progressing")
	if message, _ := progressing["message"].(string); progressing["reason"] == createError && !refusal.MatchString(message) {
		return false, fmt.Errorf("its ReplicaSet cannot be created: %s", namesBeforeCause.ReplaceAllString(message, ""))
	}
	if numberIn(object, 0, "status", "observedGeneration") < object.GetGeneration() {
		return false, nil
	}
	if hasCompleted(object) {
		return true, nil
	}
	if hasMissedDeadline(object) {
		return false, fmt.Errorf("the rollout of %s %w", object.GetName(), errDeadline)
	}
	wanted, updated := numberIn(object, 1, "spec", "replicas"), numberIn(object, 0, "status", "updatedReplicas")
	isDone := updated >= wanted && numberIn(object, 0, "status", "replicas") <= updated && numberIn(object, 0, "status", "availableReplicas") >= updated
	return isDone, nil
}

// hasMissedDeadline stays true through a pause, and until the rollout makes progress again.
func hasMissedDeadline(object client.Object) bool {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	return isUnstructured && conditionOf(typed, "Progressing")["reason"] == deadlineExceeded
}

func numberIn(object *unstructured.Unstructured, otherwise int64, path ...string) int64 {
	if value, found, _ := unstructured.NestedInt64(object.Object, path...); found {
		return value
	}
	return otherwise
}

// jobProgress counts a failed job as done, because Kubernetes does not try it again.
func jobProgress(object *unstructured.Unstructured) (bool, error) {
	return hasCondition(object, "Complete") || hasCondition(object, "Failed"), nil
}

func hasCondition(object *unstructured.Unstructured, name string) bool {
	condition := conditionOf(object, name)
	return condition["status"] == "True"
}

func conditionOf(object *unstructured.Unstructured, name string) map[string]any {
	conditions, _, _ := unstructured.NestedSlice(object.Object, "status", "conditions")
	for _, condition := range conditions {
		if condition, isMap := condition.(map[string]any); isMap && condition["type"] == name {
			return condition
		}
	}
	return nil
}
