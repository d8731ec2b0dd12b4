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

func (r *rollouts) noteCompletion(ctx context.Context, object *unstructured.Unstructured) error {
	now := time.Now().UTC().Format(time.RFC3339)
	return r.replaceCondition(ctx, object, rolledOut, map[string]any{
		"type": rolledOut, "status": "True", "reason": "RolloutDone", "message": versionOf(object),
		"lastUpdateTime": now, "lastTransitionTime": now,
	})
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
	at := conditionOf(old, "Progressing")["lastUpdateTime"]
	// These maps always have an encoding.
	patch, _ := json.Marshal(map[string]any{"status": map[string]any{"conditions": []any{map[string]any{
		"type": rolledOut, "status": "True", "reason": "RolloutDone", "message": "revision " + strconv.Itoa(revisionNumber(old)),
		"lastUpdateTime": at, "lastTransitionTime": at,
	}}}})
	err := r.objects.Status().Patch(ctx, old.DeepCopy(), client.RawPatch(types.StrategicMergePatchType, patch))
	if client.IgnoreNotFound(err) != nil && !processRefusals.say(ctx, err) {
		log.FromContext(ctx).Error(err, "its next repair may not go first", "object", old.GetName())
	}
}
