// Package otelwillow carries traces of OpenTelemetry through the queues of Willow: the work on an item is shown below the
// request that has added the item.
//
//	client, err := willow.New(server, otelwillow.WithTraces())
//	worker := client.Worker("builds", otelwillow.Work("builds", build))
//
// For package tasks, call [Instrument] instead.
//
// It uses the tracer provider that [otel.SetTracerProvider] has set.
package otelwillow

import (
	"context"
	"errors"
	"fmt"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	willow "github.com/willow-project/willow/clients/go"
)

const (
	name        = "github.com/willow-project/willow/clients/go/otelwillow"
	traceparent = "traceparent"
)

// WithTraces gives the items that a call adds the trace of its context. It is an option of [willow.New].
func WithTraces() willow.Option { return willow.WithTrace(traceparentOf) }

func traceparentOf(ctx context.Context) string {
	header := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, header)
	return header[traceparent]
}

// Work returns the function of a worker of this queue, which calls yours in a span. The span belongs to the trace of the
// item, and says whether the work has failed.
func Work(queue string, work func(context.Context, *willow.Item) error) func(context.Context, *willow.Item) error {
	return func(ctx context.Context, item *willow.Item) error {
		return process(ctx, queue, queue, item, func(ctx context.Context) error { return work(ctx, item) })
	}
}

// process calls work in a span that belongs to the trace of the item.
func process(ctx context.Context, subject, queue string, item *willow.Item, work func(context.Context) error) error {
	ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{traceparent: item.Traceparent})
	return inSpan(ctx, trace.SpanKindConsumer, "process", subject, queue,
		func(ctx context.Context, _ trace.Span) error { return work(ctx) },
		attribute.String("messaging.message.id", string(item.Delivery.Item)), attribute.Int64("willow.attempt", int64(item.Attempt)))
}

// inSpan calls work in a span that follows the semantic conventions for messaging, and records a failure or a panic.
func inSpan(
	ctx context.Context, kind trace.SpanKind, operation, subject, queue string,
	work func(context.Context, trace.Span) error, attributes ...attribute.KeyValue,
) error {
	ctx, span := otel.Tracer(name).Start(ctx, operation+" "+subject, trace.WithSpanKind(kind), trace.WithAttributes(
		attribute.String("messaging.system", "willow"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.destination.name", queue),
	), trace.WithAttributes(attributes...))
	defer span.End()
	hasReturned := false
	defer func() {
		if !hasReturned {
			span.SetStatus(codes.Error, "panic")
			span.SetAttributes(attribute.String("error.type", "panic"))
		}
	}()
	err := work(ctx, span)
	hasReturned = true
	if willow.IsFailure(err) {
		span.RecordError(err)
		span.SetStatus(codes.Error, err.Error())
		span.SetAttributes(attribute.String("error.type", typeOf(err)))
	}
	return err
}

// typeOf returns the code of a refusal, or else the type of the innermost error. Wrappers would all have the same few types.
func typeOf(err error) string {
	if refusal, isRefusal := errors.AsType[*willow.Error](err); isRefusal {
		return string(refusal.Code)
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return fmt.Sprintf("%T", err)
}
