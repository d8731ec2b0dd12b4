package otelwillow

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/willow-project/willow/clients/go/tasks"
)

// Instrument gives an app a span "send TASK" for each call that enqueues, and below it a span "process TASK" for each attempt.
// Polling creates no spans. Call it before adding other middleware, so that this runs within the spans.
func Instrument(app *tasks.App) {
	app.UseEnqueue(func(ctx context.Context, jobs []*tasks.NewJob, next tasks.Enqueuer) error {
		if len(jobs) == 0 {
			return next(ctx, jobs)
		}
		return inSpan(ctx, trace.SpanKindProducer, "send", jobs[0].Task, jobs[0].Queue, func(ctx context.Context, span trace.Span) error {
			parent := traceparentOf(ctx)
			for _, job := range jobs {
				job.Request.Traceparent = parent
			}
			err := next(ctx, jobs)
			if len(jobs) > 1 {
				span.SetAttributes(attribute.Int("messaging.batch.message_count", len(jobs)))
			} else if err == nil {
				span.SetAttributes(attribute.String("messaging.message.id", string(jobs[0].ID)))
			}
			return err
		})
	})
	app.Use(func(ctx context.Context, job *tasks.Job, next tasks.Handler) error {
		return process(ctx, job.Task, job.Queue, job.Item, func(ctx context.Context) error { return next(ctx, job) })
	})
}
