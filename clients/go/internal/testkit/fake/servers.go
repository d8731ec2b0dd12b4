// Package fake has servers in memory, for tests in simulated time.
package fake

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/policy"
)

// A Handler is what a fake server does with a request.
type Handler func(request *http.Request) (*http.Response, error)

// Responds always gives this response.
func Responds(status int, body string) Handler {
	return func(*http.Request) (*http.Response, error) {
		reader := io.NopCloser(strings.NewReader(body))
		return &http.Response{StatusCode: status, Status: http.StatusText(status), Body: reader, Header: http.Header{}}, nil
	}
}

// Refuses responds with an error. more has further fields, each after a comma.
func Refuses(code willow.Code, status int, more string) Handler {
	retryable := "true"
	if kind := policy.RetryKinds[string(code)]; kind == policy.RetryNever || kind == policy.RetryElsewhere {
		retryable = "false"
	}
	return Responds(status, fmt.Sprintf(`{"code": %q, "status": %d, "detail": "", "retryable": %s%s}`, code, status, retryable, more))
}

// HangsUp closes the connection.
func HangsUp(*http.Request) (*http.Response, error) {
	return nil, errors.New("the connection was closed")
}

// Hangs never responds.
func Hangs(request *http.Request) (*http.Response, error) {
	<-request.Context().Done()
	return nil, request.Context().Err()
}

// IsGone refuses connections.
func IsGone(*http.Request) (*http.Response, error) {
	return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
}

// Servers are servers in memory, by their host names. So tests need no real time: see testing/synctest.
type Servers struct {
	mutex    sync.Mutex
	handlers map[string]Handler
	seen     map[string][]Request
}

// A Request is what a server has received. Key and Prefer are headers.
type Request struct{ Path, Key, Prefer, Body string }

func (s *Servers) RoundTrip(request *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(request.Body)
	seen := Request{
		request.URL.Path, request.Header.Get("Idempotency-Key"), request.Header.Get("Prefer"), string(body),
	}
	s.mutex.Lock()
	handler := s.handlers[request.URL.Host]
	s.seen[request.URL.Host] = append(s.seen[request.URL.Host], seen)
	s.mutex.Unlock()
	if err := request.Context().Err(); err != nil {
		return nil, err
	}
	return handler(request)
}

// BodyOf returns the body of a request, which others can still read.
func BodyOf(request *http.Request) string {
	reader, err := request.GetBody()
	if err != nil {
		return ""
	}
	body, _ := io.ReadAll(reader)
	return string(body)
}

// Set changes how a server answers.
func (s *Servers) Set(host string, handler Handler) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.handlers[host] = handler
}

// Requests returns what a server has received.
func (s *Servers) Requests(host string) []Request {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return append([]Request(nil), s.seen[host]...)
}

// NewServers returns servers with these host names.
func NewServers(servers map[string]Handler) *Servers {
	return &Servers{handlers: servers, seen: map[string][]Request{}}
}

// Client returns a client of these servers, in this order.
func (s *Servers) Client(t *testing.T, hosts string, options ...willow.Option) *willow.Client {
	t.Helper()
	urls := "http://" + strings.ReplaceAll(hosts, ",", ",http://")
	options = append([]willow.Option{willow.WithHTTPClient(&http.Client{Transport: s}), willow.WithLogger(slog.New(slog.DiscardHandler))}, options...)
	client, err := willow.New(urls, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

const Session = "5f0c1c53-6f5e-4f0a-9d2e-3b1f5a0a7c11"

const LockID = "0190163d-8694-739b-aea5-966c26f8ad91"

// Acquired is a response that grants a lock or a hold.
const Acquired = `{"session": "` + Session + `", "expires_in_ms": 30000,
	"locks": [{"lock": "` + LockID + `", "token": 17, "mode": "exclusive", "depth": 1}],
	"hold": {"id": "` + LockID + `", "expires_in_ms": 30000}}`

// Acquire asks for a lock.
func Acquire(client *willow.Client, wait willow.Millis) error {
	_, err := client.Locks().Acquire(context.Background(), willow.AcquireRequest{KeyValues: willow.KV{"a": 1}, Wait: wait})
	return err
}
