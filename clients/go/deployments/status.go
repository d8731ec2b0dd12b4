package deployments

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	apps "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// mostCounted is for how many objects the pods are counted in each round. With more in the queue, each has its turn later.
const mostCounted = 20

// revisionOf is the annotation in which Kubernetes counts the versions of a Deployment.
const revisionOf = "deployment.kubernetes.io/revision"

// count brings the numbers of pods in the status of a Deployment up to date, because Kubernetes does not do so while it cannot create a
// ReplicaSet. Otherwise, people and alerts would see neither that a pod is down, nor that scaling has worked. It updates the object.
func (r *rollouts) count(ctx context.Context, object *unstructured.Unstructured) error {
	if r.kind.GroupVersionKind != Deployment.GroupVersionKind {
		return nil
	}
	sets, err := r.replicaSets(ctx, object)
	if err != nil {
		return err
	}
	// Somebody may have deleted a ReplicaSet, or an earlier list was old. Their own controllers report failures.
	_, _, _ = r.markSuperseded(ctx, object, sets), r.markRunning(ctx, object, sets), r.finishScaling(ctx, object, sets)
	if hasTemplate(sets, templateHash(object)) {
		// It was changed back to a rollout that makes no progress, so Kubernetes has not replaced the refusal.
		return r.askAgain(ctx, object)
	}
	if slices.ContainsFunc(sets, func(set unstructured.Unstructured) bool {
		return strconv.Itoa(revisionNumber(&set)) == lastRefused(object)
	}) {
		// The refused version has got its ReplicaSet just before the next one came, which has another number.
		return r.askAgain(ctx, object)
	}
	changed := object.DeepCopy()
	for field, count := range podsOf(object, sets) {
		if err := unstructured.SetNestedField(changed.Object, count, "status", field); err != nil {
			return err
		}
	}
	if status, _ := changed.Object["status"].(map[string]any); numberIn(object, 1, "spec", "replicas") == 0 &&
		numberIn(object, 0, "status", "observedGeneration") >= object.GetGeneration() {
		// Scaling has made it current. Without pods, "kubectl rollout status" would say that the queued version runs.
		status["observedGeneration"] = object.GetGeneration() - 1
	}
	renewRefusal(changed, time.Now())
	updateAvailability(changed, time.Now())
	if equality.Semantic.DeepEqual(object, changed) {
		return nil
	}
	patch := client.MergeFromWithOptions(object, client.MergeFromWithOptimisticLock{})
	if err := r.objects.Status().Patch(ctx, changed, patch); err != nil {
		return fmt.Errorf("cannot write how many pods %s has: %w", object.GetName(), err)
	}
	object.Object = changed.Object
	return nil
}

// renewRefusal keeps the time of the refusal recent. If the version is reverted, Kubernetes counts the progress deadline from it.
func renewRefusal(object *unstructured.Unstructured, now time.Time) {
	deadline := time.Duration(numberIn(object, 0, "spec", "progressDeadlineSeconds")) * time.Second
	if refusedRevision(object) == "" || deadline == 0 || errorAge(object) < deadline/4 {
		return
	}
	editCondition(object, "Progressing", map[string]any{"lastUpdateTime": now.UTC().Format(time.RFC3339)})
}

// updateAvailability sets the condition Available by the numbers in the status, as Kubernetes does.
func updateAvailability(object *unstructured.Unstructured, now time.Time) {
	var deployment apps.Deployment
	if runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, &deployment) != nil || deployment.Spec.Strategy.RollingUpdate == nil {
		return
	}
	// The API server has validated both.
	wanted, strategy := int(numberIn(object, 1, "spec", "replicas")), deployment.Spec.Strategy.RollingUpdate
	surge, _ := intstr.GetScaledValueFromIntOrPercent(strategy.MaxSurge, wanted, true)
	unavailable, _ := intstr.GetScaledValueFromIntOrPercent(strategy.MaxUnavailable, wanted, false)
	if surge == 0 && unavailable == 0 {
		unavailable = 1
	}
	at := now.UTC().Format(time.RFC3339)
	fields := map[string]any{"status": "True", "reason": "MinimumReplicasAvailable", "message": "Deployment has minimum availability."}
	if int(deployment.Status.AvailableReplicas) < wanted-unavailable {
		fields = map[string]any{"status": "False", "reason": "MinimumReplicasUnavailable", "message": "Deployment does not have minimum availability."}
	}
	if conditionOf(object, "Available")["status"] != fields["status"] {
		fields["lastUpdateTime"], fields["lastTransitionTime"] = at, at
		editCondition(object, "Available", fields)
	}
}

// editCondition sets fields of a condition, if the object has it.
func editCondition(object *unstructured.Unstructured, name string, fields map[string]any) {
	conditions, _, _ := unstructured.NestedFieldNoCopy(object.Object, "status", "conditions")
	list, _ := conditions.([]any)
	for _, condition := range list {
		if condition, isMap := condition.(map[string]any); isMap && condition["type"] == name {
			maps.Copy(condition, fields)
		}
	}
}

// podsOf returns the numbers in the status of a Deployment whose new version waits. The updated pods are those of the version before, if
// its rollout was interrupted: see isBroken.
func podsOf(object *unstructured.Unstructured, sets []unstructured.Unstructured) map[string]int64 {
	pods := map[string]int64{"replicas": 0, "updatedReplicas": 0, "readyReplicas": 0, "availableReplicas": 0, "unavailableReplicas": 0}
	wanted, newest := int64(0), newestOf(sets)
	for i := range sets {
		set := &sets[i]
		wanted += numberIn(set, 0, "spec", "replicas")
		for _, field := range []string{"replicas", "readyReplicas", "availableReplicas"} {
			pods[field] += numberIn(set, 0, "status", field)
		}
		if set == newest {
			pods["updatedReplicas"] += numberIn(set, 0, "status", "replicas")
		}
	}
	if pods["updatedReplicas"] == pods["replicas"] {
		// All have the version before. If they were called updated, "kubectl rollout status" would say that the new version runs.
		pods["updatedReplicas"] = 0
	}
	pods["unavailableReplicas"] = max(0, max(wanted, numberIn(object, 1, "spec", "replicas"))-pods["availableReplicas"])
	for field, count := range pods {
		// Kubernetes leaves out what is 0.
		if _, isSet, _ := unstructured.NestedFieldNoCopy(object.Object, "status", field); count == 0 && !isSet {
			delete(pods, field)
		}
	}
	return pods
}
