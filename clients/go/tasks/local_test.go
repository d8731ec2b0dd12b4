package tasks_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/tasks/taskstest"
)

func TestCallReportsWhatTheJobDid(t *testing.T) {
	app, _ := newApp(tasks.Config{})
	task := tasks.Define(app, "steps", func(ctx context.Context, job *tasks.Job, _ Page) (step int, _ error) {
		job.Progress(fmt.Sprint("attempt ", job.Attempt))
		return 0, cmp.Or(job.LoadCheckpoint(&step), job.SaveCheckpoint(ctx, step+1), job.Used(7), job.Snooze(time.Hour))
	}, &options{Limits: limits{{Rate: 9, Window: time.Hour, Cost: lengthOf}}})
	got := taskstest.Call(t, task, Page{"a", "x"}, &taskstest.Attempt{Number: 3, Checkpoint: 4})
	equal(t, got, taskstest.Outcome[int]{
		Err: willow.Snooze(time.Hour), Snoozed: new(time.Hour), Progress: []string{"attempt 3"}, Used: willow.Costs{"cost": 7}, Checkpoint: []byte("5"),
	})
}

func TestASnoozeOrGiveUpSurvivesCodeThatDropsItsError(t *testing.T) {
	app, _ := newApp(tasks.Config{})
	app.Use(func(ctx context.Context, job *tasks.Job, next tasks.Handler) error {
		_ = next(ctx, job)
		return nil
	})
	task := tasks.Define(app, "drop", func(_ context.Context, job *tasks.Job, _ tasks.None) (int, error) {
		if job.IsLastAttempt() {
			_ = job.GiveUp(errors.New("no route"))
			return 1, nil
		}
		return 0, fmt.Errorf("calling: %v", job.Snooze(time.Hour))
	}, nil)
	equal(t, taskstest.Call(t, task, tasks.None{}, nil).Snoozed, new(time.Hour))
	equal(t, taskstest.Call(t, task, tasks.None{}, &taskstest.Attempt{IsLast: true}).Err, willow.GiveUp(errors.New("no route")))
}

func TestTheFirstMiddlewareIsTheOutermost(t *testing.T) {
	app, _ := newApp(tasks.Config{})
	var order string
	use := func(name string) func() {
		return app.Use(func(ctx context.Context, job *tasks.Job, next tasks.Handler) error {
			order += name
			defer func() { order += name }()
			return next(ctx, job)
		})
	}
	use("a")
	use("removed")()
	use("b")
	equal(t, must(tasks.Define(app, "shout", shout, nil).Call(t.Context(), Page{"a", "x"})), "X")
	equal(t, order, "abba")
}

func TestInputsAndOutputsAreValidated(t *testing.T) {
	app, _ := newApp(tasks.Config{Validate: func(value any) error {
		if value.(*Page).Tenant == "" {
			return errors.New("tenant is required")
		}
		return nil
	}})
	ctx, recorder := t.Context(), taskstest.Record(t, app)
	task := tasks.Define(app, "split", func(_ context.Context, _ *tasks.Job, page Page) ([]*Page, error) {
		return []*Page{&page, nil, {Tenant: "a"}}, nil
	}, nil)
	contains(t, errorOf(task.Call(ctx, Page{"a", "x"})), "invalid output: element 2: text is required")
	contains(t, errorOf(task.Map(ctx, []Page{{"a", "x"}, {"", "x"}}, nil)), `task "split": job 1: invalid input: tenant is required`)
	misspelled := tasks.Define(app, "shout", shout, &options{Fair: "Tenant"})
	contains(t, errorOf(misspelled.Enqueue(ctx, Page{"a", "x"}, nil)), `the key "Tenant"`, `["tenant" "text"]`)
	contains(t, errorOf(tasks.Declare[tasks.Date, int](app, "day", nil).Enqueue(ctx, tasks.Date{}, nil)), "month out of range")
	equal(t, len(recorder.Jobs()), 0)
}

func TestAJobHasTheSettingsOfItsTask(t *testing.T) {
	app, _ := newApp(tasks.Config{})
	recorder := taskstest.Record(t, app)
	task := tasks.Declare[map[string]any, int](app, "bill", &tasks.Options[map[string]any]{
		Queue: "office", Keys: []string{"id"}, Retries: new(0), Timeout: time.Minute, Backoff: time.Second,
		Limits: []tasks.Limit[map[string]any]{{Concurrency: 1, Name: "bank", Per: []string{"urgent"}}},
	})
	handle := must(task.Enqueue(t.Context(), map[string]any{"id": uint8(4), "urgent": true}, &tasks.EnqueueOptions{Delay: time.Second}))
	equal(t, recorder.Jobs()[0].Queue, "office")
	request := recorder.Jobs()[0].Request
	backoff := &willow.Backoff{Initial: new(willow.Millis(1000)), Max: new(willow.Millis(60_000))}
	equal(t, *request.Declared, willow.JobDeclaration{MaxAttempts: 1, Backoff: backoff, MaxRuntime: backoff.Max})
	request.Declared = nil
	equal(t, string(must(json.Marshal(request))),
		`{"key_values":{"id":4,"task":"bill","urgent":true},"data":{"id":4,"urgent":true},"delay_ms":1000,"costs":{"bank":1}}`)
	equal(t, taskstest.Inputs(recorder, task), []map[string]any{{"id": 4.0, "urgent": true}})
	equal(t, errorOf(handle.Result(t.Context())), tasks.ErrNotSent)
}

func TestInvalidOptionsPanic(t *testing.T) {
	for message, invalid := range map[string]options{
		"Timeout is 30ns":           {Timeout: 30},
		"Retries is negative":       {Retries: new(-1)},
		"are reserved":              {Keys: []string{"task"}},
		"Rate and Window":           {Limits: limits{{Rate: 5}}},
		`"first" also has the name`: {Aliases: []string{"first"}},
		"with Pace or Burst":        {Limits: limits{{Concurrency: 5, Pace: true}}},
		"a burst of 1":              {Limits: limits{{Rate: 5, Window: time.Hour, Burst: -1}}},
		"use DefineBatch":           {Batch: willow.Batch{Size: 2}},
		"needs a Size":              {Batch: willow.Batch{Key: "tenant"}},
		"its own Unit":              {Limits: limits{{Concurrency: 2, Name: "api"}, {Rate: 5, Window: time.Hour, Name: "api", Cost: lengthOf}}},
		"Schedule: invalid input":   {Schedule: &tasks.Schedule[Page]{Cron: "* * * * *"}},
	} {
		t.Run(message, func(t *testing.T) {
			app, _ := newApp(tasks.Config{})
			tasks.Define(app, "first", shout, &options{Limits: limits{{Concurrency: 2, Name: "api"}}})
			defer func() { contains(t, recover(), `task "second"`, message) }()
			tasks.Define(app, "second", shout, &invalid)
		})
	}
}

func TestDeclareRefusesWhatWouldBeLost(t *testing.T) {
	type hidden struct{ id int }
	type tree struct {
		At       time.Time
		Children []*tree
		Cache    hidden `json:"-"`
	}
	app, _ := newApp(tasks.Config{})
	tasks.Declare[tree, any](app, "tree", nil)
	refuses := func(reason string, declare func()) {
		defer func() { contains(t, recover(), reason) }()
		declare()
	}
	refuses("no exported field", func() { tasks.Declare[hidden, int](app, "in", nil) })
	refuses("the field Rows", func() { tasks.Declare[int, struct{ Rows []*hidden }](app, "out", nil) })
}
