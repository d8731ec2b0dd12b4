package deployments

import (
	"errors"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestOnlyTheVersionThatWorkedIsScaledUpFromZero(t *testing.T) {
	// The pods are those of each version when the third one is queued. Only those of the first are available.
	for pods, want := range map[int64][2]int64{3: {2, 0}, 0: {0, 0}} {
		object := refused("3")
		object.Object["spec"] = map[string]any{"replicas": int64(2), "template": map[string]any{"metadata": map[string]any{"name": "third"}}}
		sets := []unstructured.Unstructured{*replicaSet("web-1", "1", "mine", pods, pods), *replicaSet("web-2", "2", "mine", pods, 0)}
		r := newRollouts(t, &sets[0])
		failures := []error{r.objects.Create(t.Context(), &sets[1]), r.markRunning(t.Context(), object, sets)}
		for i := range sets {
			failures = append(failures, r.objects.Get(t.Context(), client.ObjectKeyFromObject(&sets[i]), &sets[i]))
			sets[i].Object["spec"] = map[string]any{"replicas": int64(0)}
			failures = append(failures, r.objects.Update(t.Context(), &sets[i]))
		}
		failures = append(failures, r.finishScaling(t.Context(), object, sets))
		for i := range sets {
			err := errors.Join(append(failures, r.objects.Get(t.Context(), client.ObjectKeyFromObject(&sets[i]), &sets[i]))...)
			if size := numberIn(&sets[i], 0, "spec", "replicas"); err != nil || size != want[i] {
				t.Errorf("after %d pods, %s has %d: %v", pods, sets[i].GetName(), size, err)
			}
		}
	}
}

func TestAQueuedVersionSaysSoWithoutTheReporter(t *testing.T) {
	object := refused("2")
	object.SetAnnotations(map[string]string{Queue: "yes"})
	r := newRollouts(t, object)
	for _, want := range []string{"", waitsForTurn} {
		result, err := (&zeroGuard{r}).Reconcile(t.Context(), request)
		if got := r.get(t).GetAnnotations()[Waiting]; err != nil || got != want || result.IsZero() == (want == "") {
			t.Errorf("it says %q: %v, %v", got, result, err)
		}
	}
	if hasUsedWillow(*r.get(t)) {
		t.Error("a first installation would take this for an earlier use of the queue, and freeze")
	}
}
