package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/wait"
	"github.com/willow-project/willow/clients/go/tasks/internal/local"
)

const (
	defaultConcurrency = 16
	defaultGrace       = 20 * time.Second
	// startPause is the pause between two tries to reach a server at the start.
	startPause = 2 * time.Second
	// missingQueuePause is the pause between two tries to take jobs from a queue that is missing.
	missingQueuePause = time.Second
)

// WorkerOptions are the settings of a worker. All are optional.
type WorkerOptions struct {
	// How many jobs run at the same time, per queue. Tasks with different Fair keys get this many for each key, and a batch task
	// runs this many batches. The default is 16.
	Concurrency int
	// See [willow.Prefetch]. The default is 0.
	Prefetch int
	// How long running jobs may continue at shutdown, before their context is cancelled: see [willow.Grace]. The default is 20 s.
	Grace time.Duration
	// Runs only the tasks of these queues, and only those with these names. The default is all.
	Queues, Tasks []string
	// Leaves queues, limits and schedules to [App.Apply]. The declaration of the worker counts only if that has applied it.
	NoApply bool
	// For which attempts the server gets the last 64 KiB of [Job.Logger]. The default is [willow.KeepLogsFailed].
	KeepLogs willow.KeepLogs
	// Identifies the worker in lists and attempts. The default names the process, such as ann@build-7:4711.
	Name string
	// The worker stops gracefully after this many attempts, or if the Go runtime holds more than this many bytes after one. Its
	// supervisor can then restart it. The default is no bound.
	MaxJobs   int
	MaxMemory uint64

	// Is closed at a second signal.
	graceEnd <-chan struct{}
}

// Run registers a worker with the app's declaration, and runs jobs until ctx ends or a bound of the options is reached. Then it
// lets running jobs finish, and returns nil. While no server can be reached, it keeps trying. options can be nil.
func (a *App) Run(ctx context.Context, options *WorkerOptions) error {
	w, err := a.newWorker(orZero(options))
	for err == nil {
		var registration *willow.WorkerRegistration
		registration, err = w.register(ctx)
		switch {
		case err == nil:
			return w.work(ctx, registration, w.runUntilStopped)
		case ctx.Err() != nil:
			return nil
		case willow.Retryable(err):
			a.Logger().Warn("willow: a worker cannot start; retrying", "error", err)
			wait.For(ctx.Done(), startPause)
			err = nil
		}
	}
	return err
}

// RunUntilEmpty is [App.Run] for batch programs: it returns when no job is running or can start now.
func (a *App) RunUntilEmpty(ctx context.Context, options *WorkerOptions) error {
	w, err := a.newWorker(orZero(options))
	if err != nil {
		return err
	}
	if local.OmitsSchedules(ctx) {
		w.declaration.Schedules = nil
	}
	registration, err := w.register(ctx)
	if err != nil {
		return err
	}
	return w.work(ctx, registration, w.runUntilEmpty)
}

// A worker is one run of an app's tasks, with its registration.
type worker struct {
	app         *App
	client      *willow.Client
	options     WorkerOptions
	id          atomic.Pointer[willow.ID]
	tasks       []*servedTask
	declaration *willow.Declaration
	// Stands for the declaration and the tasks in requests. It is lazy, because RunUntilEmpty may change the declaration.
	profileHash func() string
	// Set once a server has not accepted the hash.
	omitsProfileHash atomic.Bool
	// That of the registration.
	version  string
	problems textSet

	attempts atomic.Int64
	// Stops taking jobs.
	stop       context.CancelFunc
	retirement sync.Once

	mutex sync.Mutex
	pools []*pool
	// Starts a pool that is added while the worker runs. Otherwise nil.
	startPool func(*pool)
}

func (a *App) newWorker(options WorkerOptions) (*worker, error) {
	selected, err := options.selectFrom(a.handled())
	if err != nil {
		return nil, err
	}
	client, err := a.Client()
	if err != nil {
		return nil, err
	}
	options.Concurrency, options.Grace = cmp.Or(options.Concurrency, defaultConcurrency), cmp.Or(options.Grace, defaultGrace)
	options.Name = cmp.Or(options.Name, calls.ProcessName())
	w := &worker{app: a, client: client, options: options, declaration: new(a.Declaration())}
	w.id.Store(newWorkerID())
	w.profileHash = sync.OnceValue(w.hashProfile)
	// Tasks without a fair key share the slots of the first one in their queue that has one.
	firstFair := map[string]string{}
	for _, task := range selected {
		if task.batch.Size == 0 {
			firstFair[task.queue] = cmp.Or(firstFair[task.queue], task.fair)
		}
	}
	for _, task := range selected {
		served := &servedTask{definition: task, poolFair: task.fair}
		if task.batch.Size == 0 {
			served.poolFair = cmp.Or(task.fair, firstFair[task.queue])
		}
		w.tasks = append(w.tasks, served)
		for _, name := range task.names() {
			w.serve(served, task.queue, name)
		}
	}
	return w, nil
}

func (w *worker) slots() int {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return len(w.pools) * w.options.Concurrency
}

// work calls run, and keeps the worker registered until that has returned.
func (w *worker) work(ctx context.Context, registration *willow.WorkerRegistration, run func(context.Context) error) error {
	w.version = registration.Version
	w.follow(registration.Tasks)
	registered, unregister := context.WithCancel(context.WithoutCancel(ctx))
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() { w.stayRegistered(registered, registration.ExpiresIn.Duration()) })
	defer heartbeats.Wait()
	defer unregister()
	ctx, w.stop = context.WithCancel(ctx)
	defer w.stop()
	return run(ctx)
}

func (w *worker) runUntilStopped(ctx context.Context) error {
	var group poolGroup
	w.mutex.Lock()
	w.startPool = func(p *pool) {
		w.app.Logger().Info("willow: a worker is starting",
			"queue", p.queue, "tasks", p.names(), "concurrency", w.options.Concurrency, "version", w.version)
		group.start(ctx, w, p, func(slots *willow.Worker, ctx context.Context) error { return w.keepRunning(ctx, slots, p.queue) })
	}
	for _, p := range w.pools {
		w.startPool(p)
	}
	w.mutex.Unlock()
	<-ctx.Done()
	w.mutex.Lock()
	w.startPool = nil
	w.mutex.Unlock()
	return group.wait()
}

// keepRunning runs slots, and outlasts the deletion of a declared queue.
func (w *worker) keepRunning(ctx context.Context, slots *willow.Worker, queue string) error {
	for isMissing := false; ; isMissing = true {
		began := time.Now()
		err := slots.Run(ctx)
		if isGone := errors.Is(err, willow.ErrQueueNotFound) || errors.Is(err, willow.ErrQueueDeleting); !isGone || !w.declares(queue) {
			return err
		}
		if !isMissing || time.Since(began) > missingQueuePause {
			w.app.Logger().Warn("willow: a queue is missing; the worker registers again, and waits for it", "queue", queue)
		}
		if wait.For(ctx.Done(), missingQueuePause) {
			return nil
		}
		// The heartbeats report a server that cannot be reached.
		_ = w.replaceRegistration(ctx)
	}
}

func (w *worker) declares(queue string) bool {
	return slices.ContainsFunc(w.tasks, func(task *servedTask) bool { return task.queue == queue })
}

func (w *worker) runUntilEmpty(ctx context.Context) error {
	for {
		var group poolGroup
		before := w.attempts.Load()
		w.mutex.Lock()
		for _, p := range w.pools {
			group.start(ctx, w, p, (*willow.Worker).RunUntilEmpty)
		}
		w.mutex.Unlock()
		// A job may have enqueued another for a pool that had ended already.
		if err := group.wait(); err != nil || ctx.Err() != nil || w.attempts.Load() == before {
			return err
		}
	}
}

// A poolGroup runs pools, and stops the worker at the first error.
type poolGroup struct {
	running sync.WaitGroup
	mutex   sync.Mutex
	err     error
}

// start needs the mutex of the worker.
func (g *poolGroup) start(ctx context.Context, w *worker, p *pool, run func(*willow.Worker, context.Context) error) {
	slots := w.newSlots(p)
	p.slots = slots
	g.running.Go(func() {
		err := run(slots, ctx)
		if err == nil {
			return
		}
		if !w.declares(p.queue) {
			// An operator may delete a queue that only earlier versions have used.
			w.app.Logger().Warn("willow: a worker no longer takes jobs from an earlier queue of its tasks", "queue", p.queue, "error", err)
			return
		}
		g.mutex.Lock()
		defer g.mutex.Unlock()
		g.err = errors.Join(g.err, err)
		w.stop()
	})
}

func (g *poolGroup) wait() error {
	g.running.Wait()
	return g.err
}

// selectFrom validates the options, and returns the tasks to run.
func (o WorkerOptions) selectFrom(tasks []*definition) (selected []*definition, _ error) {
	var known, queues, names []string
	for _, task := range tasks {
		known = append(known, task.name+" in "+task.queue)
		if (len(o.Queues) == 0 || slices.Contains(o.Queues, task.queue)) && (len(o.Tasks) == 0 || slices.Contains(o.Tasks, task.name)) {
			selected, queues, names = append(selected, task), append(queues, task.queue), append(names, task.name)
		}
	}
	unmatched := slices.Concat(
		slices.DeleteFunc(slices.Clone(o.Queues), func(queue string) bool { return slices.Contains(queues, queue) }),
		slices.DeleteFunc(slices.Clone(o.Tasks), func(task string) bool { return slices.Contains(names, task) }),
	)
	switch {
	case len(tasks) == 0:
		return nil, errNoTasks
	case len(unmatched) > 0:
		return nil, fmt.Errorf("no task matches %q; the app has %s", unmatched, strings.Join(known, ", "))
	case o.Concurrency < 0 || o.Prefetch < 0 || o.MaxJobs < 0:
		return nil, errors.New("concurrency, prefetch and the bound of jobs must not be negative")
	}
	return selected, errors.Join(checkDuration("Grace", o.Grace), o.KeepLogs.Validate())
}
