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
	"slices"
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
	// Validates inputs and outputs that are structs, or slices of them. It gets a pointer to each struct, so the method Struct
	// of go-playground/validator fits. A method "Validate() error" of the type is called in any case.
	Validate func(any) error
	// How long the queues that the app creates keep results. The default is a day.
	KeepResults time.Duration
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

func (a *App) declared() []*definition {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return slices.Clone(a.tasks)
}

func (a *App) handled() []*definition {
	return slices.DeleteFunc(a.declared(), func(task *definition) bool { return task.handler.Load() == nil })
}

func (a *App) register(task *definition) error {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	for _, other := range slices.Concat(a.tasks, []*definition{task}) {
		if other != task && other.name == task.name {
			return errors.New("the app already has a task of this name; rename one")
		}
		for _, known := range other.rules {
			if at := slices.IndexFunc(task.rules, known.conflictsWith); at >= 0 {
				return fmt.Errorf("the limits %s and %s would be the same rule; share one limit, or give each its own Unit",
					known.Name, task.rules[at].Name)
			}
		}
	}
	a.tasks = append(a.tasks, task)
	return nil
}

// withQueue makes a call, and repeats it after creating the queue if that is missing. An existing queue therefore costs neither
// a request nor the permission to create one.
func withQueue[T any](ctx context.Context, app *App, queue *willow.Queue, call func() (T, error)) (T, error) {
	reply, err := call()
	if !errors.Is(err, willow.ErrQueueNotFound) {
		return reply, err
	}
	_, err = queue.Create(ctx, willow.CreateQueueRequest{KeepResults: optionalMillis(app.config.KeepResults)})
	if err == nil {
		app.Logger().Info("willow: created a queue", "queue", queue.Name())
	} else if !errors.Is(err, willow.ErrAlreadyExists) {
		return reply, fmt.Errorf("the queue %q is missing, and could not be created: %w", queue.Name(), err)
	}
	return call()
}
