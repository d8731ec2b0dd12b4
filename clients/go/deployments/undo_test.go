package deployments

import (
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
