package tasks

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks/internal/local"
	"github.com/willow-project/willow/clients/go/tasks/internal/wire"
)

// The keys that this package sets.
const (
	taskKey     = "task"
	mapKey      = "map"
	scheduleKey = "schedule"
)

// Options are the settings of a task. All are optional, and the queue's defaults apply to those of a job that are not set.
type Options[In any] struct {
	// The default is the queue of the app.
	Queue string
	// JSON names of the input's fields that become key values of the job. Fair and the Per of limits are added to them.
	Keys []string
	// How often a failed job is retried: new(2) allows three attempts.
	Retries *int
	// The first and the longest delay between attempts. If only one is set, the other is as near to 1 s or 1 min as it can be.
	Backoff, MaxBackoff time.Duration
	// The longest time for one attempt, at least 100 ms. Then it fails, and its context is cancelled.
	Timeout time.Duration
	// How soon a job is redelivered if its worker dies.
	Lease time.Duration
	// Jobs with a larger priority start first.
	Priority *int32
	// Runs jobs with the same key values one at a time, in FIFO order.
	InOrder bool
	// A key whose values are served round-robin, such as "tenant".
	Fair string
	// Concurrency and rate limits across all workers.
	Limits []Limit[In]
	// Enqueues a job periodically.
	Schedule *Schedule[In]
	// Earlier names of the task. Its workers also run their jobs.
	Aliases []string
	// Fields that were removed from the input, as paths such as "page.lang". Without this, a job that has one waits for a worker
	// that knows it.
	IgnoreFields []string
	// Is enqueued once when a job becomes a dead letter, for any reason.
	OnFailure *Task[Failure, None]
	// Which jobs [DefineBatch] runs together. Its Key is added to Keys.
	Batch willow.Batch
}

// A Task is a kind of job with the input In and the output Out.
type Task[In, Out any] struct {
	*definition
	limits []Limit[In]
}

// definition is the part of a task that does not depend on its types.
type definition struct {
	app               *App
	name, queue, fair string
	aliases, keys     []string
	// That of a job's data, and that of the results if the job is a merge. They differ only for a Merge.
	shape, resultsShape *wire.Shape
	// Whether the input is a Failure, and whether it is a Merge.
	isHandler, hasArguments bool
	// The settings of every job.
	template       willow.EnqueueRequest
	declaredLimits []willow.DeclaredLimit
	// The units that have a cost function.
	meteredUnits []string
	schedule     *willow.DeclaredSchedule
	batch        willow.Batch
	handler      atomic.Pointer[Handler]
	batchHandler atomic.Pointer[batchHandler]
	// Whether a worker has warned of a job that escapes a limit.
	hasEscaped atomic.Bool
	// The reasons of declines that a worker has logged.
	declined textSet
	// See [definition.otherQueues].
	lastSearch atomic.Pointer[queueSearch]
}

// names returns the name of the task and its aliases.
func (d *definition) names() []string { return append([]string{d.name}, d.aliases...) }

// taskOf returns the name of a job's task.
func taskOf(keyValues willow.KV) string {
	name, _ := keyValues[taskKey].(string)
	return name
}

// Define adds a task with its function to the app. options can be nil. It panics if the name is taken or the options are invalid.
func Define[In, Out any](
	app *App, name string, work func(context.Context, *Job, In) (Out, error), options *Options[In],
) *Task[In, Out] {
	task := Declare[In, Out](app, name, options)
	task.Implement(work)
	return task
}

// Declare is [Define] without a function: for a task that another program runs, or that gets its function by [Task.Implement].
func Declare[In, Out any](app *App, name string, options *Options[In]) *Task[In, Out] {
	task := &Task[In, Out]{definition: &definition{app: app, name: name}}
	err := task.configure(orZero(options))
	if err == nil {
		err = app.register(task.definition)
	}
	if err != nil {
		panic(task.wrap(err))
	}
	return task
}

func (t *Task[In, Out]) configure(options Options[In]) error {
	err := cmp.Or(
		checkDuration("Backoff", options.Backoff), checkDuration("MaxBackoff", options.MaxBackoff),
		checkDuration("Timeout", options.Timeout), checkDuration("Lease", options.Lease),
		checkDuration("Batch.Wait", options.Batch.Wait), checkDuration("KeepResults of the app", t.app.config.KeepResults),
		checkExported(reflect.TypeFor[In](), nil), checkExported(reflect.TypeFor[Out](), nil),
	)
	switch {
	case err != nil:
		return err
	case t.name == "":
		return errors.New("it needs a name")
	case slices.Contains(options.Aliases, "") || slices.Contains(options.Aliases, t.name):
		return errors.New("an alias is empty or the name itself; list only earlier names")
	case options.Batch.Size == 0 && options.Batch != willow.Batch{}:
		return errors.New("its Batch needs a Size")
	case options.MaxBackoff != 0 && options.MaxBackoff < options.Backoff:
		return errors.New("MaxBackoff must be at least Backoff")
	case orZero(options.Retries) < 0:
		return errors.New("Retries is negative; use new(0) for a single attempt")
	}
	t.queue, t.fair, t.keys = cmp.Or(options.Queue, t.app.config.Queue), options.Fair, slices.Clone(options.Keys)
	t.aliases, t.batch = slices.Clone(options.Aliases), options.Batch
	if err := t.describeInput(options); err != nil {
		return err
	}
	t.template = options.template(t.shape.Schema)
	for _, key := range []string{t.fair, t.batch.Key} {
		if key != "" && key != taskKey {
			t.keys = append(t.keys, key)
		}
	}
	for _, limit := range options.Limits {
		if err := t.addLimit(limit); err != nil {
			return err
		}
	}
	if slices.Contains(t.keys, taskKey) || slices.Contains(t.keys, scheduleKey) {
		return errors.New(`the keys "task" and "schedule" are reserved; give the field another JSON name`)
	}
	if options.Schedule != nil {
		return t.setSchedule(*options.Schedule)
	}
	return nil
}

func (t *Task[In, Out]) describeInput(options Options[In]) error {
	var results reflect.Type
	data := reflect.TypeFor[In]()
	if merge, isMerge := any(*new(In)).(mergeInput); isMerge && data.Kind() == reflect.Struct {
		results, data = merge.partTypes()
		t.hasArguments = true
	} else if t.isHandler = data == reflect.TypeFor[Failure](); t.isHandler {
		// Its data is that of the failed job.
		data = reflect.TypeFor[any]()
	}
	if t.isHandler && options.OnFailure != nil {
		return errors.New("the failure of a failure handler calls no other; remove OnFailure")
	}
	t.shape = wire.ShapeOf(data, options.IgnoreFields)
	if t.resultsShape = t.shape; t.hasArguments {
		t.resultsShape = wire.ShapeOf(results, options.IgnoreFields)
		// The results, too, decide whether another version may accept the input.
		t.shape.Schema = wire.ShapeOf(reflect.TypeFor[In](), nil).Schema
	}
	return nil
}

// template has retries and timeouts in Declared, where a later version of the task can change them for waiting jobs.
func (o Options[In]) template(schema string) willow.EnqueueRequest {
	declared := &willow.JobDeclaration{Schema: schema, MaxRuntime: optionalMillis(o.Timeout), Lease: willow.MillisOf(o.Lease)}
	if o.Retries != nil {
		declared.MaxAttempts = willow.Limit(*o.Retries) + 1
	}
	if o.Backoff != 0 || o.MaxBackoff != 0 {
		// Both are sent, because the queue's default for one could contradict the other.
		initial, longest := cmp.Or(o.Backoff, min(o.MaxBackoff, time.Second)), cmp.Or(o.MaxBackoff, max(o.Backoff, time.Minute))
		declared.Backoff = &willow.Backoff{Initial: optionalMillis(initial), Max: optionalMillis(longest)}
	}
	if o.OnFailure != nil {
		declared.OnFailure = &willow.FailureHandler{Task: o.OnFailure.name, Queue: o.OnFailure.queue}
	}
	return willow.EnqueueRequest{Priority: o.Priority, InOrder: o.InOrder, Declared: declared}
}

// checkDuration catches a bare number such as 30, which the compiler accepts as nanoseconds.
func checkDuration(name string, duration time.Duration) error {
	if duration != 0 && duration < time.Millisecond {
		return fmt.Errorf("%s is %v, which is less than 1 ms; write it with a unit, such as 30*time.Second", name, duration)
	}
	return nil
}

func optionalMillis(duration time.Duration) *willow.Millis {
	if duration == 0 {
		return nil
	}
	return new(willow.MillisOf(duration))
}

// Name returns the name of the task.
func (t *Task[In, Out]) Name() string { return t.name }

// wrap names the task in an error, if there is one.
func (d *definition) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("task %q: %w", d.name, err)
}

// Implement sets or replaces the function of the task. Use it if the function needs dependencies, such as a database, or enqueues
// its own task. Call it before the worker starts.
func (t *Task[In, Out]) Implement(work func(context.Context, *Job, In) (Out, error)) {
	if t.batch.Size > 0 {
		panic(t.wrap(errors.New("it has the option Batch; use DefineBatch or ImplementBatch")))
	}
	t.handler.Store(new(t.handlerOf(work)))
}

func (t *Task[In, Out]) handlerOf(work func(context.Context, *Job, In) (Out, error)) Handler {
	return func(ctx context.Context, job *Job) error {
		data, err := job.input(ctx, reflect.TypeFor[In]())
		if err != nil {
			return err
		}
		input, err := decode[In](t.app, data, ErrInvalidInput)
		if err != nil {
			return job.decline(err)
		}
		output, err := work(ctx, job, input)
		if err = job.outcome(err); err != nil || isNone[Out]() {
			return err
		}
		encoded, err := encodeOutput(job, output)
		if err != nil {
			// A retry would repeat the side effects, and most likely fail in the same way.
			return job.giveUp(err)
		}
		job.Item.Output = encoded.JSON
		return nil
	}
}

// attempt runs a handler within the middleware of the app.
func (d *definition) attempt(ctx context.Context, job *Job, handler Handler) error {
	return job.outcome(d.app.middleware.around(handler)(ctx, job))
}

// Call runs one attempt in the calling goroutine, without a server. Input and output pass through JSON, validation and
// middleware, as in a worker. Limits, retries and the timeout do not apply.
func (t *Task[In, Out]) Call(ctx context.Context, input In) (output Out, err error) {
	handler := t.handler.Load()
	if handler == nil {
		return output, t.wrap(errors.New("it has no function in this program; use Define or Implement"))
	}
	encoded, err := encode(t.app, input, nil, ErrInvalidInput)
	if err != nil {
		return output, t.wrap(err)
	}
	data, keyValues := encoded.JSON, willow.KV{taskKey: t.name}
	// The keys of a merge and of a failure handler are not in their input.
	if data[0] != '[' && !t.hasArguments && !t.isHandler {
		if keyValues, err = t.keyValues(data); err != nil {
			return output, t.wrap(err)
		}
	}
	costs, err := t.costs(input)
	if err != nil {
		return output, t.wrap(err)
	}
	ctx, attempt := local.Take(ctx)
	job := t.jobOf(nil, t.queue, &willow.Item{Delivery: willow.Delivery{
		KeyValues: keyValues, Data: data, Costs: costs, Attempt: uint32(max(attempt.Number, 1)), Checkpoint: attempt.Checkpoint,
		LastAttempt: attempt.IsLast,
	}})
	job.local = attempt
	if err := t.attempt(ctx, job, *handler); err != nil {
		return output, err
	}
	if data, err = json.Marshal(job.Item.Output); err != nil {
		return output, t.wrap(err)
	}
	return decode[Out](t.app, data, ErrInvalidOutput)
}
