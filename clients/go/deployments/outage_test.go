package deployments

import (
	"context"
	"strings"
	"testing"

	"k8s.io/client-go/tools/events"

	willow "github.com/willow-project/willow/clients/go"
)

func TestAWaitingObjectNamesAnOutage(t *testing.T) {
	r, _ := withQueue(t, refused("2"), "")
	var outage outage
	for step, test := range []struct {
		failure error
		want    string
	}{
		{context.DeadlineExceeded, "2 before it"},
		{nil, "2 before it"},
		{context.DeadlineExceeded, "2 before it"},
		{context.DeadlineExceeded, unavailable},
		{willow.ErrUnauthenticated, denied},
		{willow.ErrClusterReplaced, otherRestore},
		{errNoIdentity, outagePrefix + errNoIdentity.Error() + "; see the log of the controller"},
		{willow.ErrQueueNotFound, "waits for its turn"},
	} {
		outage.note(t.Context(), r, test.failure)
		if reason := r.get(t).GetAnnotations()[Waiting]; reason != test.want {
			t.Errorf("after step %d, it says %q", step, reason)
		}
	}
	if recorded := r.events.(*events.FakeRecorder).Events; len(recorded) != 4 || !strings.Contains(<-recorded, "deadline exceeded") {
		t.Error("the events do not name each cause once")
	}
}

func TestPodsAreCountedInAnOutage(t *testing.T) {
	object := refused("2")
	object.Object["status"].(map[string]any)["availableReplicas"] = int64(2)
	r, _ := withQueue(t, object, "")
	r.live = asStored(object, replicaSet("web-1", "1", "other", 2, 0), false)
	(&outage{failures: outageFailures}).note(t.Context(), r, context.DeadlineExceeded)
	if available := numberIn(r.get(t), 0, "status", "availableReplicas"); available != 0 {
		t.Error("it hides that its pods are down", available)
	}
}

func TestAReplicaThatIsCutOffDoesNotFightTheReporter(t *testing.T) {
	r, _ := withQueue(t, refused("2"), "")
	outage := outage{failures: outageFailures}
	outage.note(t.Context(), r, context.DeadlineExceeded)
	if err := r.annotate(t.Context(), r.get(t), "1 before it"); err != nil {
		t.Fatal(err)
	}
	if outage.note(t.Context(), r, context.DeadlineExceeded); r.get(t).GetAnnotations()[Waiting] != "1 before it" {
		t.Error("the annotation changes back and forth")
	}
}
