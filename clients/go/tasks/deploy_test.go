package tasks_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/tasks/taskstest"
)

// versionOf returns another version of the app "shop".
func versionOf(t *testing.T, server *taskstest.Server) (*tasks.App, *logs) {
	app, log := newApp(tasks.Config{Name: "shop"})
	app.SetClient(server.Client(t))
	return app, log
}

// serve runs a worker until stop is called or the test ends. It returns when the worker is registered.
func serve(t *testing.T, app *tasks.App, log *logs) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	worker.Go(func() { equal(t, app.Run(ctx, &tasks.WorkerOptions{Name: "w1", Concurrency: 2}), nil) })
	stop = func() { cancel(); worker.Wait() }
	t.Cleanup(stop)
	live.Eventually(t, "the worker", func() bool { return strings.Contains(log.String(), "a worker is starting") })
	return stop
}

func only[T any](t *testing.T, values []T) T {
	t.Helper()
	if len(values) != 1 {
		t.Fatalf("expected one: %+v", values)
	}
	return values[0]
}

func TestTheDeclarationHasTheTasksWithAFunction(t *testing.T) {
	t.Setenv("WILLOW_APP_VERSION", "v7")
	app, _ := newApp(tasks.Config{Name: "shop", KeepResults: time.Hour})
	tasks.Define(app, "shout", shout, &options{
		Aliases: []string{"yell"}, IgnoreFields: []string{"old"}, Retries: new(2), Timeout: time.Minute,
		OnFailure: tasks.Declare[tasks.Failure, tasks.None](app, "remote", &tasks.Options[tasks.Failure]{Queue: "alerts"}),
		Limits:    limits{{Rate: 5, Window: time.Second, Per: []string{"tenant"}, Cost: lengthOf}},
		Schedule:  &tasks.Schedule[Page]{Cron: "0 3 * * *", Input: Page{"a", "x"}, IfOverlapping: willow.IfOverlappingSkip},
	})
	declaration := app.Declaration()
	task, schedule := only(t, declaration.Tasks), only(t, declaration.Schedules)
	equal(t, []string{declaration.App, declaration.Version, only(t, declaration.Queues).Name}, []string{"shop", "v7", "tasks"})
	equal(t, task, willow.DeclaredTask{
		Name: "shout", Queue: "tasks", Aliases: []string{"yell"}, Fields: []string{"old", "tenant", "text"}, Schema: task.Schema,
		MaxAttempts: 3, MaxRuntime: new(willow.Millis(60_000)), OnFailure: &willow.FailureHandler{Task: "remote", Queue: "alerts"},
		Limits: []willow.DeclaredLimit{{Limit: 5, Per: new(willow.Millis(1000)), PerKeys: []string{"tenant"}, Unit: "cost"}},
	})
	equal(t, schedule.Item.KeyValues, willow.KV{"task": "shout", "tenant": "a"})
	equal(t, schedule.IfOverlapping, willow.IfOverlappingSkip)
}

func TestApplyNeedsNoWorkerAndKeepsAnOperatorsChange(t *testing.T) {
	_, server, _ := start(t)
	ctx, client := t.Context(), server.Client(t)
	declare := func(limit int) (*tasks.App, *logs) {
		app, log := versionOf(t, server)
		schedule := &tasks.Schedule[Page]{Cron: "0 3 29 2 *", Input: Page{"a", "x"}}
		tasks.Define(app, "shout", shout, &options{Limits: limits{{Concurrency: limit}}, Schedule: schedule})
		return app, log
	}
	rules := func() []willow.Rule { return must(client.Rules().Query(ctx, &willow.Search{})).Items }
	app, log := declare(3)
	contains(t, must(app.ApplyDeclaration(ctx, &tasks.ApplyOptions{DryRun: true})).Changes, "tasks.shout.concurrency")
	equal(t, len(rules()), 0)
	equal(t, app.Apply(ctx), nil)
	contains(t, log, "action=create kind=rule name=tasks.shout.concurrency")
	only(t, must(client.Queue("tasks").Schedules().Query(ctx, &willow.Search{})).Items)

	must(client.Rules().Update(ctx, "tasks.shout.concurrency", willow.UpdateRuleRequest{Limit: 9, Mode: willow.RuleModeEnforce}))
	app, log = declare(4)
	equal(t, app.Apply(ctx), nil)
	contains(t, log, "kind=overridden")
	equal(t, only(t, rules()).Limit, 9)
	must(client.Apps().Reset(ctx, "shop", willow.ResetRequest{}))
	equal(t, only(t, rules()).Limit, 4)

	equal(t, only(t, must(client.Apps().Declaration(ctx, "shop")).Tasks), only(t, app.Declaration().Tasks))
	equal(t, only(t, must(client.Apps().List(ctx)).Apps).Name, "shop")
	must(client.Apps().Delete(ctx, "shop"))
	equal(t, len(rules()), 0)
}

func TestAPoolLeavesTheSchedulesOfAnother(t *testing.T) {
	t.Setenv("WILLOW_APP_POOL", "mail")
	unused, _ := newApp(tasks.Config{})
	server := taskstest.Start(t, unused)
	ctx, client := t.Context(), server.Client(t)
	scheduling := func(task, version, pool string) (*tasks.App, *logs) {
		app, log := newApp(tasks.Config{Name: "shop", Version: version, Pool: pool})
		app.SetClient(server.Client(t))
		tasks.Define(app, task, shout, &options{Schedule: &tasks.Schedule[Page]{Cron: "0 3 29 2 *", Input: Page{"a", "x"}}})
		return app, log
	}
	scheduled := func() (names []string) {
		for _, schedule := range must(client.Queue("tasks").Schedules().Query(ctx, &willow.Search{})).Items {
			names = append(names, fmt.Sprint(schedule.KeyValues["task"]))
		}
		slices.Sort(names)
		return names
	}
	mail, mailLog := scheduling("send", "1", "")
	reports, reportsLog := scheduling("report", "2", "reports")
	stopMail, stopReports := serve(t, mail, mailLog), serve(t, reports, reportsLog)
	equal(t, scheduled(), []string{"report", "send"})
	pools := map[string]string{}
	for _, version := range only(t, must(client.Apps().List(ctx)).Apps).Versions {
		pools[version.Version] = version.Pool
	}
	equal(t, pools, map[string]string{"1": "mail", "2": "reports"})
	stopReports()
	equal(t, scheduled(), []string{"report", "send"})

	stopMail()
	mail, _ = scheduling("digest", "3", "")
	equal(t, mail.Apply(ctx), nil)
	equal(t, scheduled(), []string{"digest", "report"})
}

func TestAWorkerStaysRegisteredUntilItStops(t *testing.T) {
	app, server, log := start(t)
	ctx, workers := t.Context(), server.Client(t).Workers()
	finish := make(chan struct{})
	task := tasks.Define(app, "wait", func(context.Context, *tasks.Job, tasks.None) (int, error) { <-finish; return 1, nil }, nil)
	stop := serve(t, app, log)
	first, handle := only(t, must(workers.List(ctx)).Workers), must(task.Enqueue(ctx, tasks.None{}, nil))
	equal(t, []any{first.Name, int(first.Slots)}, []any{"w1", 2})
	equal(t, workers.Unregister(ctx, first.ID), nil)
	live.Eventually(t, "the second registration", func() bool {
		listed := must(workers.List(ctx)).Workers
		return len(listed) == 1 && listed[0].Busy == 1
	})
	close(finish)
	stop()
	equal(t, len(must(workers.List(ctx)).Workers), 0)
	attempt := only(t, must(handle.Logs(ctx)))
	equal(t, []string{attempt.Consumer, attempt.Version}, []string{"w1", first.Version})
}

type newPage struct {
	Page
	DryRun bool `json:"dry_run"`
}

func isDryRun(_ context.Context, _ *tasks.Job, page newPage) (string, error) {
	return string(must(json.Marshal(page.DryRun))), nil
}

func TestAJobWithAnUnknownFieldWaitsForAnotherVersion(t *testing.T) {
	_, server, _ := start(t)
	ctx, queue := t.Context(), server.Client(t).Queue("tasks")
	old, oldLog := versionOf(t, server)
	tasks.Define(old, "shout", shout, &options{Retries: new(0)})
	current, currentLog := versionOf(t, server)
	task := tasks.Define(current, "shout", isDryRun, &tasks.Options[newPage]{Retries: new(0)})
	equal(t, current.Apply(ctx), nil)

	unset := must(task.Enqueue(ctx, newPage{Page{"a", "x"}, false}, nil))
	listed := must(task.Enqueue(ctx, newPage{Page{"a", "x"}, true}, nil))
	plain := willow.EnqueueRequest{KeyValues: willow.KV{"task": "shout"}, Data: newPage{Page{"a", "x"}, true}}
	unlisted := task.Handle(must(queue.Enqueue(ctx, plain)).Item)
	equal(t, old.RunUntilEmpty(ctx, nil), nil)
	equal(t, must(unset.Result(ctx)), "X")
	equal(t, strings.Count(oldLog.String(), "it does not know the field `dry_run`"), 1)

	serve(t, current, currentLog)
	must(queue.ChangeItems(ctx, willow.ChangeItemsRequest{Query: willow.Query(`task = "shout"`), Delay: new(willow.Millis(0))}))
	equal(t, []string{must(listed.Result(ctx)), must(unlisted.Result(ctx))}, []string{"true", "true"})
}

func echo[T any](_ context.Context, _ *tasks.Job, input T) (T, error) { return input, nil }

func TestAMergeWithAnUnknownFieldInItsResultsWaitsForAnotherVersion(t *testing.T) {
	_, server, _ := start(t)
	ctx := t.Context()
	old, oldLog := versionOf(t, server)
	tasks.Define(old, "part", echo[json.RawMessage], nil)
	tasks.Define(old, "list", echo[[]Page], nil)
	tasks.Define(old, "with", echo[tasks.Merge[Page, Page]], nil)
	current, _ := versionOf(t, server)
	part := tasks.Define(current, "part", echo[newPage], nil)
	list, with := tasks.Define(current, "list", echo[[]newPage], nil), tasks.Define(current, "with", echo[tasks.Merge[newPage, Page]], nil)
	declared := current.Declaration().Tasks[2]
	equal(t, declared.Fields, []string{"results", "results.dry_run", "results.tenant", "results.text", "tenant", "text"})
	equal(t, declared.Schema == old.Declaration().Tasks[2].Schema, false)

	stop, pages := serve(t, old, oldLog), []newPage{{Page{"a", "x"}, true}}
	// No version declares the field yet.
	equal(t, only(t, must(must(tasks.MapThen(ctx, part, pages, list, nil)).Result(ctx))).DryRun, false)
	equal(t, current.Apply(ctx), nil)
	first, second := must(tasks.MapThen(ctx, part, pages, list, nil)), must(tasks.MapThenWith(ctx, part, pages, with, Page{"a", "y"}, nil))
	live.Eventually(t, "both declines", func() bool {
		return strings.Contains(oldLog.String(), "field `dry_run`") && strings.Contains(oldLog.String(), "field `results.dry_run`")
	})
	stop()
	equal(t, current.RunUntilEmpty(ctx, nil), nil)
	must(server.Client(t).Queue("tasks").ChangeItems(ctx, willow.ChangeItemsRequest{
		Query: willow.Query(`task in ["list", "with"]`), Delay: new(willow.Millis(0)),
	}))
	equal(t, current.RunUntilEmpty(ctx, nil), nil)
	equal(t, must(first.Result(ctx)), pages)
	equal(t, must(second.Result(ctx)).Results, pages)
}

func TestAWorkerOutlastsTheDeletionOfAQueue(t *testing.T) {
	app, server, log := start(t)
	ctx, queue := t.Context(), server.Client(t).Queue("other")
	task, other := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "other", shout, &options{Queue: "other"})
	serve(t, app, log)
	must(queue.Delete(ctx))
	// The server may create the declared queue again before the worker finds it missing, so there may be no warning.
	live.Eventually(t, "the queue", func() bool { return errorOf(queue.Get(ctx)) == nil })
	first, second := must(task.Enqueue(ctx, Page{"a", "x"}, nil)), must(other.Enqueue(ctx, Page{"a", "y"}, nil))
	equal(t, must(first.Result(ctx))+must(second.Result(ctx)), "XY")
	workers := server.Client(t).Workers()
	live.Eventually(t, "a single registration", func() bool { return len(must(workers.List(ctx)).Workers) == 1 })
}

func TestAnIgnoredFieldIsDropped(t *testing.T) {
	app, server, _ := start(t)
	tasks.Define(app, "shout", shout, &options{IgnoreFields: []string{"dry_run"}})
	earlier, _ := versionOf(t, server)
	handle := must(tasks.Declare[newPage, string](earlier, "shout", nil).Enqueue(t.Context(), newPage{Page{"a", "x"}, true}, nil))
	equal(t, app.RunUntilEmpty(t.Context(), nil), nil)
	equal(t, must(handle.Status(t.Context())).Result, willow.WorkResultDone)
}

func TestJobsFollowATaskToAnotherNameAndQueue(t *testing.T) {
	_, server, _ := start(t)
	ctx := t.Context()
	old, oldLog := versionOf(t, server)
	yell := tasks.Define(old, "yell", shout, nil)
	equal(t, old.Apply(ctx), nil)
	beforeRename := must(yell.Enqueue(ctx, Page{"a", "x"}, nil))
	renamed, _ := versionOf(t, server)
	task := tasks.Define(renamed, "shout", shout, &options{Aliases: []string{"yell"}})
	equal(t, renamed.RunUntilEmpty(ctx, nil), nil)
	equal(t, must(task.Handle(beforeRename.ID).Status(ctx)).Result, willow.WorkResultDone)

	moved, _ := versionOf(t, server)
	urgent := tasks.Define(moved, "shout", shout, &options{Queue: "urgent", Aliases: []string{"yell"}})
	equal(t, moved.Apply(ctx), nil)
	// After a rollback, the first version learns of these names while it runs.
	serve(t, old, oldLog)
	afterRename, afterMove := must(task.Enqueue(ctx, Page{"a", "y"}, nil)), must(urgent.Enqueue(ctx, Page{"a", "z"}, nil))
	equal(t, must(afterRename.Result(ctx))+must(afterMove.Result(ctx)), "YZ")
}

func TestNoApplyAndDrainCreateNoSchedule(t *testing.T) {
	app, server, _ := start(t)
	schedule := &tasks.Schedule[Page]{Cron: "0 3 29 2 *", Input: Page{"a", "x"}}
	tasks.Define(app, "shout", shout, &options{Schedule: schedule})
	server.Drain(t)
	equal(t, app.RunUntilEmpty(t.Context(), &tasks.WorkerOptions{NoApply: true}), nil)
	equal(t, len(must(server.Client(t).Queue("tasks").Schedules().Query(t.Context(), &willow.Search{})).Items), 0)
}

func TestWorkersNeedNoPermissionToManageAfterApply(t *testing.T) {
	app, server, _ := start(t)
	ctx, clients := t.Context(), clientsOf(t, server, "items.take")
	task := tasks.Define(app, "shout", shout, &options{Limits: limits{{Concurrency: 9, Per: []string{"tenant"}, Cost: lengthOf}}})
	app.SetClient(clients["items.take"])
	contains(t, app.Apply(ctx), "FORBIDDEN")
	app.SetClient(clients["admin"])
	equal(t, app.Apply(ctx), nil)
	for _, noApply := range []bool{false, true} {
		app.SetClient(clients["admin"])
		handle := must(task.Enqueue(ctx, Page{"a", "x"}, nil))
		app.SetClient(clients["items.take"])
		equal(t, app.RunUntilEmpty(ctx, &tasks.WorkerOptions{NoApply: noApply}), nil)
		equal(t, must(handle.Status(ctx)).Result, willow.WorkResultDone)
	}
}

func TestAnOlderServerHasToBeUpgraded(t *testing.T) {
	app, _ := newApp(tasks.Config{})
	task := tasks.Define(app, "shout", shout, nil)
	app.SetClient(fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
		if strings.HasSuffix(request.URL.Path, "/items") {
			return fake.Responds(400, `{"code": "INVALID_FIELD", "status": 400, "field": "declared"}`)(request)
		}
		return fake.Refuses(willow.ErrRouteNotFound, 404, "")(request)
	}}).Client(t, "a"))
	ctx, page := t.Context(), Page{"a", "x"}
	for _, err := range []error{app.Run(ctx, nil), app.Apply(ctx), errorOf(task.Enqueue(ctx, page, nil)), errorOf(task.Map(ctx, nil, nil))} {
		contains(t, err, "upgrade the server first")
	}
}
