package deployments

import (
	"context"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// withdrawn precedes the number in [Revision] if its turn has ended without a ReplicaSet, for example because of a quota. The number alone
// would let Kubernetes start any later version, without a slot.
const withdrawn = "withdrawn-"

// withdrawnRevision returns the version that waits for another turn after such a failure. It is empty if none does.
func withdrawnRevision(object client.Object) string {
	revision, isWithdrawn := strings.CutPrefix(own(object, Revision), withdrawn)
	if !isWithdrawn || !lacksReplicaSet(object) {
		return ""
	}
	return revision
}

// lacksReplicaSet reports whether something other than the queue has refused the ReplicaSet of a queued Deployment.
func lacksReplicaSet(object client.Object) bool {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	return isUnstructured && isQueued(object) && conditionOf(typed, "Progressing")["reason"] == createError && lastRefused(object) == ""
}

// hasUnusedTurn reports whether a failed rollout could still begin.
func hasUnusedTurn(object client.Object) bool {
	return lacksReplicaSet(object) && own(object, Revision) != "" && withdrawnRevision(object) == ""
}

// withdraw must succeed before the slot of an object with an unused turn is freed.
func (r *rollouts) withdraw(ctx context.Context, object *unstructured.Unstructured) error {
	return r.change(ctx, object, func(annotations map[string]string) { annotations[Revision] = withdrawn + annotations[Revision] })
}
