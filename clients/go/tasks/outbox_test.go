package tasks_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/tasks/taskstest"
)

func TestAnOutboxRowHasAllSettingsOfItsJob(t *testing.T) {
	app, _ := newApp(tasks.Config{})
	task := tasks.Declare[Page, string](app, "shout", &options{Retries: new(1), Limits: limits{{Concurrency: 9, Per: []string{"tenant"}, Cost: lengthOf}}})
	var rows [][]any
	ctx, outbox := t.Context(), tasks.OutboxOf(func(_ context.Context, _ string, arguments ...any) (int, error) {
		rows = append(rows, arguments)
		return 1, nil
	})
	equal(t, task.EnqueueTx(ctx, outbox, Page{"a", `\u0000`}, &tasks.EnqueueOptions{Delay: time.Second}), nil)
	for _, text := range []string{"", "\x00", "\xff", strings.Repeat("x", 1<<20-len(`{"tenant":"a","text":""}`))} {
		equal(t, errors.Is(task.EnqueueTx(ctx, outbox, Page{"a", text}, nil), tasks.ErrInvalidInput), true)
	}
	recorder := taskstest.Record(t, app)
	equal(t, task.EnqueueTx(ctx, outbox, Page{"a", "x"}, nil), nil)
	equal(t, taskstest.Inputs(recorder, task), []Page{{"a", "x"}})

	row := only(t, rows)
	equal(t, row[:3], []any{"tasks", `{"task":"shout","tenant":"a"}`, `{"tenant":"a","text":"\\u0000"}`})
	contains(t, row[3], `{"costs":{"cost":6},"declared":{`, `"fields":["tenant","text"]`, `"max_attempts":2`, `},"delay_ms":1000}`)
}
