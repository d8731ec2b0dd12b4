package workers

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"
)

const (
	// MaxLogs is how many bytes of logs the server accepts for an attempt.
	MaxLogs = 64 << 10
	// minBatchLogs is how many bytes each item of a batch gets at least. Otherwise, they share MaxLogs.
	minBatchLogs = 4 << 10
	// noticeBytes is the space for the line that says how much is omitted.
	noticeBytes = 64
)

// Logs has the last bytes that an attempt, or a batch, has logged.
type Logs struct {
	// Makes the logger of the worker for this attempt. Most attempts never need it.
	Base func() *slog.Logger
	// Makes the handler that writes these logs. With nil, they have all records, as text.
	NewHandler func(io.Writer) slog.Handler
	// Whether the worker keeps no logs.
	IsOff bool
	// The number of items that share these logs.
	Items int

	handlerOnce sync.Once
	handler     slog.Handler

	mutex sync.Mutex
	tail  []byte
	total int
}

type logsKey struct{}

// WithLogs returns the context of the attempt that has these logs.
func WithLogs(ctx context.Context, logs *Logs) context.Context {
	return context.WithValue(ctx, logsKey{}, logs)
}

// LogsOf returns the logs of the attempt that has this context, or nil.
func LogsOf(ctx context.Context) *Logs {
	logs, _ := ctx.Value(logsKey{}).(*Logs)
	return logs
}

// Tee returns a logger that also writes to these logs, if there are any. The level of the given logger applies to both.
func (l *Logs) Tee(logger *slog.Logger) *slog.Logger {
	if l == nil || l.IsOff {
		return logger
	}
	l.handlerOnce.Do(func() {
		if l.NewHandler != nil {
			l.handler = l.NewHandler(l)
		} else {
			l.handler = slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.Level(math.MinInt)})
		}
	})
	return slog.New(tee{logger.Handler(), l.handler})
}

func (l *Logs) Write(line []byte) (int, error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.total += len(line)
	l.tail = append(l.tail, last(line, MaxLogs)...)
	if len(l.tail) > 2*MaxLogs {
		l.tail = append(l.tail[:0], last(l.tail, MaxLogs)...)
	}
	return len(line), nil
}

// Text returns the logs for the settlement of one item.
func (l *Logs) Text() string {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	maxBytes := max(MaxLogs/max(l.Items, 1), minBatchLogs)
	if l.total <= maxBytes {
		return validText(l.tail)
	}
	tail := last(l.tail, maxBytes-noticeBytes)
	for len(tail) > 0 && !utf8.RuneStart(tail[0]) {
		tail = tail[1:]
	}
	return fmt.Sprintf("… %d bytes omitted …\n%s", l.total-len(tail), validText(tail))
}

// validText never makes a text longer, unlike the replacement character that JSON would use.
func validText(text []byte) string { return strings.ToValidUTF8(string(text), "?") }

func last(text []byte, count int) []byte { return text[max(len(text)-count, 0):] }

// A tee gives each record that the handler of the application accepts to a second handler.
type tee struct{ application, attempt slog.Handler }

func (t tee) Enabled(ctx context.Context, level slog.Level) bool {
	return t.application.Enabled(ctx, level)
}

func (t tee) Handle(ctx context.Context, record slog.Record) error {
	if t.attempt.Enabled(ctx, record.Level) {
		// Logs.Write cannot fail. Each handler may add attributes to its record.
		_ = t.attempt.Handle(ctx, record.Clone())
	}
	return t.application.Handle(ctx, record)
}

func (t tee) WithAttrs(attributes []slog.Attr) slog.Handler {
	// A handler owns the slice that it gets, and may change it.
	attempt := t.attempt.WithAttrs(slices.Clone(attributes))
	return tee{t.application.WithAttrs(attributes), attempt}
}

func (t tee) WithGroup(name string) slog.Handler {
	return tee{t.application.WithGroup(name), t.attempt.WithGroup(name)}
}
