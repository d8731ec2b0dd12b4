"""OpenTelemetry spans for enqueues and attempts, if the application has set up a tracer provider."""

import contextlib
import functools
import sys
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from .._leases.overload import Signal
from .._workers.outcomes import Release, Snooze
from ..errors import RefusedError
from ._job import Decline, Job

if TYPE_CHECKING:
    from opentelemetry.trace import Span, Tracer


def is_enabled() -> bool:
    trace = sys.modules.get("opentelemetry.trace")
    return trace is not None and not isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider)


@functools.cache
def tracer() -> "Tracer":
    from opentelemetry import trace

    return trace.get_tracer("willow_client.tasks")


def attributes(operation: str, queue: str, task: str) -> dict[str, str | int]:
    """Follows OpenTelemetry's semantic conventions for messaging."""
    return {
        "messaging.system": "willow",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": queue,
        "willow.task": task,
    }


@contextlib.contextmanager
def sending(queue: str, task: str) -> Iterator[str | None]:
    """Yields the `traceparent` for the items."""
    if not is_enabled():
        yield None
        return
    from opentelemetry.trace import SpanKind
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    known = attributes("send", queue, task)
    with tracer().start_as_current_span(f"send {task}", None, SpanKind.PRODUCER, known) as span:
        carrier: dict[str, str] = {}
        TraceContextTextMapPropagator().inject(carrier)
        try:
            yield carrier.get("traceparent")
        except BaseException as error:
            span.set_attribute("error.type", error_type(error))
            raise


@contextlib.contextmanager
def processing(jobs: Sequence[Job]) -> Iterator[None]:
    """The span of a batch is a child of the first enqueue, and links to the others."""
    if not is_enabled():
        yield
        return
    from opentelemetry.trace import Link, SpanKind, get_current_span
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    extract, job = TraceContextTextMapPropagator().extract, jobs[0]
    parent, *others = [extract({"traceparent": each._attempt.traceparent or ""}) for each in jobs]
    links = [Link(context) for other in others if (context := get_current_span(other).get_span_context()).is_valid]
    known = attributes("process", job.queue, job.task)
    if others:
        known["messaging.batch.message_count"] = len(jobs)
    else:
        known.update({"messaging.message.id": job.id, "willow.attempt": job.attempt})
    name = f"process {job.task}"
    with tracer().start_as_current_span(
        name, parent, SpanKind.CONSUMER, known, links, record_exception=False, set_status_on_exception=False
    ) as span:
        try:
            yield
        except BaseException as error:
            note_end(span, error)
            raise


def note_end(span: "Span", error: BaseException) -> None:
    from opentelemetry.trace import StatusCode

    if isinstance(error, Signal | Snooze | Release) or (isinstance(error, Decline) and error.schema is None):
        span.add_event(type(error).__name__.lower())
        return
    error = error.__cause__ if isinstance(error, Decline) and error.__cause__ else error
    span.record_exception(error)
    span.set_status(StatusCode.ERROR, type(error).__name__)
    span.set_attribute("error.type", error_type(error))


def error_type(error: BaseException) -> str:
    return error.code if isinstance(error, RefusedError) else type(error).__qualname__
