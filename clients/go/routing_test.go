package willow

import (
	"encoding/json"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallsHaveTheHashesOfTheCommonVectors(t *testing.T) {
	var vectors []struct {
		Path, Item string
		Body       json.RawMessage
		Hash       *uint32
	}
	text, err := os.ReadFile("../conformance/partitions.json")
	if err != nil || json.Unmarshal(text, &vectors) != nil {
		t.Fatal("cannot read the vectors", err)
	}
	for _, vector := range vectors {
		arguments := []string{"jobs", vector.Item}[:strings.Count(vector.Path, "{")]
		hash, ok := newCall("POST "+vector.Path, arguments...).json(vector.Body).partitionHash("tenant")
		if ok != (vector.Hash != nil) || ok && hash != *vector.Hash {
			t.Errorf("%s %s: got %d, %t", vector.Path, vector.Body, hash, ok)
		}
	}
}

func TestCallsGoToTheLeaderOnlyIfItIsListedAndWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		naming := func(leader string) answer {
			return func(request *http.Request) (*http.Response, error) {
				if request.Method != http.MethodGet {
					return answers(200, acquired)(request)
				}
				return answers(200, `{"key": "a", "ranges": [{"first": 0, "partition": 1}],
					"partitions": [{"index": 1, "leader_url": "http://`+leader+`"}]}`)(request)
			}
		}
		servers := newFakes(map[string]answer{"a": naming("b"), "b": naming("b")})
		client := servers.client(t, "a,b").Space("shop")
		locksAt := func(host string) int {
			return len(slices.DeleteFunc(servers.requests(host), func(seen seenRequest) bool { return seen.body == "" }))
		}
		check := func(atA, atB int) {
			t.Helper()
			time.Sleep(mapRefresh)
			if err := acquire(client, 0); err != nil || locksAt("a") != atA || locksAt("b") != atB {
				t.Fatal(err, locksAt("a"), locksAt("b"))
			}
			synctest.Wait()
		}
		check(1, 0)
		check(2, 0)
		check(2, 1)
		servers.set("b", isGone)
		check(3, 2)
		check(4, 2)
		servers.set("b", naming("b"))
		client.refreshRouting()
		check(4, 3)
		servers.set("a", naming("unlisted"))
		client.refreshRouting()
		check(5, 3)
	})
}
