package calls_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

func TestAStreamGoesOnWhereItBroke(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var places []string
		// The last message of the first part is not complete, so it does not count.
		parts := []string{
			"id:\ndata: {\"event\": \"reset\"}\n\nid: 7-a\ndata: {\"event\": \"ready\"}\n\n:\nid: 8-a\n\nid: 9-a\ndata: {\"event\": \"re",
			"data: {\"event\": \"from_the_future\"}\n\ndata: {\"event\": \"removed\", \"id\": \"x\", \"key_values\": {\"a\": 1}}\n\n",
		}
		servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			places = append(places, request.Header.Get("Last-Event-ID"))
			if len(places) > len(parts) {
				return fake.Refuses(willow.ErrForbidden, 403, "")(request)
			}
			return fake.Responds(200, parts[len(places)-1])(request)
		}})
		var events []willow.EventKind
		for event, err := range servers.Client(t, "a").Locks().Follow(context.Background(), `a = 1`) {
			if err != nil {
				if !errors.Is(err, willow.ErrForbidden) {
					t.Error(err)
				}
				continue
			}
			events = append(events, event.Event)
		}
		if want := []string{"", "8-a", "8-a"}; !slices.Equal(places, want) {
			t.Errorf("%q", places)
		}
		if want := []willow.EventKind{willow.EventReset, willow.EventReady, "from_the_future", willow.EventRemoved}; !slices.Equal(events, want) {
			t.Errorf("%q", events)
		}
	})
}

func TestASilentStreamIsOpenedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opened := 0
		servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			opened++
			return &http.Response{StatusCode: 200, Body: silentBody{request.Context()}}, nil
		}})
		ctx, cancel := context.WithTimeout(context.Background(), 3*transport.StreamIdleTimeout)
		defer cancel()
		for _, err := range servers.Client(t, "a").Queue("q").Follow(ctx, "") {
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Error(err)
			}
		}
		if opened != 3 {
			t.Error(opened)
		}
	})
}

// silentBody says nothing until its call ends.
type silentBody struct{ ctx context.Context }

func (b silentBody) Read([]byte) (int, error) {
	<-b.ctx.Done()
	return 0, b.ctx.Err()
}

func (b silentBody) Close() error { return nil }

func TestPagesAreReadToTheEnd(t *testing.T) {
	pages := map[string]string{
		`{"where":{"a":{"eq":1}}}` + "\n":                  `{"items": [{"id": "1"}, {"id": "2"}], "next_page_token": "t"}`,
		`{"where":{"a":{"eq":1}},"page_token":"t"}` + "\n": `{"items": [{"id": "3"}]}`,
	}
	servers := fake.NewServers(map[string]fake.Handler{})
	servers.Set("a", func(request *http.Request) (*http.Response, error) {
		requests := servers.Requests("a")
		if request.URL.Path == "/v1/query/parse" {
			return fake.Responds(200, `{"query": {"where": {"a": {"eq": 1}}}}`)(request)
		}
		return fake.Responds(200, pages[requests[len(requests)-1].Body])(request)
	})
	client := servers.Client(t, "a")
	for range 2 {
		var ids []willow.ID
		for lock, err := range client.Locks().All(context.Background(), willow.Query("a = 1")) {
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, lock.ID)
		}
		if !slices.Equal(ids, []willow.ID{"1", "2", "3"}) {
			t.Error(ids)
		}
	}
	if requests := len(servers.Requests("a")); requests != 5 {
		t.Error("a text is read once:", requests)
	}
}

func TestAQueryThatTheClientDoesNotUnderstandIsNotUsed(t *testing.T) {
	for _, reply := range []string{
		`{"query": {"where": {"a": {"eq": 1}}, "from_the_future": true}}`, `{"query": {"where": {"a": {"like": 1}}}}`, `{}`,
		`{"mistake": {"line": 1, "column": 3, "reason": "write ="}}`,
	} {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.Responds(200, reply)})
		if _, err := servers.Client(t, "a").Queue("q").Purge(context.Background(), willow.RemoveItemsRequest{Query: willow.Query("a ~ 1")}); err == nil {
			t.Error(reply)
		}
		if len(servers.Requests("a")) != 1 {
			t.Error("it would have removed everything")
		}
	}
	if _, err := willow.Query("a = 1").MarshalJSON(); err == nil {
		t.Error("a text alone matches everything")
	}
}

func TestEachLoopOverEventsBeginsAnew(t *testing.T) {
	servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
		if place := request.Header.Get("Last-Event-ID"); place != "" {
			t.Errorf("the second loop begins after %q, and never learns what there is", place)
		}
		return fake.Responds(200, "id: 7-a\ndata: {\"event\": \"reset\"}\n\n")(request)
	}})
	events := servers.Client(t, "a").Locks().Follow(t.Context(), "")
	for range 2 {
		for event, err := range events {
			if err != nil || event.Event != willow.EventReset {
				t.Error(event, err)
			}
			break
		}
	}
}
