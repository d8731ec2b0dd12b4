package tasks

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// A registrationRelay notes registrations, and passes them on with a long lease. It can act as a server without profiles.
type registrationRelay struct {
	client *willow.Client
	// "known", "ignored" or "refused".
	profiles string
	sent     []string
}

func (r *registrationRelay) ServeHTTP(response http.ResponseWriter, request *http.Request) {
	var body willow.RegisterWorkerRequest
	if err := json.NewDecoder(request.Body).Decode(&body); err != nil {
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}
	var parts []string
	if body.Profile != "" {
		parts = append(parts, "profile")
	}
	if body.Declaration != nil {
		parts = append(parts, "declaration")
	}
	for _, task := range body.Tasks {
		parts = append(parts, task.Task)
	}
	r.sent = append(r.sent, strings.Join(parts, " "))
	if r.profiles == "refused" && body.Profile != "" {
		response.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(response, `{"code": "INVALID_FIELD", "field": "profile", "status": 400, "detail": "", "retryable": false}`)
		return
	}
	if r.profiles == "ignored" {
		body.Profile = ""
	}
	body.Lease = new(willow.Millis(600_000))
	reply, err := r.client.Workers().Register(request.Context(), willow.ID(path.Base(request.URL.Path)), body)
	if err != nil {
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}
	_ = json.NewEncoder(response).Encode(reply)
}

func TestAWorkerSendsOnlyWhatTheServerLacks(t *testing.T) {
	t.Parallel()
	relay := &registrationRelay{client: willowtest.Start(t).Client(t)}
	server := httptest.NewServer(relay)
	defer server.Close()
	newWorker := func(version string, runs ...string) *worker {
		app := New(&Config{Name: "shop", Version: version, Connect: func() (*willow.Client, error) { return willow.New(server.URL) }})
		t.Cleanup(func() { _ = app.Close() })
		for _, name := range []string{"a", "b"} {
			Define(app, name, func(context.Context, *Job, struct{}) (int, error) { return 0, nil }, nil)
		}
		w, err := app.newWorker(WorkerOptions{Tasks: runs})
		if err != nil {
			t.Fatal(err)
		}
		return w
	}
	expect := func(w *worker, profiles string, want ...string) {
		t.Helper()
		relay.profiles, relay.sent = profiles, nil
		reply, err := w.register(t.Context())
		if err != nil || !reply.Registered || !slices.Equal(relay.sent, want) {
			t.Fatalf("sent %q, want %q; got %+v, %v", relay.sent, want, reply, err)
		}
		w.version = reply.Version
	}
	first, second, refused, ignored := newWorker("1"), newWorker("1"), newWorker("1"), newWorker("1")
	expect(first, "known", "profile", "profile declaration a b")
	expect(second, "known", "profile")
	second.tasks[1].running.Add(1)
	expect(second, "known", "profile b")
	expect(newWorker("1", "a"), "known", "profile", "profile declaration a")
	expect(newWorker("2"), "known", "profile", "profile declaration a b")

	expect(first, "refused", "profile", "a b")
	expect(refused, "refused", "profile", "declaration a b")
	expect(ignored, "ignored", "profile", "profile declaration a b")
	for _, w := range []*worker{first, refused, ignored} {
		expect(w, "known", "a b")
	}
}
