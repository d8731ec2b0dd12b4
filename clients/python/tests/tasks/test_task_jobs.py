"""Jobs on a real server, with the worker in the process of the test."""

import asyncio
import contextlib
import threading
import time
from collections.abc import AsyncIterator, Iterator
from decimal import Decimal
from typing import Any
from unittest.mock import Mock

import pytest

from willow_client import Client, NotDoneError, RefusedError, WillowError
from willow_client._calls import item_group
from willow_client.tasks import (
    App,
    Concurrency,
    GiveUp,
    InvalidInputError,
    Job,
    Progress,
    Rate,
    _map,
    current_job,
    testing,
)
from willow_client.testing import wait_until

pytestmark = pytest.mark.usefixtures("willow")


@pytest.mark.parametrize("has_event_loop", [False, True])
def test_drain_skips_delays_backoffs_and_snoozes(has_event_loop: bool) -> None:
    app = App()

    @app.task(keys="tenant", retries=2, backoff="61s")
    def flaky(job: Job, tenant: str) -> tuple[int, bytes]:
        assert current_job() is job
        job.save_checkpoint((job.checkpoint or 0) + 1)
        if job.checkpoint == 1:
            job.snooze("1h", pause="tenant")
        if job.checkpoint == 2:
            job.retry("1h")
        if job.checkpoint == 3:
            raise OSError
        return job.attempt, b"\xff"

    handle = flaky.options(delay="1h").enqueue("a")
    assert handle.status().state == "delayed"
    assert (asyncio.run(testing.adrain(app)) if has_event_loop else testing.drain(app)) == []
    assert (flaky.handle(handle.id).result(), handle.status().state) == ((3, b"\xff"), "done")


def test_invalid_input_and_results_are_dead_letters_at_once(willow: Client) -> None:
    app = App()

    @app.task
    def wrong(number: int) -> int:
        return "seven"  # type: ignore[return-value]

    handle, queue = wrong.enqueue(1), willow.queue("tasks")
    for data in ({"number": "x"}, {"number": 1, "extra": 2}, None, b"\xff"):
        queue.enqueue(key_values={"task": "wrong"}, data=data)
    other = queue.enqueue(key_values={"task": "of another worker"})
    dead = testing.drain(app, allow_dead=True)
    assert [item["attempts"] for item in dead] == [1] * 5
    for reason in ("number: Input should be", "no parameter extra", "number: Field required", "enqueue JSON"):
        assert any(reason in item["reason"] for item in dead)
    with pytest.raises(NotDoneError, match="invalid result of the task wrong"):
        handle.result()
    assert queue.get_item(other["item"])["attempts"] == 0
    wrong.enqueue(2)
    with pytest.raises(AssertionError, match="task=wrong: invalid result"):
        testing.drain(app)


def test_real_costs_make_room_under_a_limit(caplog: pytest.LogCaptureFixture) -> None:
    app = App()

    @app.task(limits=[Rate(10, "1h", cost=lambda estimate: estimate)])
    def call(job: Job, estimate: int) -> None:
        job.used(1)

    call.map([8, 8, 8]).enqueue()
    testing.drain(app)
    blocked = call.enqueue(8)
    with pytest.raises(TimeoutError, match="task=call"):
        testing.drain(app, timeout="200ms")
    with pytest.raises(TimeoutError, match=f"willow why tasks {blocked.id}"):
        blocked.result("0s")
    blocked.cancel()
    assert blocked.status().state == "cancelled"
    call.enqueue(11)
    assert "costs more than a limit allows" in caplog.text
    caplog.clear()
    call.map([1, 11]).enqueue()
    assert "costs more than a limit allows" in caplog.text


@pytest.mark.parametrize("has_event_loop", [False, True])
def test_a_thread_notices_its_timeout(has_event_loop: bool) -> None:
    app = App()

    @app.task(timeout="100ms", retries=1)
    def slow(job: Job) -> None:
        while job.time_left is not None:
            job.check()
            time.sleep(0.01)

    slow.enqueue()
    [dead] = (
        asyncio.run(testing.adrain(app, allow_dead=True)) if has_event_loop else testing.drain(app, allow_dead=True)
    )
    assert dead["attempts"] == 2 and dead["reason"].startswith("timed out")


def test_tenants_take_turns() -> None:
    app, order = App(), []

    @app.task(fair="tenant", limits=[Concurrency(1)])
    def note(tenant: str) -> None:
        order.append(tenant)

    note.map("aaabb").enqueue()
    testing.drain(app, concurrency=3)
    assert "".join(order) in ("ababa", "babaa")


def test_map_and_merge() -> None:
    app, merges = App(), []

    @app.task(backoff="1h")
    async def price(job: Job, cents: int, tenant: str) -> Decimal:
        if cents < 0:
            raise GiveUp("negative")
        assert cents != 1 or job.attempt == 2
        return Decimal(cents) / 100

    @app.task(queue="totals", keys="tenant")
    def total(job: Job, prices: list[Decimal]) -> list[Decimal]:
        merges.append(job.keys["tenant"])
        return prices

    flow = price.map(range(1001), "a").then(total.options(delay="1h"))
    handle = flow.enqueue(id="one")
    assert flow.enqueue(id="one").id == handle.id
    plain, empty = price.map([1, 2], "a").enqueue(), price.map([], "a").enqueue()
    failed = price.map([2, -1], "b").then(total).enqueue()
    assert len(testing.drain(app, concurrency=32, allow_dead=True)) == 2
    assert handle.result() == [Decimal(cents) / 100 for cents in range(1001)]
    assert (plain.result(), empty.result(), merges) == ([Decimal("0.01"), Decimal("0.02")], [], ["a"])
    with pytest.raises(NotDoneError, match="input 1: negative"):
        failed.result()

    assert flow.enqueue(id="one").id == handle.id
    with pytest.raises(RefusedError, match="ITEM_GROUP_CONFLICT"):
        price.map([1, 5], "a").enqueue(id=plain.id)
    inputs: Any = [1, "x"]
    with pytest.raises(InvalidInputError, match="input 1 of the map"):
        price.map(inputs, "a")


def test_one_handle_controls_a_map_and_its_merge(willow: Client) -> None:
    app, broken = App(), {2}

    @app.task(retries=0)
    def part(number: int) -> int:
        assert number not in broken
        return number

    @app.task(keys="document")
    def total(job: Job, parts: list[int], document: str, offset: int = 0) -> tuple[object, int]:
        return job.keys["document"], sum(parts) + offset

    flow = part.map([1, 2, 3]).then(total, "d", offset=10)
    cancelled, retried = (total.handle(flow.enqueue().id) for _ in range(2))
    partial, plain = flow.enqueue(on_failure="continue"), part.map([2]).enqueue(keep="1h")
    assert cancelled.progress() == Progress(total=3, done=0, failed=0, cancelled=0, unfinished=3)
    cancelled.cancel()
    testing.drain(app, allow_dead=True)
    assert (cancelled.status().state, cancelled.progress().cancelled) == ("cancelled", 3)
    assert (retried.status().state, retried.progress().failed, partial.result("0s")) == ("dead", 1, ("d", 14))
    broken.clear()
    retried.retry()
    part.map_handle(plain.id).retry()
    testing.drain(app)
    assert (retried.result("0s"), plain.result("0s"), plain.progress().done) == (("d", 16), [2], 1)
    assert willow.item_group(plain.key_values).get()["keep_ms"] == 3_600_000


@pytest.mark.parametrize("running", ["part", "total"])
def test_a_cancelled_map_is_retried_once_its_jobs_have_stopped(willow: Client, running: str) -> None:
    app, queue = App(), willow.queue("tasks")

    @app.task
    def part(number: int) -> int:
        return number

    @app.task
    def total(parts: list[int]) -> int:
        return sum(parts)

    handle = part.map([1, 2]).then(total).enqueue()
    if running == "total":
        app.run(tasks=["part"], until_empty=True)
    [delivery] = queue.dequeue()["items"]
    assert delivery["key_values"]["task"] == running
    handle.cancel()
    with pytest.raises(WillowError):
        handle.retry()
    with contextlib.suppress(WillowError):
        queue.release(delivery["item"], lease_token=delivery["lease_token"])
    wait_until(lambda: not handle.progress().unfinished and handle.status().state == "cancelled", "the cancellation")
    handle.retry()
    testing.drain(app)
    assert handle.result("0s") == 3


def test_maps_that_would_go_astray_are_refused() -> None:
    def total(parts: list[int]) -> int:
        return sum(parts)

    task = App().task(total)
    with pytest.raises(ValueError, match="cannot have an idempotency_key"):
        task.map([[1]]).then(task.options(idempotency_key="same"))
    with pytest.raises(ValueError, match="different servers or spaces"):
        task.map([[1]]).then(App(space="other").task(total))
    with pytest.raises(ValueError, match="cannot identify a map"):
        task.map([[1]]).enqueue(id="")


def test_the_id_of_a_deleted_map_can_be_reused(willow: Client) -> None:
    @App().task
    def total(parts: list[int]) -> int:
        return sum(parts)

    for number in (1, 2):
        flow = total.map([[number]]).then(total)
        handle = flow.enqueue(id="d")
        testing.drain(total.app)
        assert handle.result() == number
        assert flow.enqueue(id="d").id == handle.id
        willow.item_group({"task": "total", "map": "d"}).delete()


def test_an_interrupted_map_can_be_resumed(monkeypatch: pytest.MonkeyPatch) -> None:
    @App().task
    def total(parts: list[int]) -> int:
        return sum(parts)

    flow = total.map([[1, 2], [3]]).then(total)
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt) as raised:
        patch.setattr(item_group, "CHUNK_ITEMS", 1)
        patch.setattr(_map, "warn_of_cost", Mock(side_effect=KeyboardInterrupt))
        flow.enqueue()
    handle = flow.enqueue(id=raised.value.__notes__[0].split("'")[1])
    testing.drain(total.app)
    assert handle.result() == 6


def test_jobs_from_and_for_other_programs(willow: Client, caplog: pytest.LogCaptureFixture) -> None:
    app, queue = App(), willow.queue("tasks")

    @app.task(limits=[Concurrency(1, per="tenant", cost=lambda tenant: 0)])
    def greet(tenant: str) -> str:
        return tenant

    @app.task(remote=True)
    def elsewhere() -> None: ...

    remote = elsewhere.enqueue()
    greet.enqueue("a")
    testing.drain(app)
    assert remote.status().state == "waiting" and not caplog.messages
    bare = [queue.enqueue(key_values={"task": "greet"}, data=tenant) for tenant in "bc"]
    testing.drain(app)
    assert [job.result() for job in bare] == ["b", "c"]
    assert caplog.text.count("it has no key tenant or cost in cost") == 1


def test_middleware_wraps_each_attempt_in_its_thread() -> None:
    app, seen = App(), list[object]()

    @app.middleware
    def outer(job: Job) -> Iterator[None]:
        try:
            yield
            seen.append(job.result == threading.get_ident())
        except KeyError:
            raise GiveUp(f"no {job.arguments['key']}") from None

    async def inner(job: Job) -> AsyncIterator[None]:
        seen.append("inner")
        yield

    @app.task
    def thread() -> int:
        return threading.get_ident()

    @app.task(middleware=[inner])
    async def look_up(key: str) -> None:
        raise KeyError(key)

    thread.enqueue()
    look_up.enqueue("x")
    assert [item["reason"] for item in testing.drain(app, allow_dead=True)] == ["no x"]
    assert seen == [True, "inner"]
    app.middleware(inner)
    with pytest.raises(TypeError, match="cannot wrap the sync task thread"):
        testing.drain(app)


@pytest.mark.asyncio
@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_a_worker_in_the_event_loop_of_the_application(is_cancelled: bool) -> None:
    app, started, interrupted = App(), asyncio.Event(), asyncio.Event()

    @app.task(retries=0)
    async def hang(job: Job) -> None:
        job.progress("half")
        await job.asave_checkpoint(1)
        started.set()
        try:
            await asyncio.Event().wait()
        finally:
            interrupted.set()

    worker = asyncio.create_task(app.arun(signals=False))
    handle = await hang.aenqueue()
    await started.wait()
    assert (await handle.astatus()).progress == "half"
    await handle.acancel()
    await interrupted.wait()
    with pytest.raises(NotDoneError, match="timed out"):
        await (await hang.options(timeout="100ms").aenqueue()).aresult()
    (worker.cancel if is_cancelled else app.stop)()
    await asyncio.wait([worker])
    assert worker.cancelled() if is_cancelled else worker.exception() is None
