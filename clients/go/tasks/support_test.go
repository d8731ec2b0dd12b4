package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/tasks/taskstest"
)

type Page struct {
	Tenant string `json:"tenant"`
	Text   string `json:"text"`
}

func (p Page) Validate() error {
	if p.Text == "" {
		return errors.New("text is required")
	}
	return nil
}

type (
	options = tasks.Options[Page]
	limits  = []tasks.Limit[Page]
)

func shout(_ context.Context, _ *tasks.Job, page Page) (string, error) {
	if page.Text == "fail" {
		return "", errors.New("out of paper")
	}
	return strings.ToUpper(page.Text), nil
}

func join(_ context.Context, job *tasks.Job, parts []string) (string, error) {
	return fmt.Sprint(job.Item.KeyValues["tenant"], ":", strings.Join(parts, ",")), nil
}

func lengthOf(page Page) int { return len(page.Text) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func contains(t *testing.T, got any, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			t.Errorf("%q is not in %v", part, got)
		}
	}
}

// logs collects the lines of an app.
type logs struct {
	mutex sync.Mutex
	text  strings.Builder
}

func (l *logs) Write(line []byte) (int, error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.text.Write(line)
}

func (l *logs) String() string {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.text.String()
}

// newApp returns an app that can reach only the server that its test gives it.
func newApp(config tasks.Config) (*tasks.App, *logs) {
	log := new(logs)
	config.Logger = slog.New(slog.NewTextHandler(log, nil))
	config.Connect = func() (*willow.Client, error) { return nil, errors.New("this test has no server") }
	return tasks.New(&config), log
}

// start runs the test in parallel, with an app and a server of its own.
func start(t *testing.T) (*tasks.App, *taskstest.Server, *logs) {
	t.Parallel()
	app, log := newApp(tasks.Config{})
	return app, taskstest.Start(t, app), log
}

// clientsOf enables access control, and returns a client for "admin" and for each role or permission.
func clientsOf(t *testing.T, server *taskstest.Server, roles ...string) map[string]*willow.Client {
	clients := map[string]*willow.Client{"admin": server.Client(t)}
	for _, role := range append([]string{"admin"}, roles...) {
		request := willow.CreateIdentityRequest{Name: role, Grants: []willow.Grant{{Allow: []string{role}}}}
		clients[role] = server.Client(t, willow.WithToken(must(clients["admin"].Access().CreateIdentity(t.Context(), request)).Token))
	}
	return clients
}
