package tasks_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
)

func TestEachJobOfABatchEndsByItself(t *testing.T) {
	app, server, _ := start(t)
	ctx, batches, wrapped := t.Context(), map[string]int{}, new(atomic.Int32)
	app.Use(func(ctx context.Context, job *tasks.Job, next tasks.Handler) error {
		wrapped.Add(1)
		return next(ctx, job)
	})
	task := tasks.DefineBatch(app, "shout", func(ctx context.Context, jobs []*tasks.Job, pages []Page) (results []tasks.Result[string], _ error) {
		switch batches[pages[0].Tenant] = len(pages); pages[0].Tenant {
		case "short":
			return nil, nil
		case "down":
			return nil, errors.New("no connection")
		case "panic":
			panic("a fault")
		}
		for i, page := range pages {
			output, err := shout(ctx, jobs[i], page)
			results = append(results, tasks.Result[string]{Output: output, Err: err})
		}
		return results, nil
	}, &options{Batch: willow.Batch{Size: 10, Key: "tenant"}, Retries: new(0)})
	handles := must(task.EnqueueMany(ctx, []Page{{"a", "x"}, {"a", "fail"}, {"a", "y"}, {"short", "x"}, {"down", "x"}, {"panic", "x"}}, nil))
	invalid := willow.EnqueueRequest{KeyValues: willow.KV{"task": "shout", "tenant": "a"}, Data: Page{Tenant: "a"}}
	handles = append(handles, task.Handle(must(server.Client(t).Queue("tasks").Enqueue(ctx, invalid)).Item))
	equal(t, app.RunUntilEmpty(ctx, &tasks.WorkerOptions{Concurrency: 1}), nil)

	equal(t, batches, map[string]int{"a": 3, "short": 1, "down": 1, "panic": 1})
	equal(t, wrapped.Load(), 7)
	for i, want := range []string{`"X"`, "out of paper", `"Y"`, "0 results for 1 inputs", "no connection", "panic: a fault", "text is required"} {
		if status := must(handles[i].Status(ctx)); !status.Ended || !strings.Contains(string(status.Output)+status.Reason, want) {
			t.Errorf("%s: %+v", want, status)
		}
	}
	contains(t, must(handles[5].Logs(ctx))[0].Traceback, "batch_test.go")
	equal(t, must(task.Call(ctx, Page{"a", "alone"})), "ALONE")
}
