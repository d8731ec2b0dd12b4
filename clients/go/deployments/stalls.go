package deployments

import (
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// stallGrace is how late Kubernetes may report a missed deadline.
const stallGrace = 30 * time.Second

// stall notices a rollout that Kubernetes neither advances nor fails, for example because a webhook rejects the scaling of its ReplicaSet.
//
// Such a rollout keeps its slot, because it continues without a turn, and because a stale cache looks the same.
type stall struct {
	// progress is the time in the last condition, and since when that was first seen. Only equality compares it, because clocks differ.
	progress any
	since    time.Time
	isSaid   bool
}

// begins is true once, when the last progress is older than the deadline.
func (s *stall) begins(object *unstructured.Unstructured, now time.Time) bool {
	progress := conditionOf(object, "Progressing")["lastUpdateTime"]
	if s.since.IsZero() || progress != s.progress || Deployment.isStopped(object) {
		*s = stall{progress: progress, since: now}
	}
	deadline := time.Duration(numberIn(object, 0, "spec", "progressDeadlineSeconds")) * time.Second
	if s.isSaid || deadline == 0 || now.Sub(s.since) < deadline+stallGrace {
		return false
	}
	s.isSaid = true
	return true
}

func (r *rollouts) warnOfStall(object *unstructured.Unstructured) {
	r.events.Eventf(object, nil, "Warning", "RolloutStalled", "Watch",
		"Kubernetes reports neither progress nor a missed deadline, so the rollout keeps its slot in the queue %s; "+
			"check the log of kube-controller-manager, or free the slot with `willow item cancel`", r.queue.Name())
}
