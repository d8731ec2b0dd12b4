"""A trace leads from the producer to the item, and the client's own requests start none."""

import asyncio
from collections.abc import Iterator
from typing import Any

import httpx
import pytest
from opentelemetry.instrumentation.httpx import HTTPXClientInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from relay import Relay

from willow_client import AsyncClient, Client, testing


@pytest.fixture
def spans(relay: Relay, direct: Client) -> Iterator[InMemorySpanExporter]:
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    # The relay keeps the method without instrumentation.
    transport: Any = relay.http._transport
    transport.handle_request = transport.handle_request
    instrumentor = HTTPXClientInstrumentor()  # type: ignore[no-untyped-call,unused-ignore]
    instrumentor.instrument(tracer_provider=provider)
    yield exporter
    instrumentor.uninstrument()


@pytest.mark.asyncio
@pytest.mark.parametrize("is_given", [False, True], ids=["own http", "given http"])
@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
async def test_only_calls_of_the_program_have_spans(
    relay: Relay, direct: Client, spans: InMemorySpanExporter, is_async: bool, is_given: bool
) -> None:
    root = (
        AsyncClient(relay.url, http=httpx.AsyncClient() if is_given else None)
        if is_async
        else Client(relay.url, http=httpx.Client() if is_given else None)
    )
    client: Any = root.space(direct._core.space)

    async def finish(result: Any) -> Any:
        return await result if is_async else result

    async def work(item: Any) -> Any:
        item._renew_now()
        await asyncio.to_thread(
            testing.wait_until, lambda: bool(relay.bodies("extend") and relay.bodies("watch")), "heartbeat and watch"
        )
        await finish(item.save_checkpoint(1))
        return item.traceparent

    added = await finish(client.queue("jobs").enqueue(key_values={"a": 1}))
    worker = client.worker("jobs", query="a = 1")(work if is_async else lambda item: work(item))
    await finish(worker.run(until_empty=True))
    parent = await finish(added.result(60))
    await finish(client.aclose() if is_async else client.close())

    enqueue, _checkpoint = spans.get_finished_spans()
    assert f"{enqueue.context.trace_id:032x}-{enqueue.context.span_id:016x}" in parent
    through_httpx = [seen.kind for seen in relay.seen if "httpx" in seen.headers["User-Agent"]]
    assert through_httpx == ([seen.kind for seen in relay.seen] if is_given else ["items", "settle"])


@pytest.mark.asyncio
async def test_each_item_has_its_span_without_instrumentation(relay: Relay, direct: Client) -> None:
    tracer = TracerProvider().get_tracer("test")
    async with AsyncClient(relay.url).space(direct._core.space) as client:
        queue = client.queue("jobs")

        async def add(**fields: Any) -> tuple[str, str]:
            with tracer.start_as_current_span("request") as span:
                added = await queue.enqueue(key_values={"a": 1}, **fields)
            return added["item"], f"{span.get_span_context().span_id:016x}"

        first, plain, last = await asyncio.gather(add(), queue.enqueue(key_values={"a": 1}), add())
        assert [seen.kind for seen in relay.seen] == ["calls"]
        alone, repeated = await add(request_id=plain["item"]), await add(request_id=plain["item"])
        assert repeated[0] == alone[0], "a retry may come from another span"
    stored = {item["id"]: item.get("traceparent", "")[36:52] for item in direct.queue("jobs").find()}
    assert stored == dict([first, last, alone, (plain["item"], "")])
