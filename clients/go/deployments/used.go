package deployments

import (
	"context"
	"regexp"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// usedBy is the annotation that binds a turn to its ReplicaSet, as "REVISION/NAME". Kubernetes uses a number again if its ReplicaSet is
// deleted, so the policy then admits only this name.
const usedBy = "willow.dev/turn-used-by"

// namedReplicaSet finds the newest ReplicaSet in the message of a condition.
var namedReplicaSet = regexp.MustCompile(`^(?:ReplicaSet|Created new replica set|Found new replica set) "([^"]+)"`)

// openRevision returns [Revision], unless its turn is bound to a ReplicaSet.
func openRevision(object client.Object) string {
	revision := own(object, Revision)
	if strings.HasPrefix(own(object, usedBy), revision+"/") {
		return ""
	}
	return revision
}

// binding returns the value for [usedBy] if that is due. It has no name while a newer version waits already, or may do so behind a pause.
func binding(object client.Object) string {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	revision, isOpen := own(object, Revision), openRevision(object) != ""
	admitted, err := strconv.Atoi(strings.TrimPrefix(revision, withdrawn))
	if err != nil || !isUnstructured || !isQueued(object) {
		return ""
	}
	message, _ := conditionOf(typed, "Progressing")["message"].(string)
	name := namedReplicaSet.FindStringSubmatch(message)
	if running, err := strconv.Atoi(object.GetAnnotations()[revisionOf]); err == nil && admitted > running && name != nil && hasCompleted(typed) {
		// The admitted version was cancelled. The running one must be able to get a deleted ReplicaSet back.
		return strconv.Itoa(running) + "/" + name[1]
	}
	if strings.HasPrefix(revision, withdrawn) {
		return ""
	}
	if name != nil && (isOpen || own(object, usedBy) == revision+"/") {
		return revision + "/" + name[1]
	}
	if isOpen && (refusedRevision(object) != "" || hasNoticedPause(typed)) {
		return revision + "/"
	}
	return ""
}

// bind lets the last turn of an object admit no other version, and notes the template that has used it.
func (r *rollouts) bind(ctx context.Context, object *unstructured.Unstructured) error {
	return r.change(ctx, object, func(annotations map[string]string) {
		if value := binding(object); value != "" {
			annotations[usedBy] = value
			annotations[Revision], _, _ = strings.Cut(value, "/")
		}
		if hasOldHash(object) {
			takeOver(object, annotations)
			annotations[turnTemplate] = templateHash(object)
		}
	})
}
