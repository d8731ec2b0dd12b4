// Package live has helpers for tests with the real server that willowtest.Main has started.
package live

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// Timeout is how long a test waits for something that must happen. Only a failing test takes so long.
const Timeout = time.Minute

// Eventually polls a condition until it is true.
func Eventually(t *testing.T, what string, isTrue func() bool) {
	t.Helper()
	for start := time.Now(); !isTrue(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > Timeout {
			t.Fatal("timed out waiting for", what)
		}
	}
}

// Connect returns a client of the server that all tests share, in a space of its own.
func Connect(t *testing.T, options ...willow.Option) *willow.Client {
	t.Helper()
	server := os.Getenv("WILLOW_SERVER")
	if server == "" {
		t.Skip(willowtest.ErrNoProgram)
	}
	client, err := willow.New(server, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if _, err := client.Spaces().Create(t.Context(), willow.CreateSpaceRequest{Name: t.Name()}); err != nil {
		t.Fatal(err)
	}
	return client.Space(t.Name())
}

// VeryLong is a lease that outlasts a test, so whatever a cancelled call keeps is missing at its end.
const VeryLong = time.Hour

// NewQueue returns a queue with these items.
func NewQueue(t *testing.T, items ...willow.EnqueueRequest) (*willow.Client, *willow.Queue) {
	t.Helper()
	client := Connect(t)
	queue := CreateQueue(t, client)
	for _, item := range items {
		Add(t, queue, item)
	}
	return client, queue
}

// NewLoggedQueue returns an empty queue, and the log of its client, as lines of JSON.
func NewLoggedQueue(t *testing.T) (*willow.Client, *willow.Queue, *bytes.Buffer) {
	t.Helper()
	log := new(bytes.Buffer)
	client := Connect(t, willow.WithLogger(slog.New(slog.NewJSONHandler(log, nil))))
	return client, CreateQueue(t, client), log
}

func CreateQueue(t *testing.T, client *willow.Client) *willow.Queue {
	t.Helper()
	queue := client.Queue("q")
	if _, err := queue.Create(t.Context(), willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	return queue
}

func Add(t *testing.T, queue *willow.Queue, item willow.EnqueueRequest) {
	t.Helper()
	item.KeyValues = willow.KV{"a": 1}
	if _, err := queue.Enqueue(t.Context(), item); err != nil {
		t.Error(err)
	}
}

func AddOne(t *testing.T, queue *willow.Queue, data any) willow.ID {
	t.Helper()
	added, err := queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: willow.KV{"a": 1}, Data: data})
	if err != nil {
		t.Fatal(err)
	}
	return added.Item
}

// Work does all items of a queue.
func Work(t *testing.T, queue *willow.Queue, client *willow.Client, handle func(context.Context, *willow.Item) error) {
	t.Helper()
	// No heartbeat is due during a test.
	if err := client.Worker(queue.Name(), handle, willow.Lease(VeryLong)).RunUntilEmpty(t.Context()); err != nil {
		t.Error(err)
	}
}

type RoundTripper func(*http.Request) (*http.Response, error)

func (send RoundTripper) RoundTrip(request *http.Request) (*http.Response, error) {
	return send(request)
}

// ThroughProxy returns a client like Connect, and counts its requests by the last part of their path.
func ThroughProxy(t *testing.T, options ...willow.Option) (*willow.Client, func(last string) int) {
	Connect(t)
	server, err := url.Parse(os.Getenv("WILLOW_SERVER"))
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	forward := &httputil.ReverseProxy{Rewrite: func(request *httputil.ProxyRequest) { request.SetURL(server) }, Transport: transport}
	var mutex sync.Mutex
	counts := map[string]int{}
	proxy := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		mutex.Lock()
		counts[request.URL.Path[strings.LastIndexByte(request.URL.Path, '/')+1:]]++
		mutex.Unlock()
		forward.ServeHTTP(answer, request)
	}))
	t.Cleanup(proxy.Close)
	client, err := willow.New(proxy.URL, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client.Space(t.Name()), func(last string) int {
		mutex.Lock()
		defer mutex.Unlock()
		return counts[last]
	}
}
