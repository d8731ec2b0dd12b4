package workers_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
)

func TestTheMaxRuntimeIsTheDeadlineOfTheContext(t *testing.T) {
	for _, isBatch := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var isTaken atomic.Bool
			server := func(request *http.Request) (*http.Response, error) {
				if strings.HasSuffix(request.URL.Path, "/dequeue") && !isTaken.Swap(true) {
					// So the lease ends before the deadline.
					time.Sleep(10 * time.Millisecond)
					return fake.Responds(200, `{"items": [{"item": "1", "expires_in_ms": 500, "timeout_in_ms": 500}]}`)(request)
				} else if strings.HasSuffix(request.URL.Path, "/settle") || strings.HasSuffix(request.URL.Path, "/cancel") {
					return fake.Responds(200, `{}`)(request)
				}
				return fake.Hangs(request)
			}
			running, stop := context.WithCancel(t.Context())
			work := func(ctx context.Context) error {
				defer stop()
				if deadline, _ := ctx.Deadline(); time.Until(deadline) != 500*time.Millisecond {
					t.Error(deadline)
				}
				derived, cancel := context.WithTimeout(ctx, time.Hour)
				defer cancel()
				<-derived.Done()
				cause := context.Cause(derived)
				if derived.Err() != context.DeadlineExceeded || !errors.Is(cause, willow.ErrMaxRuntime) || !errors.Is(cause, derived.Err()) {
					t.Error(derived.Err(), cause)
				}
				return cause
			}
			client := fake.NewServers(map[string]fake.Handler{"a": server}).Client(t, "a")
			worker := client.Worker("q", func(ctx context.Context, _ *willow.Item) error { return work(ctx) })
			if isBatch {
				worker = client.WorkBatches("q", func(ctx context.Context, _ []*willow.Item) error { return work(ctx) }, willow.Batch{})
			}
			if err := worker.Run(running); err != nil {
				t.Error(err)
			}
		})
	}
}
