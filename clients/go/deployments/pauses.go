package deployments

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// turnTemplate is the annotation with a hash of the pod template that has had the last turn. The status of a paused Deployment does not
// show whether its template has a ReplicaSet.
const turnTemplate = "willow.dev/turn-template"

// isPausedMidway reports whether a person has paused an unfinished rollout. It keeps its slot, because resuming it needs no turn.
func (k Kind) isPausedMidway(object *unstructured.Unstructured) bool {
	// A suspended Job has no pods.
	if k.beginsStopped() || !k.isStopped(object) || !isQueued(object) || isHeld(k, object) || object.GetDeletionTimestamp() != nil {
		return false
	}
	isDone, err := k.Progress(object)
	// Until Kubernetes notices the pause, it may still be creating the ReplicaSet.
	return !isDone && err == nil && (resumesWithoutTurn(object) || !hasNoticedPause(object))
}

// returnsToPausedRollout reports whether a paused object has the template of its unfinished rollout again. It has lost its slot meanwhile.
func returnsToPausedRollout(kind Kind, before, after client.Object) bool {
	old, wasUnstructured := before.(*unstructured.Unstructured)
	now, isUnstructured := after.(*unstructured.Unstructured)
	return wasUnstructured && isUnstructured && kind.isStopped(old) && !kind.isRunning(old) && kind.isStopped(now) && kind.isRunning(now)
}

// resumesWithoutTurn reports whether the current version has a ReplicaSet, and old pods are left to replace.
func resumesWithoutTurn(object *unstructured.Unstructured) bool {
	updated := numberIn(object, 0, "status", "updatedReplicas")
	// The hash of a later revision than the newest is that of a turn without a ReplicaSet.
	admitted, _ := strconv.Atoi(strings.TrimPrefix(own(object, Revision), withdrawn))
	newest := revisionNumber(object)
	isAdmitted := admitted <= newest && own(object, turnTemplate) == templateHash(object)
	return (updated > 0 || isAdmitted) && updated < numberIn(object, 0, "status", "replicas")
}

// mayHideOldPods reports whether only its ReplicaSets show if a paused Deployment has pods to replace: its status is outdated, or has no old
// pods but lacks some.
func mayHideOldPods(object *unstructured.Unstructured) bool {
	count := func(field string) int64 { return numberIn(object, 0, "status", field) }
	if !Deployment.isStopped(object) {
		return false
	}
	return count("observedGeneration") < object.GetGeneration() || revisionNumber(object) != 1 &&
		count("replicas") <= count("updatedReplicas") && count("availableReplicas")+count("unavailableReplicas") > count("replicas")
}

func hasNoticedPause(object *unstructured.Unstructured) bool {
	return conditionOf(object, "Progressing")["reason"] == "DeploymentPaused"
}

// hasOldHash reports whether a rollout runs with another template than [turnTemplate] says.
func hasOldHash(object client.Object) bool {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	if !isUnstructured || !isQueued(object) || numberIn(typed, 0, "status", "observedGeneration") < object.GetGeneration() {
		return false
	}
	message, _ := conditionOf(typed, "Progressing")["message"].(string)
	return namedReplicaSet.MatchString(message) && Deployment.isRunning(typed) && own(object, turnTemplate) != templateHash(typed)
}

// templateHash is the same for a Deployment and the ReplicaSet of its current version.
func templateHash(object *unstructured.Unstructured) string {
	template, _, _ := unstructured.NestedMap(object.Object, "spec", "template")
	unstructured.RemoveNestedField(template, "metadata", "labels", "pod-template-hash")
	normalize(template, false)
	// It was decoded from JSON.
	text, _ := json.Marshal(template)
	hash := sha256.Sum256(text)
	return hex.EncodeToString(hash[:8])
}

// normalize gives one version one encoding. Kubernetes compares quantities by value, such as 1Gi and 1073741824, and API servers before
// 1.34 write `creationTimestamp: null`.
func normalize(value any, areQuantities bool) {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			normalize(element, false)
		}
	case map[string]any:
		for name, field := range value {
			text, isText := field.(string)
			if !isText {
				normalize(field, name == "requests" || name == "limits" || name == "overhead")
				if fields, isMap := field.(map[string]any); field == nil || name == "metadata" && isMap && len(fields) == 0 {
					delete(value, name)
				}
			} else if areQuantities || name == "sizeLimit" || name == "divisor" {
				if quantity, err := resource.ParseQuantity(text); err == nil {
					value[name] = quantity.AsApproximateFloat64()
				}
			}
		}
	}
}
