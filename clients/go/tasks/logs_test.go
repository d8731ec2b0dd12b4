package tasks_test

import (
	"context"
	"io"
	"log/slog"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/tasks/taskstest"
)

type privacyFilter struct{ slog.Handler }

func (f privacyFilter) Handle(ctx context.Context, record slog.Record) error {
	if record.Message == "private" {
		return nil
	}
	return f.Handler.Handle(ctx, record)
}

func redact(_ []string, attribute slog.Attr) slog.Attr {
	if attribute.Key == "token" || attribute.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return attribute
}

func TestTheLogHandlerFiltersAndRedactsCapturedLogs(t *testing.T) {
	t.Parallel()
	app, log := newApp(tasks.Config{LogHandler: func(output io.Writer) slog.Handler {
		return privacyFilter{slog.NewTextHandler(output, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: redact})}
	}})
	taskstest.Start(t, app)
	task := tasks.Define(app, "send", func(ctx context.Context, job *tasks.Job, _ Page) (string, error) {
		job.Logger().Info("below the level")
		job.Logger().Warn("private")
		job.Logger().With("token", "secret").Warn("first")
		willow.Logger(ctx).Warn("second", "token", "secret", "page", 2)
		return "", nil
	}, nil)
	handle := must(task.Enqueue(t.Context(), Page{Text: "a"}, nil))
	equal(t, app.RunUntilEmpty(t.Context(), &tasks.WorkerOptions{KeepLogs: willow.KeepLogsAll}), nil)
	equal(t, only(t, must(handle.Logs(t.Context()))).Logs, "level=WARN msg=first\nlevel=WARN msg=second page=2\n")
	contains(t, log, "below the level", "private")
}
