package tasks_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
)

func TestDrainSkipsDelaysBackoffsAndSnoozes(t *testing.T) {
	app, server, log := start(t)
	task := tasks.Define(app, "steps", func(ctx context.Context, job *tasks.Job, _ Page) (attempts []int, _ error) {
		equal(t, job.LoadCheckpoint(&attempts), nil)
		attempts = append(attempts, job.Attempt)
		equal(t, job.SaveCheckpoint(ctx, attempts), nil)
		if len(attempts) == 1 {
			return nil, job.Snooze(time.Hour, willow.PauseKey("tenant"))
		}
		return attempts, []error{errors.New("flaky"), nil}[len(attempts)-2]
	}, &options{Keys: []string{"tenant"}, Retries: new(1), Backoff: time.Hour})
	handle := must(task.Enqueue(t.Context(), Page{"a", "x"}, &tasks.EnqueueOptions{At: time.Now().Add(time.Hour)}))
	foreign := must(tasks.Declare[tasks.None, int](app, "foreign", nil).Enqueue(t.Context(), tasks.None{}, nil))
	equal(t, must(handle.Status(t.Context())).State, willow.ItemStateDelayed)
	equal(t, server.Drain(t), nil)
	equal(t, must(task.Handle(handle.ID).Result(t.Context())), []int{1, 1, 2})
	contains(t, log, "queue=tasks", `key_values="map[task:steps tenant:a]" attempt=1 error=flaky`)

	equal(t, must(foreign.Status(t.Context())).State, willow.ItemStateWaiting)
	equal(t, foreign.Cancel(t.Context()), nil)
	contains(t, errorOf(foreign.Result(t.Context())), "was cancelled")
}

func TestInvalidInputIsADeadLetterAtOnce(t *testing.T) {
	app, server, log := start(t)
	tasks.Define(app, "shout", shout, nil)
	other, _ := newApp(tasks.Config{})
	other.SetClient(server.Client(t))
	must(tasks.Declare[any, any](other, "shout", nil).EnqueueMany(t.Context(), []any{nil, 5, map[string]int{}}, nil))
	dead := server.Drain(t)
	contains(t, dead, "but got null", "cannot unmarshal number", "invalid input: text is required")
	for _, letter := range dead {
		equal(t, letter.Attempts, 1)
	}
	contains(t, log, "is not retried")
}

func TestAFailureHandlerRunsAfterTheLastAttempt(t *testing.T) {
	app, server, _ := start(t)
	var failures []tasks.Failure
	var isLast []bool
	handler := tasks.Define(app, "alert", func(_ context.Context, _ *tasks.Job, failure tasks.Failure) (tasks.None, error) {
		failures = append(failures, failure)
		return tasks.None{}, nil
	}, &tasks.Options[tasks.Failure]{Queue: "alerts"})
	task := tasks.Define(app, "shout", func(ctx context.Context, job *tasks.Job, page Page) (string, error) {
		isLast = append(isLast, job.IsLastAttempt())
		return shout(ctx, job, page)
	}, &options{Keys: []string{"tenant"}, Retries: new(1), OnFailure: handler})
	handle := must(task.Enqueue(t.Context(), Page{"a", "fail"}, nil))
	only(t, server.Drain(t))
	equal(t, isLast, []bool{false, true})
	var page Page
	failure := only(t, failures)
	equal(t, failure.DecodeInput(&page), nil)
	equal(t, page, Page{"a", "fail"})
	equal(t, failure, tasks.Failure{
		ID: handle.ID, Task: "shout", Queue: "tasks", Keys: willow.KV{"task": "shout", "tenant": "a"},
		Reason: "out of paper", Death: willow.DeathAttemptsExhausted, Attempts: 2, Input: failure.Input,
	})
	equal(t, errorOf(handler.Call(t.Context(), failure)), nil)
	equal(t, failures[1].Keys, failure.Keys)

	task.Implement(func(_ context.Context, _ *tasks.Job, page Page) (string, error) { return page.Text, nil })
	equal(t, handle.Retry(t.Context()), nil)
	equal(t, server.Drain(t), nil)
	equal(t, must(handle.Result(t.Context())), "fail")
	contains(t, handle.Retry(t.Context()), "is done, and only a dead letter can be retried")
}

func TestAWorkerStopsAtItsBoundOfJobsOrMemory(t *testing.T) {
	app, server, _ := start(t)
	must(tasks.Define(app, "shout", shout, nil).EnqueueMany(t.Context(), slices.Repeat([]Page{{"a", "x"}}, 5), nil))
	equal(t, app.Run(t.Context(), &tasks.WorkerOptions{Concurrency: 1, MaxJobs: 2, MaxMemory: 1 << 40}), nil)
	equal(t, must(server.Client(t).Queue("tasks").Get(t.Context())).Counts.Waiting, 3)
	equal(t, app.Run(t.Context(), &tasks.WorkerOptions{Concurrency: 1, MaxMemory: 1}), nil)
	equal(t, must(server.Client(t).Queue("tasks").Get(t.Context())).Counts.Waiting, 2)
}

func TestEnqueueManyReportsRefusalsAndCanBeRepeated(t *testing.T) {
	app, server, _ := start(t)
	must(server.Client(t).Queue("tasks").Create(t.Context(), willow.CreateQueueRequest{MaxItems: new(willow.Limit(1))}))
	task, pages, once := tasks.Define(app, "shout", shout, nil), []Page{{"a", "x"}, {"a", "y"}}, &tasks.EnqueueOptions{IdempotencyKey: "k"}
	handles, err := task.EnqueueMany(t.Context(), pages, once)
	equal(t, errors.Is(err, willow.ErrQueueFull) && handles[0] != nil && handles[1] == nil, true)
	server.Drain(t)
	handles = must(task.EnqueueMany(t.Context(), pages, once))
	equal(t, []bool{handles[0].Duplicate, handles[1].Duplicate}, []bool{true, false})
}

func TestTenantsTakeTurns(t *testing.T) {
	app, _, _ := start(t)
	var order []string
	task := tasks.Define(app, "note", func(_ context.Context, _ *tasks.Job, page Page) (tasks.None, error) {
		order = append(order, page.Tenant)
		return tasks.None{}, nil
	}, &options{Fair: "tenant"})
	handles := must(task.EnqueueMany(t.Context(), []Page{{"a", "x"}, {"a", "x"}, {"a", "x"}, {"b", "x"}}, nil))
	equal(t, app.RunUntilEmpty(t.Context(), &tasks.WorkerOptions{Concurrency: 1}), nil)
	equal(t, order[2:], []string{"a", "a"})
	must(handles[0].Result(t.Context()))
	contains(t, app.Run(t.Context(), &tasks.WorkerOptions{Tasks: []string{"nope"}}), `no task matches ["nope"]; the app has note in tasks`)
}

func TestASharedRateLimitCountsTheRealCost(t *testing.T) {
	app, _, log := start(t)
	var started atomic.Int32
	for _, name := range []string{"first", "second"} {
		task := tasks.Define(app, name, func(_ context.Context, job *tasks.Job, _ Page) (int32, error) {
			return started.Add(1), job.Used(2)
		}, &options{Limits: limits{{Name: "llm", Rate: 10, Window: time.Hour, Per: []string{"tenant"}, Cost: lengthOf}}})
		must(task.EnqueueMany(t.Context(), []Page{{"a", "123456"}, {"a", "123456"}}, nil))
	}
	equal(t, app.RunUntilEmpty(t.Context(), &tasks.WorkerOptions{Concurrency: 1}), nil)
	equal(t, started.Load(), 3)
	if strings.Contains(log.String(), "WARN") {
		t.Error(log)
	}
}

func TestMainFinishesRunningJobsAfterSIGTERM(t *testing.T) {
	if os.Getenv("TEST_IS_WORKER") != "" {
		app := tasks.New(nil)
		tasks.Define(app, "stop", func(ctx context.Context, _ *tasks.Job, _ tasks.None) (string, error) {
			err := must(os.FindProcess(os.Getpid())).Signal(syscall.SIGTERM)
			<-ctx.Done()
			return context.Cause(ctx).Error(), err
		}, nil)
		os.Args = []string{"worker", "-concurrency", "2", "-grace", "0", "-task", "stop", "-name", "w1", "-max-memory", "1.5GiB"}
		app.Main()
		return
	}
	app, server, _ := start(t)
	handle := must(tasks.Declare[tasks.None, string](app, "stop", nil).Enqueue(t.Context(), tasks.None{}, nil))
	worker := exec.CommandContext(t.Context(), os.Args[0], "-test.run", t.Name(), "-test.timeout", "2m")
	worker.Env = []string{"TEST_IS_WORKER=1", "WILLOW_SERVER=" + server.URL, "GORACE=atexit_sleep_ms=0"}
	output, err := worker.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	contains(t, string(output), "tasks=[stop] concurrency=2")
	equal(t, must(handle.Result(t.Context())), willow.ErrStopping.Error())
	equal(t, only(t, must(handle.Logs(t.Context()))).Consumer, "w1")
}

func TestAWorkerWarnsOnceOfJobsThatEscapeALimit(t *testing.T) {
	app, server, log := start(t)
	tasks.Define(app, "keyed", shout, &options{Limits: limits{{Concurrency: 1, Per: []string{"tenant"}}}})
	tasks.Define(app, "shared", shout, &options{Limits: limits{{Concurrency: 9, Name: "db", Cost: lengthOf}}})
	free := tasks.Define(app, "free", shout, &options{Limits: limits{{Concurrency: 1, Cost: func(Page) int { return 0 }}}})
	must(free.Enqueue(t.Context(), Page{"a", "x"}, nil))
	older, _ := newApp(tasks.Config{})
	older.SetClient(server.Client(t))
	for _, name := range []string{"keyed", "shared"} {
		must(tasks.Declare[Page, string](older, name, nil).EnqueueMany(t.Context(), []Page{{"a", "x"}, {"a", "y"}}, nil))
	}
	server.Drain(t)
	contains(t, log, `missing="key tenant"`, `missing="cost in db"`)
	equal(t, strings.Count(log.String(), "escapes a limit"), 2)
}

func TestAHandleRefusesTheJobOfAnotherTask(t *testing.T) {
	app, server, _ := start(t)
	job := must(tasks.Define(app, "shout", shout, nil).Enqueue(t.Context(), Page{"a", "x"}, nil))
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	contains(t, errorOf(job.Result(expired)), "willow why tasks "+string(job.ID))
	wrong := tasks.Define(app, "other", shout, nil).Handle(job.ID)
	equal(t, errors.Is(wrong.Cancel(t.Context()), willow.ErrItemNotFound), true)
	server.Drain(t)
	contains(t, errorOf(wrong.Status(t.Context())), "another task")
	contains(t, errorOf(wrong.Result(t.Context())), "another task")
}

func TestAHandleChecksItsTaskWithoutReadPermission(t *testing.T) {
	app, server, _ := start(t)
	task := tasks.Define(app, "shout", shout, nil)
	job := must(task.Enqueue(t.Context(), Page{"a", "x"}, nil))
	server.Drain(t)
	app.SetClient(clientsOf(t, server, "producer")["producer"])
	equal(t, must(task.Handle(job.ID).Result(t.Context())), "X")
	wrong := tasks.Define(app, "other", shout, nil).Handle(job.ID)
	equal(t, errors.Is(errorOf(wrong.Result(t.Context())), willow.ErrItemNotFound), true)
}
