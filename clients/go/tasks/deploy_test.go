package tasks_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// deploy starts and stops three workers at once, and returns their logs.
func deploy(t *testing.T, client *willow.Client, declared options) string {
	var workers sync.WaitGroup
	lines := make([]string, 3)
	for i := range lines {
		workers.Go(func() {
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			app, log := newApp(tasks.Config{KeepResults: time.Hour})
			log.onStart = stop
			app.SetClient(client)
			tasks.Define(app, "shout", shout, &declared)
			equal(t, app.Run(ctx, nil), nil)
			lines[i] = log.String()
		})
	}
	workers.Wait()
	return strings.Join(lines, "")
}

func only[T any](t *testing.T, page *willow.Page[T]) T {
	t.Helper()
	if len(page.Items) != 1 {
		t.Fatalf("expected one: %+v", page.Items)
	}
	return page.Items[0]
}

func TestLimitsFollowTheCodeUnlessAnOperatorHasChangedThem(t *testing.T) {
	t.Parallel()
	client := willowtest.Start(t).Client(t)
	declare := func(limit int) string { return deploy(t, client, options{Limits: limits{{Concurrency: limit}}}) }
	rule := func() willow.Rule { return only(t, must(client.Rules().Query(t.Context(), &willow.Search{}))) }
	change := func(name string, limit willow.Limit, mode willow.RuleMode) {
		must(client.Rules().Update(t.Context(), rule().Name, willow.UpdateRuleRequest{Name: name, Limit: limit, Mode: mode}))
	}
	equal(t, strings.Count(declare(3), "created a rule"), 1)
	equal(t, strings.Count(declare(4), "updated a rule"), 1)
	equal(t, rule().Limit, 4)

	change("", 9, willow.RuleModeEnforce)
	contains(t, declare(5), "an operator has changed", "limit=9 declared=5")
	equal(t, rule().Limit, 9)
	declare(9)
	equal(t, rule().Name, "tasks.shout.concurrency.default-9")

	change("", 9, willow.RuleModeShadow)
	contains(t, declare(5), "mode=shadow")
	contains(t, deploy(t, client, options{}), "no longer declares a rule")
	change("mine", 9, willow.RuleModeEnforce)
	contains(t, declare(5), "another name", "rule=mine")
	equal(t, rule().Limit, 9)
}

func TestSchedulesFollowTheCodeUnlessAnOperatorHasChangedThem(t *testing.T) {
	t.Parallel()
	ctx, client := t.Context(), willowtest.Start(t).Client(t)
	schedules := client.Queue("tasks").Schedules()
	declare := func(cron, text string) string {
		schedule := &tasks.Schedule[Page]{Cron: cron, TimeZone: "Europe/Berlin", Input: Page{"a", text}}
		return deploy(t, client, options{Schedule: schedule, Retries: new(2), Backoff: time.Second})
	}
	schedule := func() willow.Schedule { return only(t, must(schedules.Query(ctx, &willow.Search{}))) }
	declare("0 3 29 2 *", "x")
	equal(t, strings.Count(declare("0 3 29 2 *", "x"), "schedule"), 0)

	must(schedules.Pause(ctx, willow.ScheduleActionRequest{KeyValues: schedule().KeyValues}))
	declare("0 4 29 2 *", "x")
	declare("0 4 29 2 *", "new input")
	contains(t, schedule(), "[0 4 29 2 *]", "new input")
	equal(t, schedule().Paused, true)

	must(schedules.Set(ctx, willow.SetScheduleRequest{Item: schedule().Item, Cron: []string{"0 9 29 2 *"}}))
	contains(t, declare("0 5 29 2 *", "x"), "an operator has changed")
	contains(t, deploy(t, client, options{}), "no longer declares a schedule")
	equal(t, schedule().Cron, []string{"0 9 29 2 *"})
}

func TestAnExistingQueueKeepsItsSettings(t *testing.T) {
	t.Parallel()
	client := willowtest.Start(t).Client(t)
	before := must(client.Queue("tasks").Create(t.Context(), willow.CreateQueueRequest{}))
	contains(t, deploy(t, client, options{}), "keep_results=24h0m0s declared=1h0m0s")
	equal(t, must(client.Queue("tasks").Get(t.Context())).Revision, before.Revision)
}

func TestTwoVersionsThatStartTogetherLeaveOneSchedule(t *testing.T) {
	app, server, _ := start(t)
	at := func(cron string) options {
		return options{Schedule: &tasks.Schedule[Page]{Cron: cron, Input: Page{"a", "x"}}}
	}
	other := sync.OnceFunc(func() { deploy(t, server.Client(t), at("0 3 29 2 *")) })
	app.SetClient(server.Client(t, afterResponse("/v1/queues/tasks/schedules/query", func(map[string]any) { other() })))
	tasks.Define(app, "shout", shout, new(at("0 4 29 2 *")))
	equal(t, app.Apply(t.Context()), nil)
	only(t, must(server.Client(t).Queue("tasks").Schedules().Query(t.Context(), &willow.Search{})))
}

func TestAWorkerNamesWhatARenamedTaskHasLeft(t *testing.T) {
	app, server, log := start(t)
	schedule := &tasks.Schedule[Page]{Cron: "0 3 29 2 *", Input: Page{"a", "x"}}
	deploy(t, server.Client(t), options{Schedule: schedule, Limits: limits{{Name: "llm", Rate: 5, Window: time.Minute}}})
	tasks.Define(app, "renamed", shout, &options{Limits: limits{{Name: "llm", Rate: 5, Window: time.Second}}})
	equal(t, app.Apply(t.Context()), nil)
	contains(t, log, "no longer declares a rule", "rate-60000ms", "a task that this app does not have", "task:shout")
}

func TestWorkersNeedNoPermissionToManageAfterApply(t *testing.T) {
	app, server, _ := start(t)
	ctx, clients := t.Context(), clientsOf(t, server, "worker", "items.take")
	declared := options{
		Limits: limits{{Concurrency: 9, Per: []string{"tenant"}, Cost: lengthOf}}, Priority: new(int32(0)), Timeout: time.Minute,
		Schedule: &tasks.Schedule[Page]{Cron: "0 3 29 2 *", Input: Page{"a", "<x>"}},
	}
	task := tasks.Define(app, "shout", shout, &declared)
	app.SetClient(clients["admin"])
	equal(t, app.Apply(ctx), nil)
	deploy(t, clients["worker"], declared)
	handle := must(task.Enqueue(ctx, Page{"a", "x"}, nil))
	app.SetClient(clients["items.take"])
	contains(t, app.RunUntilEmpty(ctx, nil), "FORBIDDEN", "-no-apply")
	equal(t, app.RunUntilEmpty(ctx, &tasks.WorkerOptions{NoApply: true}), nil)
	equal(t, must(handle.Status(ctx)).Result, willow.WorkResultDone)
}
