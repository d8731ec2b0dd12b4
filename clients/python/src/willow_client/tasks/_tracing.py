"""OpenTelemetry spans for enqueues and attempts, if the application has set up a tracer provider."""

import contextlib
import functools
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING

from .._workers.outcomes import Release, Snooze
from ._job import Job

if TYPE_CHECKING:
    from opentelemetry.trace import Tracer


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

    with tracer().start_as_current_span(f"send {task}", None, SpanKind.PRODUCER, attributes("send", queue, task)):
        carrier: dict[str, str] = {}
        TraceContextTextMapPropagator().inject(carrier)
        yield carrier.get("traceparent")


@contextlib.contextmanager
def processing(job: Job) -> Iterator[None]:
    if not is_enabled():
        yield
        return
    from opentelemetry.trace import SpanKind, StatusCode
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    parent = TraceContextTextMapPropagator().extract({"traceparent": job._attempt.traceparent or ""})
    known = attributes("process", job.queue, job.task)
    known.update({"messaging.message.id": job.id, "willow.attempt": job.attempt})
    with tracer().start_as_current_span(
        f"process {job.task}", parent, SpanKind.CONSUMER, known, record_exception=False, set_status_on_exception=False
    ) as span:
        try:
            yield
        except (Snooze, Release) as outcome:
            span.add_event(type(outcome).__name__.lower())
            raise
        except BaseException as error:
            span.record_exception(error)
            span.set_status(StatusCode.ERROR, type(error).__name__)
            raise
