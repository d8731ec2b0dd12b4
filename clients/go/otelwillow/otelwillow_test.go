package otelwillow_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/otelwillow"
	"github.com/willow-project/willow/clients/go/willowtest"
)

func TestMain(m *testing.M) { willowtest.Main(m) }

func TestTheWorkOnAnItemIsPartOfTheTraceThatAddedIt(t *testing.T) {
	spans := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSyncer(spans)))
	client := willowtest.Start(t).Client(t, otelwillow.WithTraces())
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	if _, err := client.Queue("builds").Create(ctx, willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	request, requestSpan := otel.Tracer("test").Start(ctx, "request")
	item := willow.EnqueueRequest{KeyValues: willow.KV{"branch": "main"}}
	if _, err := client.Queue("builds").Enqueue(request, item); err != nil {
		t.Fatal(err)
	}
	requestSpan.End()

	results := []error{willow.RetryIn(0, errors.New("the disk is full")), willow.AgainIn(0), nil}
	work := func(_ context.Context, item *willow.Item) error {
		result := results[0]
		if results = results[1:]; len(results) == 0 {
			stop()
		}
		return result
	}
	if err := client.Worker("builds", otelwillow.Work("builds", work)).Run(ctx); err != nil {
		t.Fatal(err)
	}
	var seen []codes.Code
	for _, span := range spans.GetSpans()[1:] {
		if span.Name != "process builds" || span.Parent.SpanID() != requestSpan.SpanContext().SpanID() {
			t.Error("this is no part of the trace:", span.Name, span.Parent)
		}
		seen = append(seen, span.Status.Code)
		if slices.Contains(span.Attributes, attribute.String("error.type", "*errors.errorString")) != (span.Status.Code == codes.Error) {
			t.Error("only a failure has the type of its cause:", span.Attributes)
		}
	}
	if len(seen) != 3 || seen[0] != codes.Error || seen[1] != codes.Unset || seen[2] != codes.Unset {
		t.Error("only the first try has failed:", seen)
	}
}
