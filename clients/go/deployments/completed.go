package deployments

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"
)

// rolledOut is the condition that names the last version whose rollout has completed. Kubernetes forgets this at a pause or a refusal, and
// afterwards reports a rollout for as long as any pod is not ready. Unlike an annotation, the status survives `kubectl replace`.
const rolledOut = "willow.dev/RolledOut"

func versionOf(object *unstructured.Unstructured) string {
	return "revision " + object.GetAnnotations()[revisionOf] + ", template " + templateHash(object)
}

// completeRevision is the one that [rolledOut] names, or 0.
func completeRevision(object *unstructured.Unstructured) (revision int) {
	message, _ := conditionOf(object, rolledOut)["message"].(string)
	_, _ = fmt.Sscanf(message, "revision %d", &revision)
	return revision
}

// hasCompleted reports whether the current version was rolled out, even if it lacks pods by now.
func hasCompleted(object *unstructured.Unstructured) bool {
	isComplete := conditionOf(object, "Progressing")["reason"] == "NewReplicaSetAvailable" || isNotedComplete(object)
	return isComplete && numberIn(object, 0, "status", "observedGeneration") >= object.GetGeneration() &&
		numberIn(object, 0, "status", "replicas") <= numberIn(object, 0, "status", "updatedReplicas")
}

func isNotedComplete(object *unstructured.Unstructured) bool {
	note := conditionOf(object, rolledOut)
	return note != nil && note["message"] == versionOf(object) && conditionOf(object, "Progressing")["reason"] != createError
}

// lacksCompletion reports whether [rolledOut] is due.
func lacksCompletion(object client.Object) bool {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	return isUnstructured && isQueued(object) && hasCompleted(typed) && !isNotedComplete(typed)
}

// forgetCompletion precedes a start. If the ReplicaSet of a completed version was deleted, the new one may get the same number.
func (r *rollouts) forgetCompletion(ctx context.Context, object *unstructured.Unstructured) error {
	if message, _ := conditionOf(object, rolledOut)["message"].(string); !strings.HasSuffix(message, templateHash(object)) {
		return nil
	}
	return r.replaceCondition(ctx, object, rolledOut)
}

// noteCompletion writes [rolledOut], unless the status is about the version before. Kubernetes keeps that if a rollback has removed all old
// pods at once, and then applies no deadline either. Without the condition, it reports the rollback like any rollout.
func (r *rollouts) noteCompletion(ctx context.Context, object *unstructured.Unstructured) error {
	message, _ := conditionOf(object, "Progressing")["message"].(string)
	named := namedReplicaSet.FindStringSubmatch(message)
	if named != nil && numberIn(object, 0, "status", "availableReplicas") < numberIn(object, 1, "spec", "replicas") {
		current, err := r.currentReplicaSet(ctx, object)
		if err != nil && !processRefusals.say(ctx, err) {
			return err
		}
		if current != "" && current != named[1] {
			return r.askAgain(ctx, object)
		}
	}
	return r.replaceCondition(ctx, object, rolledOut, completion(versionOf(object), time.Now().UTC().Format(time.RFC3339)))
}

// completion is the condition [rolledOut].
func completion(version string, at any) map[string]any {
	return map[string]any{
		"type": rolledOut, "status": "True", "reason": "RolloutDone", "message": version, "lastUpdateTime": at, "lastTransitionTime": at,
	}
}

// wasTakenForComplete reports whether this change follows from [rollouts.noteCompletion]. A controller that has just started has then
// missed a running rollback.
func wasTakenForComplete(before, after client.Object) bool {
	old, isUnstructured := before.(*unstructured.Unstructured)
	if !isUnstructured || before.GetUID() != after.GetUID() || conditionOf(old, rolledOut) == nil {
		return false
	}
	was, is := conditionOf(old, "Progressing")["reason"], conditionOf(after.(*unstructured.Unstructured), "Progressing")["reason"]
	return was == "NewReplicaSetAvailable" && is == nil || was == nil && is == "FoundNewReplicaSet" && !Deployment.isRunning(old)
}

// hidesCompletion reports whether a refusal has just replaced the only sign that the version before was complete. That happens if [Queue]
// comes together with a new version. All earlier versions would then count as failed repairs.
func hidesCompletion(before, after client.Object) bool {
	old, isUnstructured := before.(*unstructured.Unstructured)
	return isUnstructured && before.GetUID() == after.GetUID() && conditionOf(old, "Progressing")["reason"] == "NewReplicaSetAvailable" &&
		lastRefused(after) == strconv.Itoa(revisionNumber(old)+1) && completeRevision(after.(*unstructured.Unstructured)) < revisionNumber(old)
}

// noteEarlierCompletion writes [rolledOut] for a version whose template is gone. It does not conflict with Kubernetes or other replicas.
func (r *rollouts) noteEarlierCompletion(ctx context.Context, old *unstructured.Unstructured) {
	// A first installation must not leave what [hasUsedWillow] looks for.
	if !r.restores.hasChecked.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	note := completion("revision "+strconv.Itoa(revisionNumber(old)), conditionOf(old, "Progressing")["lastUpdateTime"])
	// These maps always have an encoding.
	patch, _ := json.Marshal(map[string]any{"status": map[string]any{"conditions": []any{note}}})
	err := r.objects.Status().Patch(ctx, old.DeepCopy(), client.RawPatch(types.StrategicMergePatchType, patch))
	if client.IgnoreNotFound(err) != nil && !processRefusals.say(ctx, err) {
		log.FromContext(ctx).Error(err, "its next repair may not go first", "object", old.GetName())
	}
}
