"""Workers share their calls, prefetch items, and hear at once of items that are cancelled."""

import asyncio
import contextlib
import functools
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import httpx
import pytest
from fakes import QUICK, Clock
from relay import Forward, Relay, Seen, unknown_route

from willow_client import ANY, AsyncClient, AsyncItem, Client, Item, LeaseLostError, OutputError, RefusedError, testing
from willow_client._calls.batcher import Batcher
from willow_client._leases.heartbeats import Heartbeats
from willow_client._workers import prefetch as _prefetch
from willow_client._workers import watch as _watch


@pytest.fixture
def client(relay: Relay, direct: Client) -> Iterator[Client]:
    with Client(relay.url, retry=QUICK) as client:
        yield client.space(direct._core.space)


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets work count as quick, even on a busy machine."""
    monkeypatch.setattr(_prefetch, "PREFETCH_HOLD", 600)
    monkeypatch.setattr(_prefetch, "PREFETCH_WINDOW", 300)
    monkeypatch.setattr(_watch, "WATCH_DELAY", 600)


def fill(direct: Client, count: int) -> list[str]:
    reply: Any = direct.queue("jobs").enqueue_batch(items=[{"key_values": {"a": 1}, "data": n} for n in range(count)])
    return [result["item"] for result in reply["results"]]


def counts(direct: Client) -> tuple[int, int]:
    """Returns how many items wait, and how many are in flight."""
    found = direct.queue("jobs").get()["counts"]
    return found["waiting"], found["in_flight"]


def work_in_step(relay: Relay, direct: Client, outputs: list[Any]) -> list[int]:
    """Runs a worker whose eight slots end their items at the same moment. Returns the attempts."""
    attempts: list[int] = []

    async def main() -> None:
        together = asyncio.Barrier(8)
        async with AsyncClient(relay.url, retry=QUICK) as client:

            @client.space(direct._core.space).worker("jobs", concurrency=8)
            async def work(item: AsyncItem) -> Any:
                attempts.append(item.attempt)
                await together.wait()
                return outputs[item.data]

            await asyncio.wait_for(work.run(until_empty=True), 60)

    asyncio.run(main())
    return attempts


@pytest.mark.usefixtures("patient")
def test_slots_share_a_settle_and_quick_work_is_not_watched(relay: Relay, direct: Client) -> None:
    ids = fill(direct, 24)
    work_in_step(relay, direct, list(range(24)))
    assert [(len(body["items"]), body["next"]["max_items"]) for body in relay.bodies("settle")] == [(8, 8)] * 3
    assert [direct.queue("jobs").result(id, 0) for id in ids] == list(range(24))
    assert not relay.bodies("watch")


def test_a_refused_result_does_not_fail_the_others(relay: Relay, direct: Client) -> None:
    too_deep: list[Any] = []
    for _ in range(300):
        too_deep = [too_deep]
    ids = fill(direct, 8)
    assert work_in_step(relay, direct, [too_deep, *range(1, 8)]) == [1] * 8
    assert [direct.queue("jobs").result(id, 0) for id in ids[1:]] == [*range(1, 8)]
    with pytest.raises(OutputError, match="nested more than 64 levels"):
        direct.queue("jobs").result(ids[0], 0)


def test_a_lost_answer_to_a_shared_settle_loses_no_item(relay: Relay, direct: Client) -> None:
    def lose(_: Seen, forward: Forward) -> None:
        del relay.rules["settle"]
        forward()

    relay.rules["settle"] = lose
    fill(direct, 16)
    assert work_in_step(relay, direct, [None] * 16) == [1] * 16
    first, again, _ = relay.bodies("settle")
    assert first == again and counts(direct) == (0, 0)


def test_threads_share_a_settle_while_others_are_in_flight(
    client: Client, relay: Relay, direct: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_prefetch, "MAX_DELAY", 60)
    together, joined = threading.Barrier(12, timeout=60), threading.Semaphore(0)
    join, all_have_joined = Batcher._join, threading.Event()

    def count(*arguments: Any) -> Any:
        batch = join(*arguments)
        joined.release()
        return batch

    monkeypatch.setattr(Batcher, "_join", count)
    relay.rules["settle"] = lambda _, forward: forward() if all_have_joined.wait(60) else None
    fill(direct, 12)
    worker = client.worker("jobs", concurrency=12)(lambda _: together.wait())
    with ThreadPoolExecutor() as threads:
        running = threads.submit(worker.run, until_empty=True)
        assert all(joined.acquire(timeout=60) for _ in range(12))
        all_have_joined.set()
        running.result(60)
    assert len(relay.bodies("settle")) <= _prefetch.MAX_IN_FLIGHT + 1 and counts(direct) == (0, 0)


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
@pytest.mark.parametrize("slots, prefetch", [(1, 0), (1, 5), (4, 0), (4, 5)])
def test_a_worker_holds_no_more_than_it_may(
    client: Client, relay: Relay, direct: Client, is_async: bool, slots: int, prefetch: int
) -> None:
    held: list[int] = []
    done: list[int] = []

    def count(_: Seen, forward: Forward) -> httpx.Response:
        response = forward()
        held.append(counts(direct)[1])
        return response

    async def work(item: AsyncItem) -> None:
        done.append(item.data)

    async def main() -> None:
        async with AsyncClient(relay.url) as tasks:
            await tasks.space(direct._core.space).worker("jobs", **options)(work).run(until_empty=True)

    relay.rules["settle"] = count
    options: Any = {"concurrency": slots, "prefetch": prefetch}
    fill(direct, 40)
    if is_async:
        asyncio.run(main())
    else:
        client.worker("jobs", **options)(lambda item: done.append(item.data)).run(until_empty=True)
    assert (done if slots == 1 else sorted(done)) == list(range(40))
    assert prefetch < max(held) <= slots + prefetch and counts(direct) == (0, 0)


@pytest.mark.usefixtures("patient")
def test_a_slot_goes_on_while_it_settles_and_a_stop_gives_back_the_rest(
    client: Client, relay: Relay, direct: Client
) -> None:
    go_on = threading.Event()

    @client.worker("jobs", prefetch=5)
    def work(item: Item) -> None:
        if item.data == 1:
            relay.rules["settle"] = lambda _, forward: forward() if go_on.wait(60) else None
        if item.data == 3:
            assert counts(direct) == (3, 6), "nothing was settled since"
            work.stop()
            go_on.set()

    fill(direct, 10)
    work.run()
    assert counts(direct) == (6, 0)
    assert [delivery["attempt"] for delivery in direct.queue("jobs").dequeue(max_items=10)["items"]] == [1] * 6


def test_another_worker_gets_what_a_slow_one_has_prefetched(
    client: Client, relay: Relay, direct: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    # All work seems to take no time, even on a busy machine.
    monkeypatch.setattr("willow_client._workers.worker.now", lambda: 0.0)
    is_stuck, go_on = threading.Event(), threading.Event()
    attempts: dict[int, int] = {}

    @client.worker("jobs", prefetch=5)
    def slow(item: Item) -> None:
        if item.data == 1:
            is_stuck.set()
            go_on.wait(60)

    @direct.worker("jobs")
    def idle(item: Item) -> None:
        attempts[item.data] = item.attempt
        if len(attempts) == 5:
            idle.stop()
            go_on.set()

    # The returned items must not use up the quota.
    direct.rules.create(name="quota", key_values={"a": 1}, limit=7, per_ms=3_600_000)
    fill(direct, 7)
    with ThreadPoolExecutor() as threads:
        running = threads.submit(slow.run, until_empty=True)
        assert is_stuck.wait(60)
        threads.submit(idle.run)
        running.result(90)
        idle.stop()
    assert attempts == dict.fromkeys(range(2, 7), 1)
    first, *later = relay.bodies("settle")
    assert (first["next"]["max_items"], first["next"]["prefetch"]) == (6, True)
    assert not any("max_items" in body.get("next", {}) for body in later), "it no longer asks ahead"


def test_prefetch_is_a_number_of_items(client: Client) -> None:
    with pytest.raises(ValueError, match="prefetch=-1 is not valid; give a number"):
        client.worker("jobs", prefetch=-1)(lambda _: None)


@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
def test_cancelled_work_stops_long_before_its_heartbeat(
    client: Client, relay: Relay, direct: Client, caplog: pytest.LogCaptureFixture, is_async: bool
) -> None:
    stopped: list[str] = []

    def work(item: Item) -> None:
        if item.wait_until_lost(50):
            stopped.append(item.id)

    async def work_async(item: AsyncItem) -> None:
        try:
            await asyncio.sleep(50)
        except asyncio.CancelledError:
            stopped.append(item.id)
            raise

    def is_watched(id: str) -> bool:
        return any(item["item"] == id for body in relay.bodies("watch") for item in body["items"])

    chosen: Any = AsyncClient(relay.url).space(direct._core.space) if is_async else client
    worker = chosen.worker("jobs", concurrency=3, lease=600, grace=0)(work_async if is_async else work)
    with ThreadPoolExecutor() as threads:
        running = threads.submit(lambda: asyncio.run(worker.run()) if is_async else worker.run())
        try:
            ids: list[str] = []
            for _ in range(3):
                ids += fill(direct, 1)
                testing.wait_until(functools.partial(is_watched, ids[-1]), "the watch")
            for id in reversed(ids):
                direct.queue("jobs").cancel_item(id)
                testing.wait_until(functools.partial(stopped.__contains__, id), "the end of the work")
        finally:
            worker.stop()
        running.result(60)
    assert stopped == ids[::-1] and not relay.bodies("extend")
    assert not caplog.records


@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
@pytest.mark.parametrize("end", ["returns", "fails", "outlasts its delivery"])
def test_cancelled_work_counts_under_limits_until_it_has_ended(
    client: Client, relay: Relay, direct: Client, caplog: pytest.LogCaptureFixture, is_async: bool, end: str
) -> None:
    begun: list[Any] = []
    cleans_up, go_on = threading.Event(), threading.Event()

    def clean_up(item: Any) -> None:
        item.report("this would end the delivery, too")
        cleans_up.set()
        go_on.wait(60)
        if end == "fails":
            raise OSError("could not clean up")

    def work(item: Item) -> None:
        begun.append(item)
        if item.data == 0 and item.wait_until_lost(60):
            clean_up(item)

    async def work_async(item: AsyncItem) -> None:
        begun.append(item)
        try:
            await asyncio.sleep(60 if item.data == 0 else 0)
        except asyncio.CancelledError:
            await asyncio.to_thread(clean_up, item)
            raise

    direct.rules.create(name="one", key_values={"a": ANY}, limit=1)
    queue, (first, _) = direct.queue("jobs"), fill(direct, 2)
    chosen: Any = AsyncClient(relay.url).space(direct._core.space) if is_async else client
    worker = chosen.worker("jobs", concurrency=2, lease=600, grace=0)(work_async if is_async else work)
    with ThreadPoolExecutor() as threads:
        running = threads.submit(lambda: asyncio.run(worker.run()) if is_async else worker.run())
        try:
            testing.wait_until(lambda: bool(begun), "the work")
            queue.cancel_item(first)
            assert cleans_up.wait(60)
            with pytest.raises(LeaseLostError, match="it was cancelled"):
                begun[0].check()
            testing.wait_until(lambda: not begun[0]._stopped._wakers, "the end of its heartbeats")
            assert (queue.get_item(first)["state"], len(begun)) == ("in_flight", 1)
            if end == "outlasts its delivery":
                with contextlib.suppress(RefusedError):
                    queue.release(first, lease_token=begun[0].delivery["lease_token"])
                testing.wait_until(lambda: len(begun) == 2, "the next item")
            go_on.set()
            testing.wait_until(lambda: len(begun) == 2 and counts(direct) == (0, 0), "the next item")
        finally:
            go_on.set()
            worker.stop()
        running.result(60)
    told = [one["action"] for body in relay.bodies("settle") for one in body["items"] if one["item"] == first]
    assert told == ["ack" if end != "fails" and not is_async else "release"]
    assert not caplog.records


def test_a_watch_beyond_the_quota_is_retried(
    client: Client, relay: Relay, direct: Client, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> httpx.Response:
        del relay.rules["watch"]
        return httpx.Response(429, json={"code": "QUOTA_REACHED", "status": 429, "detail": "", "retryable": True})

    @client.worker("jobs", lease=600)
    def work(item: Item) -> None:
        direct.queue("jobs").cancel_item(item.id)
        item.wait_until_lost(50)

    monkeypatch.setattr(_watch, "FAILURE_PAUSE", 0.05)
    relay.rules["watch"] = refuse
    fill(direct, 1)
    work.run(until_empty=True)
    assert len(relay.bodies("watch")) == 2 and not caplog.records


@pytest.mark.parametrize("end", ["cancelled", "cancelled with progress", "done by somebody else"])
def test_a_result_is_late_only_if_its_item_was_not_cancelled(
    client: Client, relay: Relay, direct: Client, clock: Clock, caplog: pytest.LogCaptureFixture, end: str
) -> None:
    """Without a watch, the item hears of its end by a report, or in a round with the heartbeat of another item."""
    relay.rules["watch"] = unknown_route

    @client.worker("jobs", concurrency=2, lease=600)
    def work(item: Item) -> None:
        if item.data == 1:
            testing.wait_until(lambda: bool(reasons), "the end of the other item")
            return
        kept = client._core.runtime.local(Heartbeats).leases
        testing.wait_until(lambda: len(kept) == 2, "both leases")
        if end == "done by somebody else":
            direct.queue("jobs").ack(item.id, lease_token=item.delivery["lease_token"])
        else:
            direct.queue("jobs").cancel_item(item.id)
        if end == "cancelled with progress":
            item.report("40%")
        else:
            clock.slept += 60
        item.wait_until_lost(60)
        try:
            item.check()
        except LeaseLostError as error:
            reasons.append(str(error).split(",")[0])

    reasons: list[str] = []
    id, _ = fill(direct, 2)
    work.run(until_empty=True)
    late = [f"the result of the item {id} came too late"] if end == "done by somebody else" else []
    assert [message.split(" (queue jobs, key values {")[0] for message in caplog.messages] == late
    assert reasons == ["another client may have taken over" if late else "it was cancelled"]


@pytest.mark.parametrize("fault", ["older server", "wrong hint"])
def test_work_does_not_depend_on_the_watch(
    client: Client, relay: Relay, direct: Client, caplog: pytest.LogCaptureFixture, fault: str
) -> None:
    ids = fill(direct, 1)
    relay.rules["watch"] = (
        unknown_route if fault == "older server" else lambda *_: httpx.Response(200, json={"ended": ids})
    )

    @client.worker("jobs", lease=600)
    def work(item: Item) -> bool:
        testing.wait_until(lambda: bool(relay.bodies("watch" if fault == "older server" else "extend")), "the call")
        time.sleep(4 * _watch.PAUSE)
        return item.is_lost

    work.run(until_empty=True)
    assert direct.queue("jobs").result(ids[0], 0) is False
    assert len(relay.bodies("watch")) == 1 and not caplog.records


def test_an_item_is_renewed_while_it_runs(client: Client, relay: Relay, direct: Client, clock: Clock) -> None:
    # Otherwise, the watch could be what makes it send a heartbeat.
    relay.rules["watch"] = unknown_route

    @client.worker("jobs", lease=600)
    def work(item: Item) -> None:
        clock.slept += 60
        testing.wait_until(lambda: bool(relay.bodies("extend")), "a heartbeat")
        work.stop()

    fill(direct, 1)
    work.run()
    assert relay.bodies("settle")[0]["items"][0]["action"] == "ack"
