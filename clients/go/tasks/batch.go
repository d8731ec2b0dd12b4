package tasks

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
)

// A Result is how one job of a batch ends: with an output, or with an error such as that of [Job.Snooze].
type Result[Out any] struct {
	Output Out
	Err    error
}

// A batchHandler runs one attempt of each job, and returns their errors.
type batchHandler func(ctx context.Context, jobs []*Job) []error

// DefineBatch is [Define] for a function that runs several jobs at once, as [Options.Batch] says. Producers enqueue single jobs.
//
// The function returns a result for each input, in the same order, or an error for all. If Out is [None], no results mean that
// all jobs have succeeded. A job with invalid input is left out.
func DefineBatch[In, Out any](
	app *App, name string, work func(context.Context, []*Job, []In) ([]Result[Out], error), options *Options[In],
) *Task[In, Out] {
	task := Declare[In, Out](app, name, options)
	task.ImplementBatch(work)
	return task
}

// ImplementBatch is [Task.Implement] for a task with the option Batch.
func (t *Task[In, Out]) ImplementBatch(work func(context.Context, []*Job, []In) ([]Result[Out], error)) {
	if t.batch.Size == 0 {
		panic(t.wrap(errors.New("a batch task needs the option Batch, such as willow.Batch{Size: 100}")))
	}
	function := batchFunction[In, Out]{t, work}
	t.batchHandler.Store(new(batchHandler(function.runAll)))
	t.handler.Store(new(t.handlerOf(function.runAlone)))
}

type batchFunction[In, Out any] struct {
	task *Task[In, Out]
	work func(context.Context, []*Job, []In) ([]Result[Out], error)
}

// call returns a result for each job.
func (f batchFunction[In, Out]) call(ctx context.Context, jobs []*Job, inputs []In) []Result[Out] {
	results, err := f.work(ctx, jobs, inputs)
	switch {
	case err != nil, results == nil && isNone[Out]():
	case len(results) == len(inputs):
		return results
	default:
		err = fmt.Errorf("the function has returned %d results for %d inputs; return one for each", len(results), len(inputs))
	}
	return slices.Repeat([]Result[Out]{{Err: err}}, len(inputs))
}

func (f batchFunction[In, Out]) runAlone(ctx context.Context, job *Job, input In) (Out, error) {
	result := f.call(ctx, []*Job{job}, []In{input})[0]
	return result.Output, result.Err
}

// runAll gives each job a goroutine for its middleware. The innermost handlers collect the inputs, and wait for the one call.
func (f batchFunction[In, Out]) runAll(ctx context.Context, jobs []*Job) []error {
	var (
		members  []*Job
		inputs   []In
		results  []Result[Out]
		attempts sync.WaitGroup
	)
	errs, hasRun := make([]error, len(jobs)), make(chan struct{})
	for i, job := range jobs {
		var once sync.Once
		arrived := make(chan struct{})
		join := func(ctx context.Context, job *Job, input In) (Out, error) {
			at := -1
			once.Do(func() {
				at, members, inputs = len(inputs), append(members, job), append(inputs, input)
				close(arrived)
			})
			if at < 0 {
				// A middleware has called the handler again.
				return f.runAlone(ctx, job, input)
			}
			<-hasRun
			return results[at].Output, results[at].Err
		}
		attempts.Go(func() {
			defer once.Do(func() { close(arrived) })
			catchCrash(job, &errs[i], func() error { return f.task.attempt(job.Item.Context(), job, f.task.handlerOf(join)) })
		})
		<-arrived
	}
	if len(members) > 0 {
		var crash error
		var call sync.WaitGroup
		call.Go(func() {
			catchCrash(members[0], &crash, func() error { results = f.call(ctx, members, inputs); return nil })
		})
		if call.Wait(); crash != nil {
			results = slices.Repeat([]Result[Out]{{Err: crash}}, len(inputs))
		}
	}
	close(hasRun)
	attempts.Wait()
	return errs
}

// catchCrash stores the error of a function, also if it panics or ends its goroutine.
func catchCrash(job *Job, err *error, function func() error) {
	*err = errors.New("the function has called runtime.Goexit")
	defer func() {
		if cause := recover(); cause != nil {
			crash := &panicError{fmt.Sprint("panic: ", cause), string(debug.Stack())}
			job.workerLogger().Error("willow: the work on a batch has panicked", "cause", cause, "stack", crash.stack)
			*err = crash
		}
	}()
	*err = function()
}

type panicError struct{ reason, stack string }

func (e *panicError) Error() string { return e.reason }

// Format adds the stack for %+v, which a worker sends as the traceback.
func (e *panicError) Format(to fmt.State, _ rune) {
	if fmt.Fprint(to, e.reason); to.Flag('+') {
		fmt.Fprint(to, "\n\n", e.stack)
	}
}
