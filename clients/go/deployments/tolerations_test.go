package deployments

import (
	"testing"

	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
)

func TestToleratedTaintsAreNoReasonToWait(t *testing.T) {
	for text, want := range map[string]string{
		"":                       "frozen by the taint frozen, window",
		"frozen":                 "frozen by the taint window",
		"window=day":             "frozen by the taint frozen, window",
		"window":                 "frozen by the taint frozen",
		" frozen , window=night": "its turn comes next",
	} {
		tolerations, err := ParseTolerations(text)
		reason := willow.Reason{Reason: willow.ReasonTainted, Taints: []willow.Taint{{Key: "frozen"}, {Key: "window", Value: "night"}}}
		explanation := &willow.ItemExplanation{Channel: &willow.ChannelExplanation{Reasons: []willow.Reason{reason}}}
		if withoutTolerated(explanation, tolerations); err != nil || Explain(explanation) != want {
			t.Errorf("%q: %s, %v", text, Explain(explanation), err)
		}
	}
	// Without a key, a toleration would match every taint.
	for _, wrong := range []string{"frozen,", "=night"} {
		if _, err := ParseTolerations(wrong); err == nil {
			t.Errorf("%q is accepted", wrong)
		}
	}
}

// lastTolerations has those of the last call.
type lastTolerations []willow.Toleration

func (l *lastTolerations) Tolerate(_ reconcile.Request, tolerations ...willow.Toleration) {
	*l = tolerations
}

func TestTolerationsLastWhileTheirObjectWaits(t *testing.T) {
	var last lastTolerations
	notes, waiting, done := (&places{tolerator: &last}).noteAll(Deployment), refused("2"), runs()
	waiting.SetAnnotations(map[string]string{Queue: "yes", Tolerate: "frozen"})
	done.SetAnnotations(waiting.GetAnnotations())
	if notes.Create(event.CreateEvent{Object: waiting}); len(last) != 1 || last[0].Key != "frozen" {
		t.Error("the queue has", last)
	}
	if notes.Update(event.UpdateEvent{ObjectOld: waiting, ObjectNew: done}); len(last) > 0 {
		t.Error("the queue still has", last)
	}
}
