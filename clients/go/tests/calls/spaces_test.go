package calls_test

import (
	"errors"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

func TestAClientOfASpaceSeesItAndTheCluster(t *testing.T) {
	client := live.Connect(t)
	if _, err := client.Queue("builds").Create(t.Context(), willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Space("default").Queue("builds").Get(t.Context()); !errors.Is(err, willow.ErrQueueNotFound) {
		t.Error("another space has the queue, too:", err)
	}
	spaces := map[string]bool{}
	for queue, err := range client.Space("-").Queues().All(t.Context(), willow.Query(`count`)) {
		if err != nil {
			t.Fatal(err)
		}
		spaces[queue.Space] = true
	}
	if !spaces[t.Name()] {
		t.Error(spaces)
	}
	// These calls are not about a space.
	_, ofSpaces := client.Spaces().List(t.Context())
	_, ofCluster := client.Cluster().Get(t.Context())
	_, ofAccess := client.Access().List(t.Context())
	changes, ofChanges := client.Changes(t.Context(), willow.QueryChangesRequest{})
	if err := errors.Join(ofSpaces, ofCluster, ofAccess, ofChanges); err != nil {
		t.Fatal(err)
	}
	if newest := changes.Changes[0]; newest.What != "queue.created" || newest.Name != "builds" {
		t.Error(changes)
	}
}

func TestSpacesHavePages(t *testing.T) {
	spaces := live.Connect(t).Spaces()
	first, err := spaces.Page(t.Context(), 1, "")
	if err != nil || len(first.Spaces) != 1 || first.NextPageToken == "" {
		t.Fatal(first, err)
	}
	second, err := spaces.Page(t.Context(), 1, first.NextPageToken)
	if err != nil || len(second.Spaces) != 1 || second.Spaces[0].Name <= first.Spaces[0].Name {
		t.Fatal(second, err)
	}
}

func TestFacetsHaveTypedValues(t *testing.T) {
	queue := live.Connect(t).Queue("builds")
	if _, err := queue.Create(t.Context(), willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	for _, cpu := range []uint8{4, 4, 8} {
		if _, err := queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: willow.KV{"cpu": cpu}}); err != nil {
			t.Fatal(err)
		}
	}
	found, err := queue.Facets(t.Context(), willow.FacetsRequest{Query: willow.Query(`cpu > 1`)})
	if err != nil {
		t.Fatal(err)
	}
	if found.Total != 3 || found.Facets[0].Values[0] != (willow.FacetValue{Value: uint8(4), Count: 2}) {
		t.Errorf("%+v", found)
	}
}
