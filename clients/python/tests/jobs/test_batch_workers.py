"""Workers that get several items at once."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

import pytest

from willow_client import Client, Enqueued, GiveUp, Item, NotDoneError, RefusedError, Snooze, testing
from willow_client._calls.core import Call
from willow_client._workers.batches import BatchRun


def fill(client: Client, tenants: str) -> list[Enqueued]:
    return [client.queue("jobs").enqueue(key_values={"tenant": name}, data=name, max_attempts=1) for name in tenants]


@pytest.mark.parametrize("wait", [0, 0.1])
def test_a_batch_has_one_value_of_its_key(direct: Client, wait: float) -> None:
    batches = []

    @direct.work_batches("jobs", size=3, wait=wait, key="tenant")
    def work(items: Sequence[Item]) -> None:
        batches.append("".join(item.data for item in items))

    fill(direct, "ababaa")
    work.run(until_empty=True)
    assert batches == ["aaa", "bb", "a"] and not list(direct.queue("jobs").find())


def test_each_item_has_its_own_outcome(direct: Client) -> None:
    added, large = fill(direct, "abcde"), "x" * 900_000
    outcomes = [large, large, KeyError("c"), GiveUp("d"), Snooze(3600)]
    direct.work_batches("jobs", size=5)(lambda _: outcomes).run(until_empty=True)
    assert [one.result(0) for one in added[:2]] == [large, large]
    assert sorted(letter["reason"] for letter in direct.queue("jobs").dead_letters.find()) == ["KeyError: 'c'", "d"]
    assert [item["state"] for item in direct.queue("jobs").find()] == ["delayed"]


@pytest.mark.parametrize(("result", "reason"), [([1], "1 results for 2 items"), ("ab", "returned str")])
def test_a_wrong_result_fails_all_items(direct: Client, result: object, reason: str) -> None:
    added = fill(direct, "ab")
    direct.work_batches("jobs", size=2)(lambda _: result).run(until_empty=True)
    for one in added:
        with pytest.raises(NotDoneError, match=reason):
            one.result(0)


def test_a_batch_waits_until_it_is_full_and_a_stop_returns_it(direct: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    def wait_for(in_flight: int) -> None:
        testing.wait_until(lambda: direct.queue("jobs").get()["counts"]["in_flight"] == in_flight, "the batch")

    # The wait seems long, so the worker renews the leases before it starts.
    start = BatchRun._start_leases
    monkeypatch.setattr(BatchRun, "_start_leases", lambda run, items, sent: start(run, items, sent - 3600))
    worker = direct.work_batches("jobs", size=2, wait=3600)(lambda items: [len(items)] * len(items))
    with ThreadPoolExecutor() as threads:
        running = threads.submit(worker.run)
        try:
            [first] = fill(direct, "a")
            wait_for(1)
            fill(direct, "bc")
            assert first.result(60) == 2
            wait_for(1)
        finally:
            worker.stop()
        running.result()
    wait_for(0)
    assert [item["state"] for item in direct.queue("jobs").find()] == ["waiting"]


def test_the_batch_wait_extends_the_timeout_of_the_request() -> None:
    assert Call("POST /v1/queues/{queue}/dequeue", body={"wait_ms": 1000, "batch_wait_ms": 60_000}).wait == 61


def test_an_error_names_the_argument(direct: Client) -> None:
    with pytest.raises(RefusedError, match="size="):
        direct.work_batches("jobs", size=0)(lambda _: None).run(until_empty=True)
