"""Costs, reported usage and quotas."""

from typing import Any

import pytest

from willow_client import ANY, Client, GiveUp, Item, LimitReachedError, RefusedError, Snooze

TENANT = {"tenant": "acme"}


@pytest.fixture(autouse=True)
def rules(direct: Client) -> None:
    direct.rules.ensure(name="calls", key_values={"tenant": ANY}, limit=3)
    direct.rules.ensure(name="tokens", key_values={"tenant": ANY}, unit="tokens", limit=1000, per_ms=3_600_000)


@pytest.mark.parametrize("outcome", [None, GiveUp("no"), Snooze(3600)], ids=["ack", "nack", "snooze"])
def test_refunds_let_further_items_start(direct: Client, outcome: object) -> None:
    seen = []

    def work(item: Item) -> object:
        seen.append(item.costs)
        item.report_usage(tokens=1)
        item.report_usage({"tokens": 200})
        return outcome

    for _ in range(5):
        direct.queue("jobs").enqueue(key_values=TENANT, costs={"tokens": 600})
    direct.worker("jobs")(work).run(until_empty=True)
    assert seen == [{"tokens": 600}] * 3
    assert direct.queue("jobs").enqueue(key_values=TENANT, costs={"tokens": 1001})["cost_exceeds_limit"]


def test_a_hold_is_charged_what_it_has_used(direct: Client) -> None:
    invalid: list[Any] = [{"tokens": -1}, {"tokens": 1.5}, {"two words": 1}, dict.fromkeys("abcdefgh", 1)]
    with direct.hold(TENANT, costs={"tokens": 100}) as hold:
        hold.report_usage(tokens=950)
        for used in invalid:
            with pytest.raises(ValueError, match=r"not valid|too many units"):
                hold.report_usage(used)
    with pytest.raises(LimitReachedError, match="950 of 1000 tokens used"):
        direct.hold(TENANT, costs={"tokens": 100})


def test_ensure_keeps_units_apart(direct: Client) -> None:
    direct.rules.ensure(name="gpus", key_values={"tenant": ANY}, unit="gpu", limit=2)
    direct.rules.ensure(name="gpus", key_values={"tenant": ANY}, unit="gpu", limit=4)
    with pytest.raises(RefusedError, match="a unit cannot change"):
        direct.rules.ensure(name="gpus", key_values={"tenant": ANY}, limit=9)
    assert {rule["name"]: rule["limit"] for rule in direct.rules.find()} == {"calls": 3, "tokens": 1000, "gpus": 4}


def test_ensure_keeps_the_anchor_date(direct: Client) -> None:
    for limit in (5, 6):
        rule = direct.rules.ensure(name="plan", key_values=TENANT, limit=limit, each="year", anchor_date="2026-01-17")
        assert (rule["limit"], rule["anchor_date"]) == (limit, "2026-01-17")
    with pytest.raises(RefusedError, match="anchor"):
        direct.rules.ensure(name="plan", key_values=TENANT, limit=6, each="year", anchor_date="2026-02-01")
