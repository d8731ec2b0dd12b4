// Package tasks runs typed functions as background jobs.
//
//	var app = tasks.New(nil)
//	var greet = tasks.Define(app, "greet", func(ctx context.Context, job *tasks.Job, user User) (string, error) {
//		return "Hello, " + user.Name, nil
//	}, nil)
//
//	handle, err := greet.Enqueue(ctx, User{Name: "Ada"}, nil) // in the web server
//	app.Main()                                                // in the worker
//
// A job is an item with the key task=NAME whose data is the input as plain JSON, so Python and TypeScript programs can
// enqueue and run the same tasks. TASKS.md in the module's root is the manual.
package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// Config has the settings of an [App]. All are optional.
type Config struct {
	// The queue of tasks that name none. The default is "tasks".
	Queue string
	// Makes the client on first use. The default is [willow.FromEnvironment], with Logger.
	Connect func() (*willow.Client, error)
	// The default is [slog.Default].
	Logger *slog.Logger
	// Applies your filters and redaction to the logs that workers send to the server. Of Logger, only the level applies to those.
	LogHandler willow.LogHandler
	// Validates inputs and outputs that are structs, or slices of them. It gets a pointer to each struct, so the method Struct
	// of go-playground/validator fits. A method "Validate() error" of the type is called in any case.
	Validate func(any) error
	// How long the queues of the app keep results. The default is a day.
	KeepResults time.Duration
	// Identifies the app across deployments. The default is the variable WILLOW_APP_NAME. Without a name, the server recognizes
	// the app by its tasks, and jobs do not follow a task to another queue.
	Name string
	// A label for this version of the code. The default is the variable WILLOW_APP_VERSION, or else a hash of the declaration.
	Version string
	// The pool of workers that runs these tasks, if the app has several. The pools of an app add up, and a declaration replaces
	// only that of its own pool. The default is the variable WILLOW_APP_POOL.
	Pool string
}

// An App has tasks, middleware and a client. It is safe for concurrent use.
type App struct {
	config            Config
	middleware        chain[Handler]
	enqueueMiddleware chain[Enqueuer]

	mutex  sync.Mutex
	client *willow.Client
	tasks  []*definition
}

// New makes an app without connecting. config can be nil.
func New(config *Config) *App {
	app := &App{config: orZero(config)}
	app.config.Queue = cmp.Or(app.config.Queue, "tasks")
	app.config.Name = cmp.Or(app.config.Name, os.Getenv("WILLOW_APP_NAME"))
	app.config.Version = cmp.Or(app.config.Version, os.Getenv("WILLOW_APP_VERSION"))
	app.config.Pool = cmp.Or(app.config.Pool, os.Getenv("WILLOW_APP_POOL"))
	if app.config.Connect == nil {
		app.config.Connect = func() (*willow.Client, error) { return willow.FromEnvironment(willow.WithLogger(app.Logger())) }
	}
	return app
}

func orZero[T any](pointer *T) (value T) {
	if pointer != nil {
		value = *pointer
	}
	return value
}

// Name returns the name of the app, if it has one.
func (a *App) Name() string { return a.config.Name }

// Version returns the label of the app's version, if it has one.
func (a *App) Version() string { return a.config.Version }

// Pool returns the name of the app's pool of workers, if it has one.
func (a *App) Pool() string { return a.config.Pool }

// Logger returns the logger of the app.
func (a *App) Logger() *slog.Logger { return cmp.Or(a.config.Logger, slog.Default()) }

// Client returns the client of the app, and makes it on first use.
func (a *App) Client() (*willow.Client, error) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if a.client == nil {
		client, err := a.config.Connect()
		if err != nil {
			return nil, err
		}
		a.client = client
	}
	return a.client, nil
}

// SetClient replaces the client, and returns the previous one, or nil. Running workers and existing handles keep theirs.
func (a *App) SetClient(client *willow.Client) (previous *willow.Client) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	previous, a.client = a.client, client
	return previous
}

// Close closes the client, if there is one.
func (a *App) Close() error {
	if client := a.SetClient(nil); client != nil {
		return client.Close()
	}
	return nil
}

// Handled returns the names of the tasks that have a function, by queue.
func (a *App) Handled() map[string][]string {
	names := map[string][]string{}
	for _, task := range a.handled() {
		names[task.queue] = append(names[task.queue], task.name)
	}
	return names
}

func (a *App) handled() []*definition {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return slices.DeleteFunc(slices.Clone(a.tasks), func(task *definition) bool { return task.handler.Load() == nil })
}

func (a *App) register(task *definition) error {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	for _, other := range a.tasks {
		if other.name == task.name {
			return errors.New("the app already has a task of this name; rename one")
		}
		for _, name := range task.names() {
			if slices.Contains(other.names(), name) {
				return fmt.Errorf("the task %q also has the name %q; remove it from the Aliases", other.name, name)
			}
		}
	}
	a.tasks = append(a.tasks, task)
	return nil
}

// explainOldServer adds the cure to the error of a server that knows nothing of tasks.
func explainOldServer(err error) error {
	refusal, isRefused := errors.AsType[*willow.Error](err)
	isUnknownField := isRefused && refusal.Code == willow.ErrInvalidField && (strings.HasSuffix(refusal.Field, "declared") ||
		strings.HasSuffix(refusal.Field, "declared.equivalent_data"))
	if isUnknownField || errors.Is(err, willow.ErrRouteNotFound) || errors.Is(err, willow.ErrMethodNotAllowed) {
		return fmt.Errorf("the server is too old for this version of package tasks; upgrade the server first: %w", err)
	}
	return err
}

// withQueue makes a call, and repeats it after creating the queue if that is missing. An existing queue therefore costs neither
// a request nor the permission to create one.
func withQueue[T any](ctx context.Context, app *App, queue *willow.Queue, call func() (T, error)) (T, error) {
	reply, err := call()
	if !errors.Is(err, willow.ErrQueueNotFound) {
		return reply, explainOldServer(err)
	}
	_, err = queue.Create(ctx, willow.CreateQueueRequest{KeepResults: optionalMillis(app.config.KeepResults)})
	if err == nil {
		app.Logger().Info("willow: created a queue", "queue", queue.Name())
	} else if !errors.Is(err, willow.ErrAlreadyExists) {
		return reply, fmt.Errorf("the queue %q is missing, and could not be created: %w", queue.Name(), err)
	}
	return call()
}
