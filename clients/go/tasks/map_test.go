package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
)

func TestAMergeGetsAllOutputsInOrder(t *testing.T) {
	app, server, _ := start(t)
	task := tasks.Define(app, "shout", shout, nil)
	merge := tasks.Define(app, "join", join, &tasks.Options[[]string]{Queue: "reports", Keys: []string{"tenant"}})
	var pages []Page
	var texts []string
	// They need several requests.
	for i := range 120 {
		texts = append(texts, fmt.Sprintf("%01000d", i))
		pages = append(pages, Page{fmt.Sprint("t", i), texts[i]})
	}
	handle := must(tasks.MapThen(t.Context(), task, pages, merge, nil))
	equal(t, server.Drain(t), nil)
	equal(t, must(handle.Result(t.Context())), "t0:"+strings.Join(texts, ","))
	contains(t, errorOf(tasks.MapThen(t.Context(), task, nil, merge, nil)), "pass at least one")
}

func TestAMapWithAnIDIsAddedOnce(t *testing.T) {
	app, server, _ := start(t)
	task, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	for id, pages := range map[string][]Page{"empty": nil, "two": {{"a", "x"}, {"a", "y"}}} {
		enqueue := func() (*tasks.Handle[string], error) {
			return tasks.MapThen(t.Context(), task, pages, merge, &tasks.MapOptions{ID: id})
		}
		first := must(enqueue())
		equal(t, must(enqueue()).ID, first.ID)
		equal(t, server.Drain(t), nil)
		again := must(enqueue())
		equal(t, []any{again.ID, again.Duplicate, first.Duplicate}, []any{first.ID, true, false})
		pages = []Page{{"a", "other"}}
		contains(t, errorOf(enqueue()), `the map with the ID "`+id)
	}
}

func TestAFailedMemberFailsTheMapAndItsMerge(t *testing.T) {
	app, server, _ := start(t)
	task, merge := tasks.Define(app, "shout", shout, &options{Retries: new(1), Backoff: time.Hour}), tasks.Define(app, "join", join, nil)
	ctx, pages := t.Context(), []Page{{"a", "x"}, {"a", "y"}, {"a", "fail"}}
	merged := must(tasks.MapThen(ctx, task, pages, merge, nil))
	failed, done := must(task.Map(ctx, pages, &tasks.MapOptions{CancelOnFailure: true})), must(task.Map(ctx, pages[:2], nil))
	equal(t, len(server.Drain(t)), 3)
	contains(t, errorOf(merged.Result(ctx)), "is a dead letter", "member 2: out of paper")
	contains(t, errorOf(merge.Handle(merged.ID).Result(ctx)), "member 2: out of paper")
	contains(t, errorOf(failed.Results(ctx)), "member 2", "out of paper")
	equal(t, must(failed.Items.Get(ctx)).OnFailure, willow.OnFailureCancel)
	equal(t, must(done.Results(ctx)), []string{"X", "Y"})
}

func TestDrainDoesNotStartAMergeBeforeItsMembersHaveRetried(t *testing.T) {
	app, server, _ := start(t)
	flaky := tasks.Define(app, "flaky", func(_ context.Context, job *tasks.Job, text string) (string, error) {
		if job.Attempt < 3 {
			return "", job.RetryIn(time.Hour, errors.New("not yet"))
		}
		return text, nil
	}, nil)
	merged := must(tasks.MapThen(t.Context(), flaky, []string{"x"}, tasks.Define(app, "join", join, nil), nil))
	equal(t, server.Drain(t), nil)
	contains(t, must(merged.Result(t.Context())), ":x")
}

func TestAProducerWithoutReadPermissionCompletesAndRepeatsAMap(t *testing.T) {
	app, server, _ := start(t)
	ctx, clients := t.Context(), clientsOf(t, server, "producer")
	must(clients["admin"].Queue("tasks").Create(ctx, willow.CreateQueueRequest{MaxItems: new(willow.Limit(2))}))
	task, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	enqueue := func() (*tasks.Handle[string], error) {
		app.SetClient(clients["admin"])
		equal(t, app.RunUntilEmpty(ctx, nil), nil)
		app.SetClient(clients["producer"])
		return tasks.MapThen(ctx, task, []Page{{"a", "x"}, {"a", "y"}, {"a", "z"}}, merge, &tasks.MapOptions{ID: "doc"})
	}
	contains(t, errorOf(enqueue()), "QUEUE_FULL", "pass this ID")
	first := must(enqueue())
	equal(t, must(enqueue()).ID, first.ID)
	contains(t, must(merge.Handle(first.ID).Result(ctx)), ":X,Y,Z")
}

func TestTheIDOfADeletedMapGetsANewMerge(t *testing.T) {
	app, server, _ := start(t)
	task, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	ctx, group := t.Context(), server.Client(t).ItemGroup(willow.KV{"task": "shout", "map": "doc"})
	for _, text := range []string{"OLD", "NEW"} {
		handle := must(tasks.MapThen(ctx, task, []Page{{"a", text}}, merge, &tasks.MapOptions{ID: "doc"}))
		server.Drain(t)
		contains(t, must(handle.Result(ctx)), text)
		must(group.Delete(ctx))
		for errorOf(group.Get(ctx)) == nil {
			time.Sleep(time.Millisecond)
		}
	}
}

func TestAMergeGetsFurtherArguments(t *testing.T) {
	type document struct {
		Tenant string        `json:"tenant"`
		Wait   time.Duration `json:"wait"`
	}
	app, server, _ := start(t)
	merge := tasks.Define(app, "join", func(ctx context.Context, job *tasks.Job, in tasks.Merge[string, document]) (string, error) {
		return join(ctx, job, append(in.Results, in.Args.Wait.String()))
	}, &tasks.Options[tasks.Merge[string, document]]{Keys: []string{"tenant"}})
	task := tasks.Define(app, "shout", shout, nil)
	handle := must(tasks.MapThenWith(t.Context(), task, []Page{{"a", "x"}, {"a", "y"}}, merge, document{"b", time.Minute}, nil))
	equal(t, server.Drain(t), nil)
	equal(t, must(handle.Result(t.Context())), "b:X,Y,1m0s")
	contains(t, errorOf(merge.Enqueue(t.Context(), tasks.Merge[string, document]{}, nil)), "MapThenWith")
}

func TestOneHandleWatchesCancelsAndRetriesAMap(t *testing.T) {
	app, server, _ := start(t)
	task, merge := tasks.Define(app, "shout", shout, &options{Retries: new(0)}), tasks.Define(app, "join", join, nil)
	ctx, pages := t.Context(), []Page{{"a", "x"}, {"a", "fail"}}
	cancelled := merge.Handle(must(tasks.MapThen(ctx, task, pages, merge, &tasks.MapOptions{ID: "first"})).ID)
	equal(t, cancelled.Cancel(ctx), nil)
	group := must(task.Group("first", nil))
	contains(t, errorOf(group.Results(ctx)), "was cancelled")
	equal(t, must(group.Progress(ctx)).Cancelled, 2)
	equal(t, must(cancelled.Status(ctx)).Result, willow.WorkResultCancelled)

	failed := merge.Handle(must(tasks.MapThen(ctx, task, pages, merge, nil)).ID)
	equal(t, len(server.Drain(t)), 2)
	progress := must(failed.Progress(ctx))
	equal(t, []uint32{progress.Done, progress.Failed, progress.Total}, []uint32{1, 1, 2})
	task.Implement(func(context.Context, *tasks.Job, Page) (string, error) { return "fixed", nil })
	equal(t, failed.Retry(ctx), nil)
	equal(t, server.Drain(t), nil)
	contains(t, must(failed.Result(ctx)), ":X,fixed")
}

func TestARescheduledMergeWaitsForItsGroup(t *testing.T) {
	app, server, _ := start(t)
	task, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	ctx, client := t.Context(), server.Client(t)
	handle := must(tasks.MapThen(ctx, task, []Page{{"a", "x"}, {"a", "y"}}, merge, nil))
	must(client.Queue("tasks").Reschedule(ctx, willow.RescheduleRequest{Item: handle.ID, To: willow.RescheduleToNow}))
	equal(t, app.RunUntilEmpty(ctx, &tasks.WorkerOptions{Tasks: []string{"join"}}), nil)
	equal(t, server.Drain(t), nil)
	contains(t, must(handle.Result(ctx)), ":X,Y")
}

func TestAMergeThatWasCancelledWhileItRanCanBeRetried(t *testing.T) {
	app, server, _ := start(t)
	ctx, task, merge := t.Context(), tasks.Define(app, "shout", shout, nil), tasks.Declare[[]string, string](app, "join", nil)
	merge.Implement(func(_ context.Context, job *tasks.Job, _ []string) (string, error) {
		return "", merge.Handle(job.ID).Cancel(ctx)
	})
	handle := must(tasks.MapThen(ctx, task, []Page{{"a", "x"}}, merge, nil))
	server.Drain(t)
	equal(t, must(handle.Status(ctx)).Result, willow.WorkResultCancelled)
	merge.Implement(join)
	if err := handle.Retry(ctx); err != nil {
		t.Fatal(err)
	}
	server.Drain(t)
	contains(t, must(handle.Result(ctx)), ":X")
}
