// Package taskstest tests tasks, and the code that enqueues them.
//
// [Call] and [Record] need no server. [Start] starts a real one. Record and Start redirect an app until the end of the test, so
// tests that share an app cannot run in parallel.
package taskstest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/tasks/internal/local"
	"github.com/willow-project/willow/clients/go/tasks/internal/wire"
)

// An Attempt says in which state [Call] finds the job.
type Attempt struct {
	// The default is 1.
	Number int
	// What an earlier attempt has saved.
	Checkpoint any
	// What [tasks.Job.IsLastAttempt] reports.
	IsLast bool
}

// An Outcome is what a task has returned and reported.
type Outcome[Out any] struct {
	Output Out
	Err    error
	// The delay, if the job has snoozed.
	Snoozed *time.Duration
	// All progress texts, in order.
	Progress []string
	// The real costs, by unit.
	Used willow.Costs
	// The latest checkpoint.
	Checkpoint json.RawMessage
}

// Call is [tasks.Task.Call] that also returns what the job has reported. attempt can be nil.
func Call[In, Out any](t testing.TB, task *tasks.Task[In, Out], input In, attempt *Attempt) Outcome[Out] {
	t.Helper()
	attempt = cmp.Or(attempt, &Attempt{})
	state := &local.Attempt{Number: attempt.Number, IsLast: attempt.IsLast}
	if attempt.Checkpoint != nil {
		checkpoint, err := json.Marshal(attempt.Checkpoint)
		check(t, err)
		state.Checkpoint = checkpoint
	}
	output, err := task.Call(local.With(t.Context(), state), input)
	state.Lock()
	defer state.Unlock()
	if err == nil || willow.IsFailure(err) {
		// A later GiveUp or RetryIn has revoked the snooze.
		state.Snoozed = nil
	}
	return Outcome[Out]{output, err, state.Snoozed, state.Progress, state.Used, state.Checkpoint}
}

// A Recorder has the jobs that an app would have enqueued.
type Recorder struct {
	t     testing.TB
	mutex sync.Mutex
	jobs  []tasks.NewJob
}

// Record intercepts the jobs of an app until the end of the test. They pass validation and the middleware that the app has now.
func Record(t testing.TB, app *tasks.App) *Recorder {
	t.Helper()
	claim(t, app)
	recorder := &Recorder{t: t}
	t.Cleanup(app.UseEnqueue(func(_ context.Context, jobs []*tasks.NewJob, _ tasks.Enqueuer) error {
		recorder.mutex.Lock()
		defer recorder.mutex.Unlock()
		for _, job := range jobs {
			job.ID, job.Status = willow.ID(fmt.Sprintf("00000000-0000-4000-8000-%012d", len(recorder.jobs)+1)), willow.EnqueueStatusCreated
			recorder.jobs = append(recorder.jobs, *job)
		}
		return nil
	}))
	return recorder
}

// Jobs returns all recorded jobs with their settings, in order.
func (r *Recorder) Jobs() []tasks.NewJob {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return slices.Clone(r.jobs)
}

// Inputs returns the inputs of the recorded jobs of a task, in order. That of a merge is its zero value.
func Inputs[In, Out any](recorder *Recorder, task *tasks.Task[In, Out]) (inputs []In) {
	recorder.t.Helper()
	for _, job := range recorder.Jobs() {
		if job.Task == task.Name() {
			var input In
			if isMerge := len(job.Request.After) > 0 && job.Request.After[0].Group != nil; !isMerge {
				data, err := json.Marshal(job.Request.Data)
				check(recorder.t, cmp.Or(err, wire.Unmarshal(data, &input)))
			}
			inputs = append(inputs, input)
		}
	}
	return inputs
}

// claims has the name of the test that has redirected each app.
var claims sync.Map

func claim(t testing.TB, app *tasks.App) {
	t.Helper()
	if other, isClaimed := claims.LoadOrStore(app, t.Name()); isClaimed {
		t.Fatalf("%s has already redirected this app; call Record or Start once, and give parallel tests their own apps", other)
	}
	t.Cleanup(func() { claims.Delete(app) })
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
