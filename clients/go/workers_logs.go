package willow

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/willow-project/willow/clients/go/internal/workers"
)

// KeepLogs says for which attempts a worker sends the last 64 KiB of its [Logger] to the server. It is a [WorkerOption]. Read
// the logs with [Jobs.Logs].
type KeepLogs string

// The values of KeepLogs. The default, also for an empty value, is KeepLogsFailed.
const (
	KeepLogsFailed KeepLogs = "failed"
	KeepLogsAll    KeepLogs = "all"
	KeepLogsNone   KeepLogs = "none"
)

func (k KeepLogs) changeWorker(worker *Worker) { worker.keepLogs = k }

// Validate fails for an unknown value.
func (k KeepLogs) Validate() error {
	switch k {
	case "", KeepLogsFailed, KeepLogsAll, KeepLogsNone:
		return nil
	}
	return fmt.Errorf("KeepLogs %q is not valid; use failed, all or none", string(k))
}

// LogHandler makes the handler that writes the logs of one attempt for the server. It is a [WorkerOption]. Pass the function that
// builds your application's handler, so that its filters and ReplaceAttr apply: slog cannot read them from an existing handler.
// Attempts call it concurrently. The default, also for nil, is a [slog.TextHandler] without either.
type LogHandler func(io.Writer) slog.Handler

func (h LogHandler) changeWorker(worker *Worker) { worker.logHandler = h }

// Logger returns the logger of the attempt that has this context. It writes to the logger of the client (see [WithLogger]), with
// the queue and the item, and to the logs that [KeepLogs] sends to the server. Outside of an attempt, it is [slog.Default].
func Logger(ctx context.Context) *slog.Logger {
	logs := workers.LogsOf(ctx)
	if logs == nil {
		return slog.Default()
	}
	return logs.Tee(logs.Base())
}

// newLogs returns the logs of the work on an item, or on a batch.
func (w *Worker) newLogs(first *Item, items int) *workers.Logs {
	base := func() *slog.Logger {
		if items > 1 {
			return w.log
		}
		return w.logFor(first)
	}
	return &workers.Logs{Base: base, NewHandler: w.logHandler, IsOff: w.keepLogs == KeepLogsNone, Items: items}
}

// logsFor returns the logs that go with this action.
func (w *Worker) logsFor(item *Item, action SettleAction) string {
	if action == SettleActionNack || action == SettleActionAck && w.keepLogs == KeepLogsAll {
		return item.logs.Text()
	}
	return ""
}
