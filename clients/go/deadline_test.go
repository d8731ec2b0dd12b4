package willow

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAWaitForAResultLeavesTimeForItsAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": func(request *http.Request) (*http.Response, error) {
			wait, err := time.ParseDuration(request.URL.Query().Get("wait_ms") + "ms")
			if err != nil {
				t.Error(err)
			}
			return after(wait+roundTrip, answers(200, `{"ended": false, "progress": "40%"}`))(request)
		}})
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		err := servers.client(t, "a").Queue("q").Result(ctx, lockID, nil)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), " is not done: 40%: ") {
			t.Error(err)
		}
	})
}
