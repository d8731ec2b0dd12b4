"""An attempt ends as its function has chosen, or fails at once with the cause."""

import asyncio
import threading
from typing import Any

import httpx
import pytest
from relay import Forward, Relay, Seen

from willow_client import AsyncClient, AsyncItem, Client, GiveUp, Item, Retry, Snooze, testing
from willow_client._workers import worker as _worker

TOO_LONG = 4000 * 86_400


@pytest.mark.parametrize("is_batch", [False, True], ids=["single", "batch"])
def test_a_refused_settlement_fails_the_attempt(direct: Client, is_batch: bool) -> None:
    def outcome(item: Item) -> object:
        return [Snooze(TOO_LONG), Retry(TOO_LONG), "fine"][item.data]

    queue = direct.queue("jobs")
    added = [queue.enqueue(key_values={"a": 1}, data=number, max_attempts=1, lease_ms=3_600_000) for number in range(3)]
    batches = direct.work_batches("jobs", size=3)(lambda items: [outcome(item) for item in items])
    (batches if is_batch else direct.worker("jobs")(outcome)).run(until_empty=True)
    reasons = [queue.jobs.get(each["item"]).get("reason", "") for each in added]
    assert [reason.split(": ")[:2] for reason in reasons[:2]] == [
        [f"the server refused the {action}", "OUT_OF_BOUNDS"] for action in ("snooze", "nack")
    ]
    assert added[2].result(timeout=0) == "fine"


def test_a_refused_failure_is_not_repeated(direct: Client, relay: Relay, caplog: pytest.LogCaptureFixture) -> None:
    def refuse(_: Seen, __: Forward) -> httpx.Response:
        return httpx.Response(403, json={"code": "FORBIDDEN", "status": 403, "detail": "", "retryable": False})

    relay.rules["settle"] = refuse
    direct.queue("jobs").enqueue(key_values={"a": 1}, lease_ms=3_600_000)
    with Client(relay.url).space(direct._core.space) as client:
        client.worker("jobs")(lambda _: None).run(until_empty=True)
    assert [body["items"][0]["action"] for body in relay.bodies("settle")] == ["ack", "nack"]
    assert "will be redelivered" in caplog.text


def test_outcomes_are_found_inside_other_errors(direct: Client, caplog: pytest.LogCaptureFixture) -> None:
    def work(item: Item) -> None:
        if item.data == "wrapped":
            raise RuntimeError("the call has failed") from GiveUp("no such user")
        raise ExceptionGroup("calls", [OSError("unrelated"), ExceptionGroup("inner", [Retry(0), Snooze(3600)])])

    queue = direct.queue("jobs")
    wrapped, grouped = (queue.enqueue(key_values={"a": data}, data=data)["item"] for data in ("wrapped", "grouped"))
    direct.worker("jobs")(work).run(until_empty=True)
    assert [(letter["id"], letter["reason"]) for letter in queue.dead_letters.find()] == [(wrapped, "no such user")]
    assert (queue.get_item(grouped)["state"], queue.get_item(grouped)["attempts"]) == ("delayed", 0)
    assert "unrelated" in caplog.text


@pytest.mark.parametrize("kind", ["blocking", "batch", "async"])
def test_work_that_ignores_the_grace_period_is_released(
    direct: Client, server: testing.Server, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    monkeypatch.setattr(_worker, "CLEANUP", 0.01)
    go_on, queue = threading.Event(), direct.queue("jobs")
    id = queue.enqueue(key_values={"a": 1}, max_attempts=1, lease_ms=3_600_000)["item"]

    def work(_: object) -> None:
        blocking.stop()
        go_on.wait()

    async def main() -> None:
        async def stubborn(_: AsyncItem) -> None:
            worker.stop()
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.Event().wait()

        async with AsyncClient(server.url).space(direct._core.space) as client:
            worker = client.worker("jobs", grace=0)(stubborn)
            await worker.run()

    batches = direct.work_batches("jobs", size=2, grace=0)(work)
    blocking = batches if kind == "batch" else direct.worker("jobs", grace=0)(work)
    try:
        asyncio.run(main()) if kind == "async" else blocking.run()
        assert (queue.get_item(id)["state"], queue.get_item(id)["attempts"]) == ("waiting", 0)
    finally:
        go_on.set()


def test_a_stop_just_before_a_dequeue_is_not_missed(
    direct: Client, relay: Relay, monkeypatch: pytest.MonkeyPatch
) -> None:
    cancel, has_cancelled = _worker.Run._cancel_dequeues, threading.Event()

    def cancel_and_tell(run: _worker.Run[Any]) -> None:
        cancel(run)
        has_cancelled.set()

    def stop_first() -> str:
        worker.stop()
        has_cancelled.wait()
        return "0" * 32

    monkeypatch.setattr(_worker.Run, "_cancel_dequeues", cancel_and_tell)
    monkeypatch.setattr(_worker, "random_id", stop_first)
    with Client(relay.url).space(direct._core.space) as client:
        worker = client.worker("jobs")(lambda _: None)
        worker.run()
    assert not relay.bodies("dequeue")
