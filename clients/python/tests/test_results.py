"""Producers wait for the results of their items, and workers return them, give up, and say how far they are."""

import asyncio
import copy
import json
import pickle
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, get_args

import httpx
import pytest
from fakes import Fake, answers, fails, refuses

from willow_client import (
    AsyncClient,
    AsyncItem,
    Client,
    GiveUp,
    Item,
    NotDoneError,
    OutputError,
    RefusedError,
    UnfinishedError,
    WillowError,
    testing,
    types,
)
from willow_client._calls import core as _core

SITE: types.KeyValues = {"site": "a"}
DELIVERY = {"item": "i", "lease_token": "7-0", "key_values": {}, "attempt": 1, "expires_in_ms": 600_000}


@pytest.fixture
def client(server: testing.Server, request: pytest.FixtureRequest) -> Iterator[Client]:
    """A client of a space with a queue `pages`."""
    with Client(server.url) as client:
        space = f"results-{abs(hash(request.node.name))}"
        client.spaces.create(name=space)
        client.space(space).queues.create(name="pages")
        yield client.space(space)


def work(client: Client, function: Callable[[Item], object]) -> None:
    client.worker("pages")(function).run(until_empty=True)


@pytest.mark.parametrize("output", [{"url": "ü", "values": {"n": 2.0}}, [1, None], "", 0, False, "x" * 16_382, 2**70])
def test_the_producer_gets_what_the_function_returns(client: Client, output: object) -> None:
    added = client.queue("pages").enqueue(key_values=SITE)
    work(client, lambda _: output)
    assert added.result() == output
    assert client.queue("pages").result(added["item"], timeout=0) == output


def test_the_producer_waits(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_core, "WAIT_PART", 0.2)
    parts, call = [], _core.Core.call

    async def observed(core: _core.Core, sent: _core.Call) -> Any:
        reply = await call(core, sent)
        if sent.operation.endswith("/result"):
            parts.append(reply)
        return reply

    monkeypatch.setattr(_core.Core, "call", observed)

    @client.worker("pages")
    def add_one(item: Item) -> int:
        testing.wait_until(lambda: len(parts) >= 2, "two parts of the wait")
        return int(item.data) + 1

    with ThreadPoolExecutor() as pool:
        pool.submit(add_one.run, signals=False)
        try:
            assert client.queue("pages").enqueue(key_values=SITE, data=1).result(60) == 2
        finally:
            add_one.stop()


@pytest.mark.parametrize("output", [object(), float("nan"), b"\0", ["x" * 2**20], json.loads("[" * 300 + "]" * 300)])
def test_work_is_done_even_if_its_output_cannot_be_stored(
    client: Client, caplog: pytest.LogCaptureFixture, output: object
) -> None:
    added = [client.queue("pages").enqueue(key_values=SITE) for _ in range(3)]
    work(client, lambda _: output)
    for one in added:
        with pytest.raises(OutputError, match=r"is done, but its result was not stored: \w"):
            one.result(0)
    assert len(caplog.records) == 1 and "cannot store the output of the worker" in caplog.text


def test_giving_up_makes_a_dead_letter_at_once(client: Client) -> None:
    def give_up(item: Item) -> None:
        raise GiveUp("no such image")

    added = client.queue("pages").enqueue(key_values=SITE)
    work(client, give_up)
    with pytest.raises(NotDoneError, match="is a dead letter: no such image") as caught:
        added.result()
    error = pickle.loads(pickle.dumps(caught.value))
    assert (error.item, error.result, error.reason) == (added["item"], "dead", "no such image")
    assert [letter["reason"] for letter in client.queue("pages").dead_letters.find()] == ["no such image"]


def test_items_can_be_cancelled_or_replaced(client: Client) -> None:
    queue = client.queue("pages")
    added = queue.enqueue(key_values=SITE)
    queue.cancel_item(added["item"])
    with pytest.raises(NotDoneError, match="was cancelled") as caught:
        added.result()
    assert caught.value.result == "cancelled"

    def fail_the_first(item: Item) -> object:
        if item.data == 2:
            return "newer"
        newer.append(queue.enqueue(key_values=SITE, data=2, updatable=True))
        raise ValueError("it is old")

    newer: list[types.EnqueueReply] = []
    added = queue.enqueue(key_values=SITE, data=1, updatable=True)
    work(client, fail_the_first)
    with pytest.raises(NotDoneError, match="was replaced by a newer one: ValueError: it is old"):
        added.result()
    assert queue.result(newer[0]["item"]) == "newer"


def test_a_timeout_says_how_far_the_work_is(client: Client) -> None:
    queue = client.queue("pages")
    added = queue.enqueue(key_values=SITE)
    with pytest.raises(TimeoutError, match="no worker has started"):
        added.result(0.1)
    with pytest.raises(RefusedError, match="ITEM_NOT_FOUND"):
        queue.result("0190163d-8694-739b-aea5-966c26f8ad97", 1)

    def build(item: Item) -> None:
        for percent in range(1000):
            item.report(f"{percent / 10}% " + "ü" * 200)
        testing.wait_until(lambda: "99.9%" in queue.get_item(item.id).get("progress", ""), "the newest text")
        with pytest.raises(UnfinishedError, match=r"is not done: 99\.9%") as caught:
            added.result(0)
        assert isinstance(caught.value, WillowError) and caught.value.is_retryable

    work(client, build)
    assert added.result() is None


def test_cancelled_work_hears_of_it_although_it_reports(client: Client) -> None:
    causes: list[str] = []

    def build(item: Item) -> None:
        client.queue("pages").cancel_item(item.id)
        item.report("40%")
        assert item.wait_until_lost(60)
        causes.append(str(item._cause))

    client.queue("pages").enqueue(key_values=SITE)
    work(client, build)
    assert "cancelled" in causes[0]


def wait_for_failed_wait(caplog: pytest.LogCaptureFixture) -> None:
    """Returns when a request for a result has used up its retries."""
    testing.wait_until(lambda: "keeps failing" in caplog.text, "the warning")


def test_a_wait_survives_a_restart(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr(_core, "WAIT_PART", 0.5)
    with testing.server() as server, Client(server.url) as client:
        client.queues.create(name="pages")
        added = client.queue("pages").enqueue(key_values=SITE)
        answered, call = threading.Event(), _core.Core.call

        async def observed(core: _core.Core, sent: _core.Call) -> Any:
            reply = await call(core, sent)
            answered.set()
            return reply

        monkeypatch.setattr(_core.Core, "call", observed)
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(added.result, 60)
            assert answered.wait(60)
            server.kill()
            wait_for_failed_wait(caplog)
            server.restart()
            work(client, lambda _: "back")
            assert waiting.result() == "back"


def test_a_wait_can_begin_while_the_server_is_away(caplog: pytest.LogCaptureFixture) -> None:
    with testing.server() as server, Client(server.url) as client:
        client.queues.create(name="pages")
        added = client.queue("pages").enqueue(key_values=SITE)
        server.kill()
        with pytest.raises(TimeoutError, match="no server reported"):
            added.result(1.5)
        caplog.clear()
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(added.result, 60)
            wait_for_failed_wait(caplog)
            server.restart()
            work(client, lambda _: "back")
            assert waiting.result() == "back"


def test_an_async_wait_can_be_cancelled(client: Client, server: testing.Server) -> None:
    async def main() -> None:
        async with AsyncClient(server.url) as connected:
            here = connected.space(client._core.space)
            added = await here.queue("pages").enqueue(key_values=SITE)
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.2):
                    await added.result()

            @here.worker("pages")
            async def build(item: AsyncItem) -> list[str]:
                await asyncio.to_thread(item.report, "40%")
                return [item.id]

            await build.run(until_empty=True)
            assert await added.result(60) == await here.queue("pages").result(added["item"]) == [added["item"]]

    asyncio.run(main())


def test_many_waits_leave_few_connections(server: testing.Server) -> None:
    """With hundreds of idle connections, each later call would take many milliseconds."""

    async def main() -> None:
        async with AsyncClient(server.url) as client:
            await client.queues.ensure(name="many")
            queue = client.queue("many")
            added = [await queue.enqueue(key_values={"n": n}) for n in range(200)]
            waits = asyncio.gather(*(one.result(60) for one in added))

            @client.worker("many", concurrency=10)
            async def work(item: AsyncItem) -> str:
                return item.id

            await work.run(until_empty=True)
            assert await waits == [one["item"] for one in added]
            runtime: Any = client._core.runtime
            pool = runtime._here().router.pool
            assert 0 < len(pool.connections) <= 64

    asyncio.run(main())


def test_the_reply_is_still_a_dictionary(client: Client) -> None:
    client.queue("pages").schedules.set(item={"key_values": SITE}, cron=["0 0 1 1 *"])
    for added in (client.queue("pages").enqueue(key_values=SITE), client.queue("pages").schedules.run(key_values=SITE)):
        plain: dict[str, Any] = dict(added)
        # `Reply` in `_calls/enqueued.py` names the type of each field.
        assert plain.keys() == {"channel", "item", "revision", "status"}
        optional = {"cost_exceeds_limit", "max_weight", "unknown_after", "waits_for"}
        assert types.EnqueueReply.__annotations__.keys() == plain.keys() | optional
        assert added == plain and repr(added) == repr(plain) and json.loads(json.dumps(added)) == plain
        for made in (pickle.loads(pickle.dumps(added)), copy.copy(added), copy.deepcopy(added), added | {}):
            assert made == plain and type(made) is dict
        reply: types.EnqueueReply = added
        status: types.EnqueueStatus = added["status"]
        assert status in get_args(types.EnqueueStatus) and isinstance(reply["revision"], int)


def test_a_wait_has_parts_and_goes_on_only_if_a_server_has_answered(caplog: pytest.LogCaptureFixture) -> None:
    unfinished = answers({"ended": False, "state": "in_flight"})
    fake = Fake(unfinished, fails(httpx.ReadError), refuses("NO_LEADER", 503), answers({"ended": True, "output": 1}))
    assert fake.client().queue("a").result("i", 100) == 1
    assert [call.url.params["wait_ms"] for call in fake.seen] == ["25000"] * 4
    with pytest.raises(WillowError, match="it failed"):
        Fake(fails(httpx.ConnectError)).client().queue("a").result("i", 100)


@pytest.mark.parametrize("ends", ["returns", "gives up"])
def test_older_servers_settle_the_item_without_the_rest(caplog: pytest.LogCaptureFixture, ends: str) -> None:
    settled: list[dict[str, Any]] = []

    def answer(request: httpx.Request) -> httpx.Response:
        body = json.loads(request.content)
        if not request.url.path.endswith("/settle"):
            return httpx.Response(200, json={"items": [] if settled else [DELIVERY]})
        settled.append(body["items"][0] | {"id": body["request_id"]})
        if {"output", "give_up"} & body["items"][0].keys():
            return refuses("INVALID_FIELD", 400, retryable=False)(request)
        return httpx.Response(200, json={"results": [{"item": "i", "status": "done"}], "next": []})

    def function(item: Item) -> object:
        if ends == "returns":
            return 7
        raise GiveUp

    with Fake(answer).client() as client:
        client.worker("pages")(function).run(until_empty=True)
    first, *errors, second = settled
    assert [list(one["output"]) for one in errors] == [["_willow_result_error"]] * (ends == "returns")
    assert first.pop("id") != second.pop("id")
    new = {"output": 7} if ends == "returns" else {"give_up": True}
    assert first == second | new and len(caplog.records) == (ends == "returns")


def test_an_older_server_that_knows_no_progress_still_renews_the_lease() -> None:
    fake = Fake(refuses("INVALID_FIELD", 400, retryable=False), answers({"expires_in_ms": 5000}))
    item: Item = Item(fake.client()._core, "pages", DELIVERY)  # type: ignore[arg-type]
    item.report("40%")
    assert asyncio.run(item._renew(item._core)) == 5
    assert [call.url.path.rsplit("/", 1)[1] for call in fake.seen] == ["settle", "extend"]
    asyncio.run(item._renew(item._core))
    assert len(fake.seen) == 3, "it is not tried again"
