package fake

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/testhook"
)

// RoundTrip is how long the servers of these tests take. It is shorter than batcher.MaxDelay.
const RoundTrip = time.Millisecond

// An InnerCall is a member of a batch.
type InnerCall struct {
	Path        string
	Body        json.RawMessage
	RequestID   string `json:"request_id"`
	Traceparent string
}

// InnerCalls decodes the body of a batch.
func InnerCalls(body string) []InnerCall {
	var batch struct{ Calls []InnerCall }
	if err := json.Unmarshal([]byte(body), &batch); err != nil {
		panic(err)
	}
	return batch.Calls
}

// IsBatch reports whether a request with this path is a batch.
func IsBatch(path string) bool { return strings.HasSuffix(path, "/v1/calls") }

// After delays a handler.
func After(delay time.Duration, then Handler) Handler {
	return func(request *http.Request) (*http.Response, error) {
		if err := clock.Sleep(request.Context(), delay); err != nil {
			return nil, err
		}
		return then(request)
	}
}

// Unbatches answers each call of a batch as if it had come alone.
func Unbatches(single Handler) Handler {
	return func(request *http.Request) (*http.Response, error) {
		if !IsBatch(request.URL.Path) {
			return single(request)
		}
		var parts []string
		for _, call := range InnerCalls(BodyOf(request)) {
			inner, _ := http.NewRequestWithContext(request.Context(), "POST", call.Path, strings.NewReader(string(call.Body)))
			response, err := single(inner)
			if err != nil {
				return nil, err
			}
			body, _ := io.ReadAll(response.Body)
			parts = append(parts, fmt.Sprintf(`{"status": %d, "body": %s}`, response.StatusCode, body))
		}
		return Responds(200, `{"answers": [`+strings.Join(parts, ",")+`]}`)(request)
	}
}

// ForBatches grants all single calls, and answers batches in this way.
func ForBatches(batches Handler) Handler {
	return After(RoundTrip, func(request *http.Request) (*http.Response, error) {
		if IsBatch(request.URL.Path) {
			return batches(request)
		}
		return Responds(200, Acquired)(request)
	})
}

// GrantsAll grants single calls and those in batches.
func GrantsAll() Handler { return ForBatches(Unbatches(Responds(200, Acquired))) }

// BatchingClient returns a client that makes batches, although its HTTP client is that of a test.
func (s *Servers) BatchingClient(t *testing.T, hosts string, options ...willow.Option) *willow.Client {
	client := s.Client(t, hosts, options...)
	testhook.Transport(client).EnableBatching()
	return client
}

// Batches returns the calls of each batch that a server has received.
func (s *Servers) Batches(host string) (batches [][]InnerCall) {
	for _, request := range s.Requests(host) {
		if IsBatch(request.Path) {
			batches = append(batches, InnerCalls(request.Body))
		}
	}
	return batches
}

// AtOnce makes so many calls at the same moment, and returns their errors.
func AtOnce(count int, call func(i int) error) []error {
	errs := make([]error, count)
	var calls sync.WaitGroup
	for i := range count {
		calls.Go(func() { errs[i] = call(i) })
	}
	calls.Wait()
	return errs
}
