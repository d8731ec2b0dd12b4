"""Adaptive and paced limits, and usage that is known only afterwards."""

import asyncio
from collections.abc import Callable
from typing import Any

import httpx
import pytest
from relay import Forward, Relay, Seen

from willow_client import (
    ANY,
    AsyncClient,
    AsyncItem,
    Client,
    Down,
    GiveUp,
    Item,
    LimitReachedError,
    Overloaded,
    signal_from,
    testing,
)

HOST = {"host": "a"}
HOUR_MS = 3_600_000


@pytest.fixture(autouse=True)
def rule(direct: Client) -> None:
    direct.rules.ensure(name="partner", key_values={"host": ANY}, limit=8, adaptive=True)


def lowered(client: Client) -> list[tuple[str, object]]:
    """Returns the rule and host of each bucket that is below its ceiling."""
    buckets = [bucket for bucket in client.buckets.find() if bucket.get("adaptive", bucket)["limit"] != bucket["limit"]]
    return sorted((bucket["rule_name"], bucket["key_values"]["host"]) for bucket in buckets)


def raises(_: Item) -> None:
    raise ExceptionGroup("calls", [Overloaded(3600)])


def reports_and_fails(item: Item) -> None:
    item.signal(signal_from(429, {"retry-after": "3600"}))
    item.signal(signal_from(200))
    raise OSError("status 429")


@pytest.mark.parametrize(
    "work", [raises, lambda _: Overloaded(3600), lambda it: it.overloaded(3600), reports_and_fails]
)
def test_a_signal_snoozes_and_lowers_the_limit(direct: Client, work: Callable[[Item], object]) -> None:
    id = direct.queue("jobs").enqueue(key_values=HOST, max_attempts=1)["item"]
    direct.worker("jobs")(work).run(until_empty=True)
    item = direct.queue("jobs").get_item(id)
    assert (item["state"], item["attempts"], lowered(direct)) == ("delayed", 0, [("partner", "a")])
    assert item["due_in_ms"] > HOUR_MS / 2
    direct.rules.reset("partner", key_values=HOST)
    assert lowered(direct) == []


def test_another_outcome_keeps_the_signal(direct: Client) -> None:
    def work(item: Item) -> GiveUp:
        item.overloaded()
        return GiveUp("too late")

    direct.queue("jobs").enqueue(key_values=HOST)
    direct.worker("jobs")(work).run(until_empty=True)
    assert [item["reason"] for item in direct.queue("jobs").dead_letters.find()] == ["too late"]
    assert lowered(direct) == [("partner", "a")]


def test_a_batch_takes_a_signal_for_all_its_items(direct: Client) -> None:
    direct.queue("jobs").enqueue_batch(items=[{"key_values": {"host": host}} for host in "ab"])
    direct.work_batches("jobs", size=2)(lambda _: Overloaded(3600)).run(until_empty=True)
    assert lowered(direct) == [("partner", "a"), ("partner", "b")]


def test_async_items_and_holds_name_their_limit(direct: Client, server: testing.Server) -> None:
    direct.rules.ensure(name="other", key_values={"host": ANY}, limit=800, per_ms=1000, adaptive=True)
    direct.queue("jobs").enqueue(key_values=HOST)

    async def work(item: AsyncItem) -> None:
        item.overloaded(3600, limit="partner")

    async def main() -> None:
        async with AsyncClient(server.url).space(direct._core.space) as client:
            await client.worker("jobs")(work).run(until_empty=True)
            with pytest.raises(Overloaded):
                async with client.hold({"host": "b"}):
                    raise Overloaded(limit="other")

    asyncio.run(main())
    assert lowered(direct) == [("other", "b"), ("partner", "a")]


def test_holds_open_the_breaker(direct: Client) -> None:
    holds = [direct.hold(HOST) for _ in range(5)]
    for hold in holds[1:]:
        hold.down()
        hold.release()
    with pytest.raises(Down), holds[0]:
        raise Down(3600)
    with pytest.raises(
        LimitReachedError, match=r"partner: 0 of 0 used for host=a \(the circuit breaker is open, it res"
    ):
        direct.hold(HOST)
    direct.rules.reset("partner")
    direct.hold(HOST).release()


def test_an_ignored_signal_is_logged_once(direct: Client, caplog: pytest.LogCaptureFixture) -> None:
    direct.queue("jobs").enqueue_batch(items=[{"key_values": {"page": page}} for page in range(2)])
    direct.worker("jobs")(lambda _: Down(3600)).run(until_empty=True)
    assert caplog.text.count("not under any adaptive limit") == 1


def test_an_older_server_gets_no_signal(direct: Client, relay: Relay, caplog: pytest.LogCaptureFixture) -> None:
    def refuse_signals(seen: Seen, forward: Forward) -> httpx.Response:
        if any("signal" in part for part in seen.body.get("items", [seen.body])):
            return httpx.Response(400, json={"code": "INVALID_FIELD", "status": 400, "detail": ""})
        return forward()

    relay.rules["settle"] = relay.rules["release"] = refuse_signals
    id = direct.queue("jobs").enqueue(key_values=HOST)["item"]
    with Client(relay.url).space(direct._core.space) as client:
        client.worker("jobs")(lambda _: Overloaded(3600)).run(until_empty=True)
        with client.hold(HOST) as hold:
            hold.overloaded()
    item = direct.queue("jobs").get_item(id)
    assert (item["attempts"], item["due_in_ms"] > HOUR_MS / 2, list(direct.holds.find())) == (0, True, [])
    assert caplog.text.count("has refused a signal") == 2


def test_ensure_changes_pacing_only_if_it_differs(direct: Client) -> None:
    def ensure(**options: Any) -> Any:
        return direct.rules.ensure(name="mails", key_values={"to": ANY}, limit=10, per_ms=10 * HOUR_MS, **options)

    changes: list[Any] = [{"pace": False, "adaptive": False}, {"burst": 1}, {"burst": 2}]
    revisions = [[ensure(**options)["revision"] for _ in range(2)] for options in changes]
    assert [len(set(pair)) for pair in revisions] == [1, 1, 1] and len({first for first, _ in revisions}) == 3
    for _ in range(2):
        direct.hold({"to": "ann"}).release()
    with pytest.raises(LimitReachedError, match=r"2 of 10 used .*paced start is not due"):
        direct.hold({"to": "ann"})
    assert not ensure(pace=False).get("pace")
    direct.hold({"to": "ann"}).release()


def test_reported_usage_counts_beyond_the_limit(direct: Client) -> None:
    key = {"api_key": "k7"}
    direct.rules.ensure(name="tokens", key_values={"api_key": ANY}, unit="tokens", limit=1000, per_ms=HOUR_MS)
    direct.rules.ensure(name="calls", key_values={"api_key": ANY}, limit=100, per_ms=HOUR_MS)
    assert direct.check(key, costs={"tokens": 0})["allowed"]
    direct.report_usage(key, tokens=1200)
    direct.report_usage(key, weight=3)
    assert {bucket["rule_name"]: bucket["used"] for bucket in direct.buckets.find()} == {"tokens": 1200, "calls": 4}
    assert not direct.check(key, costs={"tokens": 0})["allowed"]
    with pytest.raises(LimitReachedError, match="1200 of 1000 tokens"):
        direct.hold(key, costs={"tokens": 0})
