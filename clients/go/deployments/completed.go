package deployments

import (
	"context"
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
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
