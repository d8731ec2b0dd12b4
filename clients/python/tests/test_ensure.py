"""Programs can describe their queues and rules at each start."""

import asyncio
import itertools
import logging
from collections.abc import Iterator
from typing import Any

import pytest

from willow_client import ANY, AsyncClient, Client, RefusedError, testing
from willow_client.types import CreateRuleRequest, KeyValues

SPACES = itertools.count()


@pytest.fixture
def client(server: testing.Server) -> Iterator[Client]:
    with Client(server.url) as client:
        space = f"ensure-{next(SPACES)}"
        client.spaces.create(name=space)
        yield client.space(space)


def test_a_queue_is_created_and_then_changed(client: Client) -> None:
    first = client.queues.ensure(
        name="mails", key_values={"team": "shop", "size": 4}, max_items=10, defaults={"max_attempts": 3, "priority": 2}
    )
    assert first["max_items"] == 10
    again = client.queues.ensure(name="mails", defaults={"max_attempts": 3}, key_values={"team": "shop", "size": 4})
    assert again["revision"] == first["revision"], "a start that changes nothing is no change"
    changed = client.queues.ensure(name="mails", defaults={"max_attempts": 5}, max_items="unlimited")
    assert changed["defaults"]["max_attempts"] == 5 and "max_items" not in changed
    assert changed["defaults"]["priority"] == 2, "what is not given stays"
    assert client.queues.ensure(name="mails", max_items="unlimited") == changed
    others: list[KeyValues] = [{"team": "web", "size": 4}, {"team": "shop", "size": 4.0}, {"team": "shop"}]
    for labels in others:
        with pytest.raises(RefusedError, match="ALREADY_EXISTS"):
            client.queues.ensure(name="mails", key_values=labels, max_items=1)
    assert client.queue("mails").get() == changed


def test_a_rule_is_created_and_then_changed(client: Client) -> None:
    first = client.rules.ensure(name="jobs", key_values={"host": ANY}, limit=1, mode="shadow", per_ms=60_000)
    assert client.rules.ensure(name="jobs", key_values={"host": ANY}, limit=1)["revision"] == first["revision"]
    changed = client.rules.ensure(name="jobs", key_values={"host": ANY}, limit=2)
    assert (changed["limit"], changed["mode"], changed.get("per_ms")) == (2, "shadow", 60_000)
    with pytest.raises(RefusedError, match="ALREADY_EXISTS"):
        client.rules.ensure(name="jobs", key_values={"host": "g1"}, limit=3)
    assert client.rules.get("jobs")["limit"] == 2
    renamed = client.rules.ensure(name="gpu-jobs", key_values={"host": ANY}, limit=2, per_ms=60_000)
    assert (renamed["id"], renamed["name"]) == (first["id"], "gpu-jobs")


@pytest.mark.parametrize(
    "window", [{}, {"per_ms": 60_000}, {"each": "day"}, {"each": "day", "time_zone": "Asia/Tokyo"}]
)
def test_each_field_of_a_rule_changes_alone(client: Client, window: dict[str, Any]) -> None:
    steps: list[dict[str, Any]] = [{"limit": 2}, {"limit": "unlimited"}, {"limit": 0}, {"name": "other"}]
    steps += [{"mode": "shadow"}, {"mode": "enforce"}]
    if "each" in window:
        steps += [{"time_zone": "Europe/Berlin"}, {"each": "month"}, {"time_zone": "UTC"}]
    else:
        steps += [{"per_ms": 1000}]
    request: Any = {"name": "jobs", "key_values": {"host": ANY}, "limit": 1, **window}
    before: Any = client.rules.ensure(**request)
    for step in steps:
        request |= step
        after: Any = client.rules.ensure(**request)
        for field in ("id", "name", "limit", "per_ms", "each", "time_zone", "mode"):
            assert after.get(field) == (before | step).get(field), (step, field)
        assert client.rules.ensure(**request)["revision"] == after["revision"], step
        before = after


def test_a_rule_changes_its_kind_of_window(client: Client) -> None:
    calendar = {"each": "day", "time_zone": "Asia/Tokyo"}
    windows: list[Any] = [{}, calendar, {"per_ms": 1000}, calendar]
    for window in windows:
        rule: Any = client.rules.ensure(name="jobs", key_values={"host": ANY}, limit=1, **window)
        assert {field: rule[field] for field in ("per_ms", "each", "time_zone") if field in rule} == window


@pytest.mark.parametrize("order", [1, -1])
def test_a_rate_limit_and_a_concurrency_limit_coexist(client: Client, order: int) -> None:
    rules: list[CreateRuleRequest] = [
        {"name": "tokens", "key_values": {"tenant": ANY}, "limit": 60_000, "per_ms": 60_000},
        {"name": "at-once", "key_values": {"tenant": ANY}, "limit": 3},
    ]
    for rule in rules[::order] * 2:
        client.rules.ensure(**rule)
    found = {rule["name"]: (rule["limit"], rule.get("per_ms")) for rule in client.rules.find()}
    assert found == {"tokens": (60_000, 60_000), "at-once": (3, None)}


def test_programs_that_start_together_agree(client: Client, server: testing.Server) -> None:
    async def main() -> None:
        async with AsyncClient(server.url) as other:
            space = other.space(client._core.space)
            limits = range(1, 9)
            rules = [space.rules.ensure(name="jobs", key_values={"host": ANY}, limit=limit) for limit in limits]
            queues = [space.queues.ensure(name="mails", max_items=limit) for limit in limits]
            assert [rule["limit"] for rule in await asyncio.gather(*rules)] == list(limits)
            assert [queue["max_items"] for queue in await asyncio.gather(*queues)] == list(limits)

    asyncio.run(main())


def test_a_rename_is_reported(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    renamed = 'ensure renamed the rule "{}" to "{}", because it has the same key values and window'.format
    shadow = '; it stays a shadow rule and enforces nothing: pass mode="enforce" to change this'
    client.rules.ensure(name="a", key_values={"host": ANY}, limit="unlimited", mode="shadow")
    steps: list[tuple[Any, str]] = [
        ({"name": "b"}, renamed("a", "b") + "; its limit changed from unlimited to 2" + shadow),
        ({"name": "c", "mode": "shadow"}, renamed("b", "c")),
        ({"name": "d", "mode": "enforce"}, renamed("c", "d")),
        ({"name": "e"}, renamed("d", "e")),
    ]
    for step, warning in steps:
        caplog.clear()
        client.rules.ensure(key_values={"host": ANY}, limit=2, **step)
        assert caplog.record_tuples == [("willow", logging.WARNING, warning)]


def test_there_is_no_warning_without_a_rename(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    for limit in (1, 1, 2):
        client.rules.ensure(name="jobs", key_values={"host": ANY}, limit=limit)
    client.rules.ensure(name="trial", key_values={"host": ANY}, limit=3, mode="shadow")
    client.rules.ensure(name="trial", key_values={"host": ANY}, limit=4)
    found = {rule["name"]: (rule["limit"], rule["mode"]) for rule in client.rules.find()}
    assert found == {"jobs": (2, "enforce"), "trial": (4, "shadow")}
    assert caplog.messages == []
