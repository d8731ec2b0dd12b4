package deployments

import (
	"errors"
	"maps"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestOnlyTheSecondNewestReplicaSetIsSupersededByTheNewest(t *testing.T) {
	object := refused("11")
	object.SetUID("uid")
	r := newRollouts(t, object)
	var sets []unstructured.Unstructured
	// The ReplicaSet of revision 11 was deleted.
	for revision, mark := range map[string]string{"2": "9/uid", "9": "", "10": "11/uid"} {
		set := unstructured.Unstructured{}
		set.SetGroupVersionKind(Deployment.GroupVersion().WithKind("ReplicaSet"))
		set.SetName(revision)
		set.SetAnnotations(map[string]string{revisionOf: revision, supersededBy: mark})
		if err := r.objects.Create(t.Context(), &set); err != nil {
			t.Fatal(err)
		}
		sets = append(sets, set)
	}
	if err := r.markSuperseded(t.Context(), object, sets); err != nil {
		t.Fatal(err)
	}
	marks := map[string]string{}
	for _, set := range sets {
		if err := r.objects.Get(t.Context(), client.ObjectKeyFromObject(&set), &set); err != nil {
			t.Fatal(err)
		}
		marks[set.GetName()] = set.GetAnnotations()[supersededBy]
	}
	if !maps.Equal(marks, map[string]string{"2": "9/uid", "9": "10/uid", "10": ""}) {
		t.Error(marks)
	}
}

func TestAnUndoBringsNoUnusedTurnBack(t *testing.T) {
	object, set := refused("3"), unstructured.Unstructured{}
	object.Object["spec"] = map[string]any{"template": map[string]any{"spec": "queued"}}
	set.SetGroupVersionKind(Deployment.GroupVersion().WithKind("ReplicaSet"))
	set.SetName("running")
	set.SetAnnotations(map[string]string{revisionOf: "2", Revision: "3"})
	r := newRollouts(t, &set)
	if err := r.forgetSettings(t.Context(), object, []unstructured.Unstructured{set}); err != nil {
		t.Fatal(err)
	}
	if err := r.objects.Get(t.Context(), client.ObjectKeyFromObject(&set), &set); err != nil || set.GetAnnotations()[Revision] != withdrawn+"3" {
		t.Error("the policy rejects an undo to it", set.GetAnnotations(), err)
	}
}

func TestAnUndoDoesNotBringBackATurnThatWasWithdrawnTooLate(t *testing.T) {
	for turn, want := range map[string]string{"3": "3", withdrawn + "3": withdrawn + "3"} {
		object, set := refused("4"), replicaSet("web-3", "3", "mine", 1, 1)
		object.SetAnnotations(map[string]string{Queue: "yes", Revision: turn})
		object.Object["spec"] = map[string]any{"template": map[string]any{"metadata": map[string]any{"name": "fourth"}}}
		set.SetAnnotations(map[string]string{revisionOf: "3", Revision: "3"})
		r := newRollouts(t, set)
		err := errors.Join(r.forgetSettings(t.Context(), object, []unstructured.Unstructured{*set}), r.objects.Get(t.Context(), client.ObjectKeyFromObject(set), set))
		if got := set.GetAnnotations()[Revision]; err != nil || got != want {
			t.Error(turn, got, err)
		}
	}
}
