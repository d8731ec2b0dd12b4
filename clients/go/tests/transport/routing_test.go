package transport_test

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/willow-project/willow/clients/go/internal/testhook"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

func TestCallsGoToTheLeaderOnlyIfItIsListedAndWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		naming := func(leader string) fake.Handler {
			return func(request *http.Request) (*http.Response, error) {
				if request.Method != http.MethodGet {
					return fake.Responds(200, fake.Acquired)(request)
				}
				return fake.Responds(200, `{"key": "a", "ranges": [{"first": 0, "partition": 1}],
					"partitions": [{"index": 1, "leader_url": "http://`+leader+`"}]}`)(request)
			}
		}
		servers := fake.NewServers(map[string]fake.Handler{"a": naming("b"), "b": naming("b")})
		client := servers.Client(t, "a,b").Space("shop")
		locksAt := func(host string) int {
			return len(slices.DeleteFunc(servers.Requests(host), func(seen fake.Request) bool { return seen.Body == "" }))
		}
		check := func(atA, atB int) {
			t.Helper()
			time.Sleep(transport.MapRefresh)
			if err := fake.Acquire(client, 0); err != nil || locksAt("a") != atA || locksAt("b") != atB {
				t.Fatal(err, locksAt("a"), locksAt("b"))
			}
			synctest.Wait()
		}
		check(1, 0)
		check(2, 0)
		check(2, 1)
		servers.Set("b", fake.IsGone)
		check(3, 2)
		check(4, 2)
		servers.Set("b", naming("b"))
		testhook.Transport(client).RefreshRoutes("shop")
		check(4, 3)
		servers.Set("a", naming("unlisted"))
		testhook.Transport(client).RefreshRoutes("shop")
		check(5, 3)
	})
}
