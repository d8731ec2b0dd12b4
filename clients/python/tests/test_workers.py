"""Workers that end when there is nothing left, and workers that run together."""

import asyncio
import os
import re
import signal
import threading
from collections import Counter
from collections.abc import Iterator

import httpx
import pytest
from fakes import Fake, fails

from willow_client import AsyncClient, AsyncItem, Client, Item, RefusedError, RetryPolicy, ServerError, testing
from willow_client._workers.signals import WORKERS
from willow_client.types import EnqueueRequest


@pytest.fixture
def client(server: testing.Server, request: pytest.FixtureRequest) -> Iterator[Client]:
    """A client of a space with two queues."""
    with Client(server.url) as client:
        space = re.sub(r"\W", "-", request.node.name)
        client.spaces.create(name=space)
        for queue in ("pages", "images"):
            client.space(space).queues.create(name=queue)
        yield client.space(space)


def fill(client: Client, queue: str, count: int) -> None:
    client.queue(queue).enqueue_batch(items=[{"key_values": {"site": "a"}, "data": n} for n in range(count)])


def test_a_worker_ends_when_its_queue_is_empty(client: Client) -> None:
    done: Counter[int] = Counter()

    @client.worker("pages", concurrency=4)
    def work(item: Item) -> None:
        done[item.data] += 1
        if item.data > 0:
            client.queue("pages").enqueue(key_values={"site": "a"}, data=item.data - 1)

    work.run(until_empty=True)
    assert not done
    for _ in range(2):
        fill(client, "pages", 10)
        work.run(until_empty=True)
    assert done == {n: 2 * (10 - n) for n in range(10)}


def test_others_help_with_what_the_work_adds(client: Client) -> None:
    together = threading.Barrier(3, timeout=60)

    @client.worker("pages", concurrency=3)
    def work(item: Item) -> None:
        if item.data == "first":
            fill(client, "pages", 2)
        together.wait()

    client.queue("pages").enqueue(key_values={"site": "a"}, data="first")
    work.run(until_empty=True)
    assert client.queue("pages").find().page()["items"] == [] and not together.broken


def test_the_log_says_once_why_a_query_finds_nothing(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    client.queue("pages").enqueue(key_values={"pr": "123", "run": 7, "site": "a"})
    for query in ("pr = 123", 'run = "7"', 'rebo = "a"') * 2:
        client.worker("pages", query=query)(lambda _: None).run(until_empty=True)
        assert list(client.queue("pages").find(query)) == []
    query_warnings = [
        'something has pr="123", which is not the same value as pr=123',
        'something has run=7, which is not the same value as run="7"',
        'nothing has the key "rebo"',
    ]
    starts = ("the worker for the queue pages gets no items", "a query finds nothing")
    assert caplog.messages == [f"{start}: {warning}" for warning in query_warnings for start in starts]
    assert client.queue("pages").find("pr = 123").page()["other_values"] == {"pr": "123"}


def test_delayed_items_stay(client: Client) -> None:
    client.queue("pages").enqueue(key_values={"site": "a"}, delay_ms=3_600_000)

    @client.worker("pages")
    def work(item: Item) -> None:
        raise AssertionError("it is not due")

    work.run(until_empty=True)
    assert client.queue("pages").get()["counts"]["delayed"] == 1


def test_a_job_without_a_server_fails() -> None:
    fake = Fake(fails(httpx.ConnectError))
    with fake.client(retry=RetryPolicy(attempts=1)) as client, pytest.raises(ServerError):
        client.worker("pages")(lambda _: None).run(until_empty=True)


def test_workers_that_give_work_to_each_other_end_together(client: Client) -> None:
    seen: list[str] = []

    @client.worker("pages")
    def read(item: Item) -> None:
        seen.append(f"page {item.data}")
        client.queue("images").enqueue(key_values={"site": "a"}, data=item.data)

    @client.worker("images", concurrency=2)
    def shrink(item: Item) -> None:
        seen.append(f"image {item.data}")
        if item.data > 0:
            client.queue("pages").enqueue(key_values={"site": "a"}, data=item.data - 1)

    client.queue("pages").enqueue(key_values={"site": "a"}, data=3)
    client.workers(shrink, read).run(until_empty=True)
    assert seen == [f"{kind} {n}" for n in (3, 2, 1, 0) for kind in ("page", "image")]


def test_one_that_stops_does_not_keep_the_others(client: Client) -> None:
    @client.worker("pages", concurrency=2)
    def read(item: Item) -> None:
        read.stop()

    shrink = client.worker("images", concurrency=2)(lambda _: None)
    fill(client, "pages", 5)
    client.workers(read, shrink).run(until_empty=True)
    assert client.queue("pages").get()["counts"]["waiting"] > 0


@pytest.mark.parametrize("ends_by", ["signal", "stop"])
def test_one_signal_or_stop_ends_all(client: Client, ends_by: str) -> None:
    together = threading.Barrier(2, timeout=60)

    def work(item: Item) -> None:
        together.wait()
        if item.data == 0 and item.key_values == {"site": "b"}:
            if ends_by == "stop":
                workers.stop()
            else:
                os.kill(os.getpid(), signal.SIGTERM)

    fill(client, "pages", 1)
    client.queue("images").enqueue(key_values={"site": "b"}, data=0)
    workers = client.workers(client.worker("pages")(work), client.worker("images")(work))
    workers.run()
    assert [client.queue(name).get()["counts"]["waiting"] for name in ("pages", "images")] == [0, 0]


def test_one_that_is_refused_stops_the_others(client: Client) -> None:
    workers = [client.worker(name)(lambda _: None) for name in ("pages", "missing")]
    with pytest.raises(RefusedError, match="there is no queue missing"):
        client.workers(*workers).run()
    with pytest.raises(TypeError, match="at least one worker"):
        client.workers()


def test_a_second_signal_ends_all_at_once(client: Client) -> None:
    end, calls = threading.Event(), []

    def work(item: Item) -> None:
        calls.append(item.id)
        os.kill(os.getpid(), signal.SIGINT)
        testing.wait_until(lambda: WORKERS._are_stopping, "the first signal to be heard")
        os.kill(os.getpid(), signal.SIGINT)
        end.wait(60)

    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        fill(client, "pages", 3)
        with pytest.raises(KeyboardInterrupt):
            client.workers(client.worker("pages")(work), client.worker("images")(work)).run()
    finally:
        signal.signal(signal.SIGINT, before)
        end.set()
    for thread in threading.enumerate():
        if thread.name == "willow worker":
            thread.join(60)
    assert len(calls) == 1, "they take nothing new"


def test_async_workers_end_together(client: Client, server: testing.Server) -> None:
    seen: list[int] = []

    async def main() -> None:
        async with AsyncClient(server.url) as connected:
            other = connected.space(client._core.space)

            @other.worker("pages", concurrency=100)
            async def read(item: AsyncItem) -> None:
                await other.queue("images").enqueue(key_values={"site": "a"}, data=item.data)

            @other.worker("images")
            async def shrink(item: AsyncItem) -> None:
                seen.append(item.data)

            await read.run(until_empty=True)
            assert not seen
            await other.workers(read, shrink).run(until_empty=True)

    fill(client, "pages", 20)
    asyncio.run(main())
    assert sorted(seen) == list(range(20))


def test_data_can_be_bytes(client: Client) -> None:
    seen: list[tuple[object, bytes | None]] = []
    queue, data = client.queue("pages"), bytes(range(256))
    request: EnqueueRequest = {"key_values": {"site": "a"}, "data": data}
    queue.enqueue(**request)
    queue.enqueue_batch(items=[{"key_values": {"site": "a"}, "data": part} for part in (bytearray(data), b"", "text")])
    queue.schedules.set(item={"key_values": {"site": "b"}, "data": data}, cron=["0 0 1 1 *"])
    queue.schedules.run(key_values={"site": "b"})
    client.worker("pages")(lambda item: seen.append((item.data, item.content))).run(until_empty=True)
    assert Counter(seen) == {(None, data): 3, (None, b""): 1, ("text", None): 1}
    assert request["data"] == data, "what the caller has given stays as it is"
    with pytest.raises(TypeError, match="either data=… or data_base64=…"):
        queue.enqueue(key_values={"site": "a"}, data=data, data_base64="")
