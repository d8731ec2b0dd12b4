"""Signals, adaptive and paced limits, and usage that is known only afterwards."""

from harness.drivers import Fleet
from harness.programs import Language
from harness.space import Space
from harness.spec import App, Limit, job

HOUR_MS = 3_600_000


def shop(*limits: Limit) -> App:
    return {"tasks": [{"name": "send", "retries": 0, "limits": list(limits)}]}


def test_a_signal_lowers_the_limit_without_an_attempt(fleet: Fleet, space: Space, language: Language) -> None:
    worker = fleet.worker(language, shop({"limit": 8, "per": "tenant", "adaptive": True}))
    for does in ("overloaded", "swallow overloaded"):
        id = worker.enqueue("send", job(does=does, tenant=does))
        snoozed = space.wait_for_state(id, "delayed")
        assert (snoozed["attempts"], snoozed.get("failed_attempts", [])) == (0, []), does
        assert space.call("GET", f"queues/tasks/items/{id}")["due_in_ms"] > HOUR_MS / 2
    buckets = space.query("limiter/buckets/query")
    assert [(bucket["limit"], bucket["adaptive"]["limit"] < 8) for bucket in buckets] == [(8, True)] * 2


def test_limits_declare_their_pacing(fleet: Fleet, space: Space, language: Language) -> None:
    app = shop({"limit": 60, "per_ms": 60_000, "pace": True}, {"limit": 600, "per_ms": HOUR_MS, "burst": 5})
    fleet.producer(language, app).call("apply", dry_run=False)
    rules = {rule["limit"]: (rule["pace"], rule.get("burst", 1)) for rule in space.rules().values()}
    assert rules == {60: (True, 1), 600: (True, 5)}


def test_a_spent_budget_holds_an_estimate_of_zero(fleet: Fleet, space: Space, language: Language) -> None:
    app = shop({"limit": 1000, "per_ms": HOUR_MS, "per": "tenant", "cost": True})
    worker = fleet.worker(language, app)
    space.wait_for_state(worker.enqueue("send", job(0, "use")), "done")
    held = worker.enqueue("send", job(0))
    # Jobs start in order, so the worker has passed over the first one.
    other = worker.enqueue("send", job(0, tenant="other"))
    space.wait_for_state(other, "done")
    assert (space.job(held)["state"], worker.runs_of(held)) == ("waiting", [])
