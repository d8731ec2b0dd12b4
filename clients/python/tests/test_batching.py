"""Calls that are ready at the same moment share a request, and so do heartbeats."""

import asyncio
import functools
import threading
import time
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import httpx
import pytest
import pytest_asyncio
from fakes import QUICK, Clock
from relay import Forward, Relay, Seen, unknown_route

from willow_client import AsyncClient, Client, LockHeldError, NoAnswerError, RefusedError, ReplyError, testing
from willow_client._calls import batching as _batching
from willow_client._leases.heartbeats import Heartbeats
from willow_client._transport.clock import now
from willow_client._workers.item import Item


@pytest_asyncio.fixture
async def client(relay: Relay, direct: Client) -> AsyncIterator[AsyncClient]:
    async with AsyncClient(relay.url, retry=QUICK) as client:
        yield client.space(direct._core.space)


async def add(client: AsyncClient, count: int) -> list[Any]:
    calls = [client.queue("jobs").enqueue(key_values={"n": n}, data=n) for n in range(count)]
    return list(await asyncio.gather(*calls, return_exceptions=True))


def stored(direct: Client) -> dict[str, Any]:
    return {item["id"]: item["key_values"]["n"] for item in direct.queue("jobs").find()}


def kinds(relay: Relay) -> list[str]:
    return [seen.kind for seen in relay.seen]


async def until(event: threading.Event) -> None:
    assert await asyncio.to_thread(event.wait, 60)


@pytest.mark.asyncio
async def test_calls_of_one_turn_share_a_request(client: AsyncClient, relay: Relay, direct: Client) -> None:
    added = await add(client, 1200)
    assert [len(body["calls"]) for body in relay.bodies("calls")] in ([1000, 200], [200, 1000])
    assert stored(direct) == {one["item"]: n for n, one in enumerate(added)}
    await add(client, 1)
    assert kinds(relay) == ["calls", "calls", "items"], "a call that is alone goes as it is"


@pytest.mark.asyncio
async def test_each_call_has_its_own_error(client: AsyncClient, relay: Relay, direct: Client) -> None:
    with direct.lock({"n": 0}, owner="ann"):
        calls: list[Any] = [
            client.lock({"n": 0}),
            client.lock({"n": 1}),
            client.queue("no/ne").enqueue(key_values={"n": 1}),
            client.queue("no/ne").enqueue(key_values={"n": 2}),
        ]
        held, lock, missing, _ = await asyncio.gather(*calls, return_exceptions=True)
    assert kinds(relay) == ["calls", "calls"]
    assert isinstance(held, LockHeldError) and "n=0 is held by ann" in str(held)
    assert not isinstance(lock, BaseException) and lock.token > 0
    with pytest.raises(RefusedError) as alone:
        direct.queue("no/ne").enqueue(key_values={"n": 1})
    assert str(missing) == str(alone.value)


@pytest.mark.asyncio
async def test_what_does_not_fit_goes_alone(client: AsyncClient, relay: Relay) -> None:
    await asyncio.gather(
        add(client, 2),
        client.lock({"n": 1}, wait=1),
        client.queue("jobs").enqueue(key_values={"n": 1}, data="x" * 5000),
        client.queue("jobs").enqueue(key_values={"n": 1}, request_id="has another Willow-Client"),
        client.space("default").lock({"batches": "another space"}),
    )
    assert sorted(kinds(relay)) == ["calls", "items", "items", "locks", "locks"]


@pytest.mark.asyncio
async def test_nothing_is_done_twice_after_a_lost_answer(client: AsyncClient, relay: Relay, direct: Client) -> None:
    def lose(_: Seen, forward: Forward) -> None:
        del relay.rules["calls"]
        forward()

    relay.rules["calls"] = lose
    added = await add(client, 10)
    assert len(relay.seen) > 1 and stored(direct) == {one["item"]: n for n, one in enumerate(added)}


@pytest.mark.asyncio
@pytest.mark.parametrize("status", [400, 403, 404, 405, 413])
async def test_calls_go_alone_if_batches_are_refused(
    client: AsyncClient, relay: Relay, direct: Client, clock: Clock, status: int
) -> None:
    relay.rules["calls"] = unknown_route if status == 404 else lambda *_: httpx.Response(status, text="a proxy")
    await add(client, 3)
    await add(client, 3)
    assert kinds(relay) == ["calls"] + ["items"] * 6 and len(stored(direct)) == 6
    clock.slept += 61
    await add(client, 3)
    assert kinds(relay).count("calls") == 2


@pytest.mark.asyncio
async def test_batches_shrink_after_413(client: AsyncClient, relay: Relay, direct: Client) -> None:
    relay.rules["calls"] = lambda *_: httpx.Response(413, text="a proxy")
    await add(client, 100)
    del relay.rules["calls"]
    relay.seen.clear()
    await add(client, 90)
    assert kinds(relay) == ["calls"] * 2 and len(stored(direct)) == 190


@pytest.mark.asyncio
async def test_batching_stays_on_after_a_403_of_willow(client: AsyncClient, relay: Relay) -> None:
    relay.rules["calls"] = lambda *_: httpx.Response(403, json={"status": 403, "code": "FORBIDDEN"})
    await add(client, 2)
    await add(client, 2)
    assert kinds(relay) == ["calls", "items", "items"] * 2


@pytest.mark.asyncio
async def test_an_answer_that_does_not_fit_fails_each_call(client: AsyncClient, relay: Relay) -> None:
    relay.rules["calls"] = lambda *_: httpx.Response(200, json={"answers": [{"status": 200, "body": {}}]})
    assert [type(error) for error in await add(client, 2)] == [ReplyError] * 2


@pytest.mark.asyncio
async def test_each_caller_can_give_up(
    client: AsyncClient, relay: Relay, direct: Client, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    granted, go_on = threading.Event(), threading.Event()

    def delay(_: Seen, forward: Forward) -> httpx.Response:
        response = forward()
        granted.set()
        go_on.wait(60)
        return response

    relay.rules["calls"] = delay
    loop = asyncio.get_running_loop()
    monkeypatch.setattr(loop, "time", lambda: time.monotonic() + clock.slept)
    hasty, client = client._with(timeout=60), client._with(timeout=600)
    early, first, late, kept = (
        asyncio.ensure_future((hasty if n == 2 else client).lock({"n": n}, lease=600)) for n in range(4)
    )
    await asyncio.sleep(0)
    early.cancel()
    await until(granted)
    first.cancel()
    clock.slept += 60
    with pytest.raises(NoAnswerError):
        await late
    go_on.set()
    assert not (await kept).is_lost
    assert len(relay.bodies("calls")[0]["calls"]) == 3, "what is cancelled in time is not sent"

    def held() -> list[Any]:
        return [lock["key_values"] for lock in direct.locks.find() if lock["holders"]]

    await asyncio.to_thread(testing.wait_until, lambda: held() == [{"n": 3}], "the others to be given back")


@pytest.mark.asyncio
async def test_an_observer_of_requests_sees_each_call(
    client: AsyncClient, relay: Relay, direct: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with AsyncClient(relay.url, http=httpx.AsyncClient()) as given:
        await add(given.space(direct._core.space), 3)
    send = httpx.AsyncHTTPTransport.handle_async_request

    @functools.wraps(send)
    async def traced(transport: httpx.AsyncHTTPTransport, request: httpx.Request) -> httpx.Response:
        return await send(transport, request)

    monkeypatch.setattr(httpx.AsyncHTTPTransport, "handle_async_request", traced)
    await add(client, 3)
    assert kinds(relay) == ["items"] * 6


@pytest.mark.parametrize("is_patient", [True, False])
def test_threads_share_a_request_while_others_are_in_flight(
    relay: Relay, direct: Client, monkeypatch: pytest.MonkeyPatch, is_patient: bool
) -> None:
    go_on = threading.Event()
    relay.rules["items"] = lambda seen, forward: forward() if "data" not in seen.body or go_on.wait(60) else None
    if is_patient:
        monkeypatch.setattr(_batching, "MAX_DELAY", 60)
    with Client(relay.url) as connected, ThreadPoolExecutor(20) as threads:
        client = connected.space(direct._core.space)
        slow = []
        for n in range(_batching.MAX_IN_FLIGHT):
            slow.append(threads.submit(client.queue("jobs").enqueue, key_values={"n": "slow"}, data="slow"))
            testing.wait_until(lambda n=n: len(relay.seen) > n, "a slow call")  # type: ignore[misc]
        added = [threads.submit(client.queue("jobs").enqueue, key_values={"n": n}) for n in range(10)]
        if is_patient:
            waiting = client._core.runtime.local(_batching.CallBatcher)._batcher._open
            testing.wait_until(lambda: [len(batch.members) for batch in list(waiting.values())] == [10], "all calls")
            go_on.set()
        # Otherwise, they do not wait until the slow calls have ended.
        expected: dict[str, Any] = {one.result(30)["item"]: n for n, one in enumerate(added)}
        go_on.set()
        assert expected | {one.result(30)["item"]: "slow" for one in slow} == stored(direct)
        assert not is_patient or kinds(relay)[_batching.MAX_IN_FLIGHT :] == ["calls"]


@pytest.mark.asyncio
@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
async def test_heartbeats_fall_into_step(
    client: AsyncClient, relay: Relay, direct: Client, clock: Clock, monkeypatch: pytest.MonkeyPatch, is_async: bool
) -> None:
    monkeypatch.setattr("willow_client._leases.lease.POLL_PAUSE", 600)
    with Client(relay.url) as blocking:
        chosen: Any = client if is_async else blocking.space(direct._core.space)
        leases: list[Any] = []
        # They begin at different times, and each is due after a minute.
        for n in range(200):
            taken = chosen.hold({"n": n}, lease=600) if n % 2 else chosen.lock({"n": n}, {"m": n}, lease=600)
            leases.append(await taken if is_async else taken)
            clock.slept += 0.05
        kept = chosen._core.runtime.local(Heartbeats).leases
        await asyncio.to_thread(testing.wait_until, lambda: len(kept) == 200, "all leases")
        for is_taken_away in (False, True):
            if is_taken_away:
                direct.locks.force_release(leases[2].grants[0]["lock"], by="test")
            relay.seen.clear()
            before = {lease: lease._until for lease in leases}
            clock.slept += 60
            for lease in leases:
                lease._wake()
            await asyncio.to_thread(testing.wait_until, functools.partial(are_decided, before), "the heartbeats")
            assert kinds(relay) == ["calls"] + ["heartbeat"] * is_taken_away
            assert len(relay.seen[0].body["calls"]) == 300
            assert [lease for lease in leases if lease.is_lost] == [leases[2]] * is_taken_away


def are_decided(before: dict[Any, float]) -> bool:
    return all(lease._until > until or lease.is_lost for lease, until in before.items())


@pytest.mark.parametrize("fault", ["older server", "broken connection"])
def test_leases_outlive_a_round_that_fails(relay: Relay, direct: Client, clock: Clock, fault: str) -> None:
    relay.rules["calls"] = unknown_route if fault == "older server" else lambda *_: None
    with Client(relay.url, retry=QUICK) as client:
        locks = [client.space(direct._core.space).lock({"n": n}, lease=600) for n in range(3)]
        kept = client._core.runtime.local(Heartbeats).leases
        testing.wait_until(lambda: len(kept) == 3, "all leases")
        before: dict[Any, float] = {lock: lock._until for lock in locks}
        clock.slept += 60
        if fault == "broken connection":
            testing.wait_until(lambda: all(relay.url in lock._loss_reason for lock in locks), "the failure")
            relay.rules.clear()
            clock.slept += 20
        testing.wait_until(lambda: are_decided(before), "the heartbeats")
        assert "calls" in kinds(relay) and not any(lock.is_lost for lock in locks)


@pytest.mark.asyncio
@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
async def test_a_queue_that_never_answers_holds_up_nothing_else(
    relay: Relay, direct: Client, clock: Clock, monkeypatch: pytest.MonkeyPatch, is_async: bool
) -> None:
    hung: list[str] = []
    is_over = threading.Event()

    def hang(seen: Seen, forward: Forward) -> httpx.Response:
        paths = [call["path"] for call in seen.body.get("calls", [{"path": seen.path}])]
        if any("/queues/down/" in path for path in paths):
            hung.extend(paths)
            is_over.wait(120)
        return forward()

    def begin(call: Any, *arguments: Any, **options: Any) -> asyncio.Future[Any]:
        if is_async:
            return asyncio.create_task(call(*arguments, **options))
        return asyncio.wrap_future(threads.submit(call, *arguments, **options))

    async def until_true(condition: Any, what: str) -> None:
        await asyncio.to_thread(testing.wait_until, condition, what)

    # So a call that waits for those of the queue does not get away with a delay.
    monkeypatch.setattr(_batching, "MAX_DELAY", 600)
    monkeypatch.setattr("willow_client._leases.lease.POLL_PAUSE", 600)
    direct.queues.create(name="down")
    relay.rules = dict.fromkeys(["calls", "items", "extend"], hang)
    options: Any = {"timeout": 600, "attempt_timeout": 600}
    async with AsyncClient(relay.url, **options) as tasks:
        with Client(relay.url, **options) as blocking, ThreadPoolExecutor(12) as threads:
            client: Any = (tasks if is_async else blocking).space(direct._core.space)
            try:
                stuck = [begin(client.queue("down").enqueue, key_values={"n": 0})]
                await until_true(lambda: len(hung) == 1, "the first call")
                stuck.append(begin(client.queue("down").enqueue, key_values={"n": 1}))
                others = [begin(client.lock, {"n": n}, lease=600) for n in range(2)]
                added = begin(client.queue("jobs").enqueue, key_values={"n": 1})
                await until_true(lambda: len(hung) == 2, "the second call")
                others.append(begin(client.lock, {"n": 2}, lease=600))
                _, *healthy = await asyncio.wait_for(asyncio.gather(added, *others), 60)
                healthy += kept_items(client, direct, "jobs")
                leases = [*kept_items(client, direct, "down"), *healthy]
                kept = client._core.runtime.local(Heartbeats).leases
                await until_true(lambda: len(kept) == len(leases), "all leases")
                for _ in range(2):
                    before = {lease: lease._until for lease in healthy}
                    clock.slept += 60
                    for lease in leases:
                        lease._wake()
                    await until_true(functools.partial(are_decided, before), "the heartbeats")
                    await until_true(lambda: len(hung) >= 4, "the heartbeats of the queue")
                assert not any(lease.is_lost for lease in healthy)
                assert all("/queues/down/" in path for path in hung)
            finally:
                is_over.set()
            await asyncio.gather(*stuck)


def kept_items(client: Any, direct: Client, queue: str) -> list[Item[Any]]:
    """Returns two items that a client renews."""
    direct.queue(queue).enqueue_batch(items=[{"key_values": {"kept": n}} for n in range(2)])
    deliveries = direct.queue(queue).dequeue(max_items=2, lease_ms=600_000)["items"]
    items: list[Item[Any]] = [Item(client._core, queue, delivery) for delivery in deliveries]
    for item in items:
        item._note_lease(now(), 600)
        item._renew_in_background()
    return items
