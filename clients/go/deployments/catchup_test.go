package deployments

import (
	"strconv"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func TestPodsThatAnInterruptedRolloutHasRemovedComeBack(t *testing.T) {
	// Each version has a size, and the number of replicas for which Kubernetes has last scaled it. The Deployment wants 4.
	for name, test := range map[string]struct {
		versions [][2]int64
		// The revisions that have last started and completed.
		started, complete string
		set               string
		missing           int64
	}{
		"all old pods are gone":             {[][2]int64{{0, 4}, {0, 4}}, "2", "1", "web-2", 4},
		"the start is not noted yet":        {[][2]int64{{0, 4}, {0, 4}}, "1", "1", "web-2", 4},
		"half of the old pods are gone":     {[][2]int64{{2, 4}, {0, 4}}, "2", "1", "web-2", 2},
		"it has surge pods":                 {[][2]int64{{3, 4}, {2, 4}}, "2", "1", "", 0},
		"Kubernetes is about to scale it":   {[][2]int64{{1, 2}, {1, 2}}, "2", "1", "", 0},
		"it was stopped":                    {[][2]int64{{0, 4}, {0, 0}}, "2", "1", "", 0},
		"it was stopped as a rollout began": {[][2]int64{{0, 0}, {0, 4}}, "2", "1", "", 0},
		"it was stopped after two failures": {[][2]int64{{0, 0}, {0, 1}, {0, 1}}, "3", "1", "", 0},
		"a much older one was stopped":      {[][2]int64{{0, 0}, {0, 4}, {0, 4}}, "3", "2", "web-3", 4},
		"the running ReplicaSet is deleted": {[][2]int64{{0, 4}, {0, 4}}, "3", "1", "", 0},
		"that, after `kubectl replace`":     {[][2]int64{{0, 4}, {0, 4}}, "", "3", "", 0},
		"it is new":                         {nil, "", "", "", 0},
	} {
		object := refused("3")
		object.SetAnnotations(map[string]string{Queue: "yes", revisionOf: test.started})
		object.Object["spec"] = map[string]any{"replicas": int64(4), "template": map[string]any{"metadata": map[string]any{"name": "third"}}}
		status := object.Object["status"].(map[string]any)
		status["conditions"] = append(status["conditions"].([]any), map[string]any{"type": rolledOut, "message": "revision " + test.complete})
		var sets []unstructured.Unstructured
		for i, version := range test.versions {
			revision := strconv.Itoa(i + 1)
			set := replicaSet("web-"+revision, revision, "mine", version[0], 0)
			set.SetAnnotations(map[string]string{revisionOf: revision, desiredReplicas: strconv.FormatInt(version[1], 10)})
			sets = append(sets, *set)
		}
		if set, missing := lackingPods(object, sets); set == nil && test.set != "" || set != nil && (set.GetName() != test.set || missing != test.missing) {
			t.Error(name, set, missing)
		}
	}
}
