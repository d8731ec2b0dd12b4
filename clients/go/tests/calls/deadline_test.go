package calls_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
)

func TestAWaitForAResultLeavesTimeForItsAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			wait, err := time.ParseDuration(request.URL.Query().Get("wait_ms") + "ms")
			if err != nil {
				t.Error(err)
			}
			return fake.After(wait+fake.RoundTrip, fake.Responds(200, `{"ended": false, "progress": "40%"}`))(request)
		}})
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		err := servers.Client(t, "a").Queue("q").Result(ctx, fake.LockID, nil)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), " is not done: 40%: ") {
			t.Error(err)
		}
	})
}
