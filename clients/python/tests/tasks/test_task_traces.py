"""One trace leads from a request to its jobs, and polling makes none."""

from collections.abc import Iterator

import pytest
from opentelemetry import trace
from opentelemetry.instrumentation.httpx import HTTPXClientInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from willow_client import Client
from willow_client.tasks import App, Concurrency, Job, _tracing


@pytest.fixture
def exporter(willow: Client, monkeypatch: pytest.MonkeyPatch) -> Iterator[InMemorySpanExporter]:
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    # The public function works only once in a process.
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", provider)
    _tracing.tracer.cache_clear()
    instrumentor = HTTPXClientInstrumentor()  # type: ignore[no-untyped-call, unused-ignore]
    instrumentor.instrument()
    yield exporter
    instrumentor.uninstrument()


def test_one_trace_from_the_request_to_the_merge(exporter: InMemorySpanExporter) -> None:
    app = App()

    @app.task(backoff="0s", limits=[Concurrency(1)])
    async def part(job: Job, number: int) -> int:
        return number // (job.attempt - 1)

    @app.task
    def merge(parts: list[int]) -> None:
        notify.enqueue()

    @app.task
    def notify() -> None:
        app.stop()

    with trace.get_tracer("web").start_as_current_span("request") as request:
        handle = part.map([1]).then(merge).enqueue()
    app.run()
    handle.result()

    spans = exporter.get_finished_spans()
    assert [span.attributes for span in spans if span.context.trace_id != request.get_span_context().trace_id] == []
    names = {span.context.span_id: span.name for span in spans}
    ours = [span for span in spans if span.kind != trace.SpanKind.CLIENT]
    assert sorted((names[span.parent.span_id], span.name, span.status.is_ok) for span in ours if span.parent) == [
        ("process merge", "send notify", True),
        ("request", "send part", True),
        ("send notify", "process notify", True),
        ("send part", "process merge", True),
        ("send part", "process part", False),
        ("send part", "process part", True),
    ]
    errors = [(span.attributes or {}).get("error.type") for span in ours]
    assert list(filter(None, errors)) == ["ZeroDivisionError"]
