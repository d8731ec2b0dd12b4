"""Workers fall back to plain settle requests if a server rejects newer fields."""

from collections.abc import Iterator
from typing import Any

import httpx
import pytest
from fakes import QUICK
from relay import Forward, Relay, Seen

from willow_client import Client, Item, Snooze
from willow_client._workers import prefetch as _prefetch


@pytest.fixture(params=[("INVALID_FIELD", 400, False), ("CHANGE_PENDING", 409, True)], ids=lambda refusal: refusal[0])
def client(request: pytest.FixtureRequest, relay: Relay, direct: Client) -> Iterator[Client]:
    """A client of a server that rejects both fields."""
    code, status, retryable = request.param

    def settle(seen: Seen, forward: Forward) -> httpx.Response:
        if "prefetch" in seen.body.get("next", {}) or any("unstarted" in end for end in seen.body["items"]):
            return httpx.Response(status, json={"code": code, "status": status, "detail": "", "retryable": retryable})
        return forward()

    relay.rules["settle"] = settle
    with Client(relay.url, retry=QUICK) as client:
        yield client.space(direct._core.space)


def counts(direct: Client) -> tuple[int, int]:
    found: Any = direct.queue("jobs").get()["counts"]
    return found["waiting"], found["in_flight"]


def test_a_prefetching_worker_keeps_its_results_and_returns_the_rest(
    client: Client, direct: Client, relay: Relay, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_prefetch, "PREFETCH_HOLD", 600)
    monkeypatch.setattr(_prefetch, "PREFETCH_WINDOW", 300)
    added = [direct.queue("jobs").enqueue(key_values={"a": 1}, data=number) for number in range(5)]

    def work(item: Item) -> str:
        if item.data == 1:
            worker.stop()
        return "kept"

    worker = client.worker("jobs", prefetch=10, lease=3600)(work)
    worker.run(until_empty=True)
    assert [item.result(timeout=0) for item in added[:2]] == ["kept", "kept"]
    assert counts(direct) == (3, 0)
    rejected, plain = relay.bodies("settle")[:2]
    assert rejected["next"].pop("prefetch") and rejected == plain


def test_an_item_that_arrives_after_the_stop_goes_back(client: Client, direct: Client, relay: Relay) -> None:
    def stop_after(_: Seen, forward: Forward) -> httpx.Response:
        response = forward()
        worker.stop()
        return response

    direct.queue("jobs").enqueue(key_values={"a": 1})
    relay.rules["dequeue"] = stop_after
    # The worker also cancels its dequeue, which would return the item, too.
    relay.rules["cancel"] = lambda *_: httpx.Response(200, json={})
    worker = client.worker("jobs", lease=3600)(lambda _: None)
    worker.run()
    assert counts(direct) == (1, 0)


def test_outcomes_count_without_tracebacks_usage_and_snoozes(client: Client, direct: Client, relay: Relay) -> None:
    def settle(seen: Seen, forward: Forward) -> httpx.Response:
        [end] = seen.body["items"]
        if end.keys() & {"traceback", "progress", "used", "pause_key"} or end["action"] == "snooze":
            return httpx.Response(400, json={"code": "INVALID_FIELD", "status": 400, "detail": ""})
        return forward()

    def work(item: Item) -> object:
        item.report("half")
        item.report_usage(tokens=1)
        return ["kept", Snooze(3600, pause_key="a")][item.data]

    relay.rules["settle"] = settle
    queue = direct.queue("jobs")
    done = queue.enqueue(key_values={"a": 0}, data=0)
    queue.enqueue(key_values={"a": 1}, data=1)
    queue.enqueue(key_values={"a": 2}, data=2, max_attempts=1)
    client.worker("jobs", lease=3600)(work).run(until_empty=True)
    assert done.result(timeout=0) == "kept"
    assert [item["state"] for item in queue.find()] == ["delayed"]
    [letter] = queue.dead_letters.find()
    assert letter["reason"].startswith("IndexError")
