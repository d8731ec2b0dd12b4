"""Timeouts, snoozes, checkpoints and finished items."""

import asyncio
import pickle

import pytest

from willow_client import (
    AsyncClient,
    AsyncItem,
    AttemptTimeoutError,
    Client,
    Item,
    LeaseLostError,
    NotDoneError,
    Release,
    Retry,
    Snooze,
    testing,
)


def test_a_timeout_stops_blocking_work_and_costs_an_attempt(direct: Client) -> None:
    errors = []

    def work(item: Item) -> None:
        item.wait_until_lost()
        try:
            item.check()
        except LeaseLostError as error:
            errors.append(type(error))
            raise

    added = direct.queue("jobs").enqueue(key_values={"a": 1}, max_runtime_ms=500, max_attempts=1)
    direct.worker("jobs")(work).run(until_empty=True)
    with pytest.raises(NotDoneError, match="timed out"):
        added.result(timeout=60)
    # On a stalled machine, the time can be over before the work starts.
    assert errors in ([AttemptTimeoutError], [])


@pytest.mark.parametrize("is_batch", [False, True], ids=["single", "batch"])
@pytest.mark.asyncio
async def test_a_timeout_cancels_async_work(direct: Client, server: testing.Server, is_batch: bool) -> None:
    async def hang(_: object) -> None:
        await asyncio.Event().wait()

    added = [direct.queue("jobs").enqueue(key_values={"a": 1}, max_runtime_ms=ms, max_attempts=1) for ms in (300, 600)]
    async with AsyncClient(server.url).space(direct._core.space) as client:
        worker = client.work_batches("jobs", size=2)(hang) if is_batch else client.worker("jobs")(hang)
        await worker.run(until_empty=True)
    for one in added:
        with pytest.raises(NotDoneError, match="timed out"):
            one.result(timeout=60)


def test_an_item_knows_its_time_left(direct: Client) -> None:
    bounded, free = (direct.queue("jobs").enqueue(key_values={"a": 1}, max_runtime_ms=ms) for ms in (3_600_000, 0))
    direct.worker("jobs")(lambda item: item.time_left).run(until_empty=True)
    assert 3000 < bounded.result(0) <= 3600 and free.result(0) is None


def test_a_snooze_costs_no_attempt(direct: Client) -> None:
    snoozes = [Snooze(0), Snooze(0)]

    def work(_: Item) -> str:
        if snoozes:
            raise snoozes.pop()
        worker.stop()
        return "done"

    added = direct.queue("jobs").enqueue(key_values={"a": 1}, max_attempts=1)
    worker = direct.worker("jobs")(work)
    worker.run()
    assert added.result(0) == "done"


def test_a_snooze_pauses_its_tenant_only(direct: Client) -> None:
    seen = []

    def work(item: Item) -> None:
        seen.append(item.key_values["tenant"])
        item.snooze(3600, pause_key="tenant")

    for number, tenant in enumerate("aab"):
        direct.queue("jobs").enqueue(key_values={"tenant": tenant, "document": number})
    direct.worker("jobs")(work).run(until_empty=True)
    assert seen == ["a", "b"]
    assert sorted(item["state"] for item in direct.queue("jobs").find()) == ["delayed", "delayed", "waiting"]


def test_a_snooze_is_checked(direct: Client) -> None:
    with pytest.raises(ValueError, match="finite"):
        Snooze(float("inf"))
    added = direct.queue("jobs").enqueue(key_values={"tenant": "a"}, max_attempts=1)
    direct.worker("jobs")(lambda _: pickle.loads(pickle.dumps(Snooze(1, pause_key="team")))).run(until_empty=True)
    with pytest.raises(NotDoneError, match="use one of: tenant"):
        added.result(0)


@pytest.mark.parametrize("error", [Retry(0), Release(), Snooze(0)], ids=["nack", "release", "snooze"])
@pytest.mark.asyncio
async def test_the_next_attempt_resumes(direct: Client, server: testing.Server, error: Exception) -> None:
    async def work(item: AsyncItem) -> object:
        if item.checkpoint is None:
            await item.save_checkpoint({"page": 7})
            item.report("page 8")
            raise error
        worker.stop()
        return item.checkpoint, item.last_progress

    added = direct.queue("jobs").enqueue(key_values={"a": 1})
    async with AsyncClient(server.url).space(direct._core.space) as client:
        worker = client.worker("jobs")(work)
        await worker.run()
    assert added.result(0) == [{"page": 7}, "page 8"]


def test_a_checkpoint_is_stored_or_raises(direct: Client) -> None:
    queue, saved = direct.queue("jobs"), []

    def work(item: Item) -> None:
        item.save_checkpoint(1)
        with pytest.raises(ValueError, match="at most 65536"):
            item.save_checkpoint("x" * 65536)
        queue.ack(item.id, lease_token=item.delivery["lease_token"])
        with pytest.raises(LeaseLostError):
            item.save_checkpoint(2)
        saved.append(item.checkpoint)

    queue.enqueue(key_values={"a": 1}, max_attempts=1)
    direct.worker("jobs")(work).run(until_empty=True)
    assert saved == [1]


def test_a_finished_item_keeps_a_large_result_and_its_traceback(direct: Client) -> None:
    largest = "x" * (2**20 - 2)

    def work(item: Item) -> str:
        if item.attempt == 1:
            raise KeyError("subject")
        worker.stop()
        return largest

    queue = direct.queue("jobs")
    added = queue.enqueue(key_values={"a": 1}, data="input", backoff={"initial_ms": 0})
    worker = direct.worker("jobs")(work)
    worker.run()
    assert added.result(0) == largest
    finished = queue.finished_items.get(added["item"])
    assert (finished["data"], finished["attempts"]) == ("input", 2)
    assert 'raise KeyError("subject")' in finished["failed_attempts"][0]["traceback"]
    again = queue.finished_items.rerun(added["item"])
    assert [item["id"] for item in queue.find()] == [again["item"]]


def test_a_schedule_can_be_paused(direct: Client) -> None:
    schedules = direct.queue("jobs").schedules
    schedules.set(item={"key_values": {"a": 1}}, cron=["0 8 1 1 *"])
    assert schedules.pause(key_values={"a": 1})["paused"]
    assert not schedules.resume(key_values={"a": 1}).get("paused")
