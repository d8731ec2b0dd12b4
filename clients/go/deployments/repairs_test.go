package deployments

import (
	"testing"

	willow "github.com/willow-project/willow/clients/go"
)

func TestAVersionThatInterruptsARolloutIsARepairAtOnce(t *testing.T) {
	for _, test := range []struct {
		reason, refused string
		want            int
	}{
		{"ReplicaSetUpdated", "2", repairPriority}, {"NewReplicaSetAvailable", "2", 0}, {"ReplicaSetUpdated", "4", repairPriority}, {"ReplicaSetUpdated", "5", 0},
	} {
		before, after := runs(), refused(test.refused)
		editCondition(before, "Progressing", map[string]any{"reason": test.reason})
		// Kubernetes has not seen the new version yet, and its status shows no pod of the interrupted one.
		before.SetGeneration(before.GetGeneration() + 1)
		after.SetAnnotations(map[string]string{Queue: "yes", revisionOf: "42", turnGeneration: "2"})
		if priority := priorityAfter(Deployment, before, after); priority != test.want {
			t.Error(test, "has the priority", priority)
		}
	}
}

func TestATurnWithoutAReplicaSetEndsTheRepairs(t *testing.T) {
	for revision, want := range map[string]int{"2": repairPriority, withdrawn + "2": repairPriority, withdrawn + "3": 0} {
		object := refused("3")
		object.SetAnnotations(map[string]string{Queue: "yes", revisionOf: "2", Revision: revision})
		object.Object["status"].(map[string]any)["availableReplicas"] = int64(0)
		if priority := priorityOf(Deployment, object); priority != want {
			t.Error("after the turn", revision, "it has the priority", priority)
		}
	}
}

func TestARepairEndsWhenThePodsAreBack(t *testing.T) {
	for name, test := range map[string]struct {
		available      int64
		priority, want int32
	}{
		"a pod is missing again":        {2, repairPriority, repairPriority},
		"all are back":                  {3, repairPriority, 0},
		"a person has set its priority": {3, 7, 7},
	} {
		t.Run(name, func(t *testing.T) {
			r, _, _ := claimed(t)
			object := refused("2")
			object.Object["status"].(map[string]any)["availableReplicas"] = test.available
			r.objects = newRollouts(t, object).objects
			added, err := r.queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: willow.KV{"namespace": "shop", "name": "web"}, Priority: &test.priority})
			if err != nil {
				t.Fatal(err)
			}
			_, err = (&repaired{r}).Reconcile(t.Context(), request)
			if item, _ := r.queue.GetItem(t.Context(), added.Item); err != nil || item.Priority != test.want {
				t.Error(item, err)
			}
		})
	}
}

func TestAFailedRolloutGoesToTheBackOfTheQueue(t *testing.T) {
	object := runs()
	editCondition(object, "Progressing", map[string]any{"status": "False", "reason": deadlineExceeded})
	r := newRollouts(t, object)
	if _, err := r.Reconcile(t.Context(), request); err == nil || r.items.(*fakeItems).yields != 1 {
		t.Error("its later versions would go before all that have been queued since", err)
	}
}

func TestTheFourthRollbackEndsATurn(t *testing.T) {
	var seen rollbacks
	object := runs()
	for i, template := range []string{"a", "a", "b", "a", "a", "b", "a"} {
		object.SetGeneration(int64(i + 1))
		object.Object["spec"] = map[string]any{"template": map[string]any{"metadata": map[string]any{"name": template}}}
		if seen.areTooMany(object) != (i == 6) {
			t.Error("wrong after change", i)
		}
	}
}
