package otelwillow_test

import (
	"context"
	"slices"
	"testing"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/willow-project/willow/clients/go/otelwillow"
	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/tasks/taskstest"
)

func TestARequestAndItsJobsAreTheOnlyTrace(t *testing.T) {
	spans := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSyncer(spans)))
	app := tasks.New(nil)
	otelwillow.Instrument(app)
	server := taskstest.Start(t, app)
	// Its first attempt panics.
	divide := tasks.Define(app, "divide", func(_ context.Context, job *tasks.Job, n int) (int, error) { return n / (job.Attempt - 1), nil }, nil)
	count := tasks.Define(app, "count", func(_ context.Context, _ *tasks.Job, all []int) (int, error) { return len(all), nil }, nil)

	ctx, request := otel.Tracer("test").Start(t.Context(), "request")
	if _, err := tasks.MapThen(ctx, divide, []int{1}, count, nil); err != nil {
		t.Fatal(err)
	}
	request.End()
	server.Drain(t)

	var seen []string
	for _, span := range spans.GetSpans() {
		if span.SpanContext.TraceID() != request.SpanContext().TraceID() {
			t.Error("this is in another trace:", span.Name)
		}
		seen = append(seen, span.Name+" "+span.Status.Code.String())
	}
	want := []string{"send divide Unset", "request Unset", "process divide Error", "process divide Unset", "process count Unset"}
	if !slices.Equal(seen, want) {
		t.Error(seen)
	}
}
