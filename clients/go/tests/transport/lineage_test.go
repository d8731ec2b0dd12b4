package transport_test

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
)

const (
	firstRestore  = "bbbbbbbb-bbbb-1000-0000-000000000000"
	secondRestore = "bbbbbbbb-bbbb-2000-0000-000000000000"
	otherFamily   = "aaaaaaaa-aaaa-0000-0000-000000000000"
)

func grantsIn(cluster string, request *http.Request) (*http.Response, error) {
	response, err := fake.Responds(200, fake.Acquired)(request)
	response.Header.Set("Willow-Cluster", cluster)
	return response, err
}

func TestTheNewestRestoredClusterIsSentBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		responses := []string{firstRestore, secondRestore, firstRestore, "", "z", otherFamily, ""}
		var sent []string
		client := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			sent = append(sent, request.Header.Get("Willow-Cluster"))
			return grantsIn(responses[len(sent)-1], request)
		}}).Client(t, "a")
		for range responses {
			if err := fake.Acquire(client, 0); err != nil {
				t.Fatal(err)
			}
		}
		want := []string{"", firstRestore, secondRestore, secondRestore, secondRestore, secondRestore, otherFamily}
		if !slices.Equal(sent, want) {
			t.Errorf("sent %q", sent)
		}
	})
}

func TestAReplacedClusterIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{
			"old": fake.Refuses(willow.ErrClusterReplaced, 503, ""), "new": fake.Responds(200, fake.Acquired),
		})
		if err := fake.Acquire(servers.Client(t, "old,new"), 0); err != nil || len(servers.Requests("old")) != 1 {
			t.Error(err, servers.Requests("old"))
		}
	})
}
