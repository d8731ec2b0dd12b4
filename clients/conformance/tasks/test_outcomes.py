"""How attempts and jobs end."""

import time

import pytest

from harness.drivers import Driver, Fleet
from harness.programs import Language
from harness.space import Space
from harness.spec import App, Json, Task, job
from harness.waiting import wait_for

HOUR_MS = 3_600_000


def shop(task: Task) -> App:
    send: Task = {"name": "send", "retries": 0, "on_failure": "alert", "limits": [{"limit": 9, "per": "tenant"}]}
    total: Task = {"name": "total", "kind": "merge", "on_failure": "alert"}
    return {"version": "v7", "tasks": [{"name": "alert", "kind": "handler"}, send | task, total]}


def failure_of(space: Space, worker: Driver, id: str) -> Json:
    """Returns what the handler has got for a job, and checks that it was enqueued once."""
    run = wait_for(lambda: [run for run in worker.runs if run["input"].get("id") == id], "the failure handler")[0]
    space.wait_for_state(run["id"], "done")
    dead = [one for task in ("send", "total") for one in space.jobs(task) if one["state"] == "dead"]
    assert len(space.jobs("alert")) == sum(1 for one in dead if "group" not in one)
    failure: Json = run["input"]
    assert (failure["reason"], failure["death"]) == (space.job(id)["reason"], space.job(id)["death"])
    return failure


def test_an_exception_calls_the_handler_after_the_last_attempt(fleet: Fleet, space: Space, language: Language) -> None:
    worker = fleet.worker(language, shop({"retries": 1, "backoff_ms": 1}))
    id = worker.enqueue("send", job(does="fail"))
    failure = failure_of(space, worker, id)
    assert "the provider is down" in failure.pop("reason")
    assert failure == {
        "id": id,
        "task": "send",
        "queue": "tasks",
        "keys": {"task": "send", "tenant": "acme"},
        "death": "attempts_exhausted",
        "attempts": 2,
        "input": job(does="fail"),
    }
    assert [(run["attempt"], run["is_last"]) for run in worker.runs_of(id)] == [(1, False), (2, True)]


def test_a_timeout_calls_the_handler(fleet: Fleet, space: Space, language: Language) -> None:
    worker = fleet.worker(language, shop({"timeout_ms": 100}))
    failure = failure_of(space, worker, worker.enqueue("send", job(does="hang")))
    assert (failure["death"], failure["attempts"]) == ("attempts_exhausted", 1)
    assert "runtime" in failure["reason"]


def test_a_lost_worker_calls_the_handler(fleet: Fleet, space: Space, language: Language) -> None:
    lost = fleet.worker(language, shop({"lease_ms": 1000}))
    id = lost.enqueue("send", job(does="hang"))
    lost.wait_for_run(id)
    lost.kill()
    assert "lease" in failure_of(space, fleet.worker(language, shop({})), id)["reason"]


def test_invalid_input_calls_the_handler(fleet: Fleet, space: Space, language: Language) -> None:
    worker = fleet.worker(language, shop({"retries": 5}))
    invalid = {"key_values": {"task": "send", "tenant": "acme"}, "data": job("seven")}
    id = space.call("POST", "queues/tasks/items", invalid)["item"]
    failure = failure_of(space, worker, id)
    assert (failure["input"], worker.runs_of(id)) == (job("seven"), [])
    assert "invalid input" in failure["reason"]


def test_a_failed_dependency_calls_the_handler(fleet: Fleet, space: Space, language: Language) -> None:
    app = shop({})
    del app["tasks"][1]["on_failure"]
    worker = fleet.worker(language, app)
    id = worker.call("map", task="send", inputs=[job(1), job(2, "fail")], merge="total", separator="+", id="report")
    failure = failure_of(space, worker, id)
    assert (failure["task"], failure["attempts"], failure["input"]) == ("total", 0, {"separator": "+"})


def test_a_refused_settlement_fails_the_attempt_at_once(fleet: Fleet, space: Space, language: Language) -> None:
    worker = fleet.worker(language, shop({"lease_ms": HOUR_MS}))
    dead = space.wait_for_state(worker.enqueue("send", job(does="snooze too long")), "dead")
    assert "out of bounds" in dead["reason"]


def test_snooze_and_give_up_survive_handlers_and_groups(fleet: Fleet, space: Space, language: Language) -> None:
    worker = fleet.worker(language, shop({"retries": 1, "backoff_ms": HOUR_MS}))
    for does in ("swallow snooze", "snooze in group"):
        snoozed = space.wait_for_state(worker.enqueue("send", job(does=does)), "delayed")
        assert (snoozed["attempts"], snoozed.get("failed_attempts", [])) == (0, []), does
    dead = space.wait_for_state(worker.enqueue("send", job(does="give up in group")), "dead")
    assert (dead["death"], dead["attempts"]) == ("given_up", 1)
    assert "it is hopeless" in dead["reason"]


@pytest.mark.parametrize("is_repaired", [True, False], ids=["finishing", "hanging"])
def test_stopping_costs_no_attempt(fleet: Fleet, space: Space, language: Language, is_repaired: bool) -> None:
    worker = fleet.worker(language, shop({"lease_ms": HOUR_MS}), "--grace", "1h" if is_repaired else "100ms")
    id = worker.enqueue("send", job(does="hang"))
    worker.wait_for_run(id)
    worker.terminate()
    if is_repaired:
        # Time for the signal to arrive. If it is late, the outcome is the same.
        time.sleep(0.3)
        worker.call("repair")
    assert worker.wait() == 0
    assert (space.job(id)["state"], space.job(id)["attempts"]) == (("done", 1) if is_repaired else ("waiting", 0))
    assert space.workers() == {}


def test_an_attempt_keeps_its_logs_worker_and_version(fleet: Fleet, space: Space, language: Language) -> None:
    worker = fleet.worker(language, shop({}))
    id = worker.enqueue("send", job(does="fail"))
    space.wait_for_state(id, "dead")
    [attempt] = worker.call("logs", task="send", id=id)
    assert (attempt["attempt"], attempt["consumer"], attempt["version"]) == (1, worker.name, "v7")
    assert "about to fail" in attempt["logs"]
    assert "the provider is down" in attempt["reason"]


def test_each_job_of_a_batch_has_its_own_outcome(fleet: Fleet, space: Space, language: Language) -> None:
    worker = fleet.worker(language, shop({"kind": "batch"}))
    first, second, third = worker.call("enqueue_many", task="send", inputs=[job(1), job(2, "fail"), job(3)])
    assert [worker.call("result", task="send", id=id) for id in (first, third)] == ["1 of 3", "3 of 3"]
    assert "the provider is down" in failure_of(space, worker, second)["reason"]
