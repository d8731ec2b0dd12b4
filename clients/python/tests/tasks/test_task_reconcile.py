"""Limits and schedules in code, and what operators have changed."""

import re
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from test_task_wire import VECTORS

from willow_client import ANY, Client, testing
from willow_client.tasks import App, Concurrency, Rate, _reconcile

STEM = "tasks.report.concurrency.per-tenant.default-"
KEYS = {"_willow_queue_name": "tasks", "task": "report"}
YEARLY, LATER = "0 3 1 1 *", "0 4 * 2 mon"


def deploy(keep_results: str | None = None, **settings: Any) -> None:
    app = App(keep_results=keep_results)

    @app.task(**settings)
    def report(tenant: str = "all") -> str:
        return tenant

    app.run(until_empty=True, concurrency=1)


def deploy_limit(limit: int) -> None:
    deploy(limits=[Concurrency(limit, per="tenant")])


def rules(client: Client) -> list[tuple[object, ...]]:
    return [(rule["name"], rule["limit"]) for rule in client.rules.find()]


def follow_advice(caplog: pytest.LogCaptureFixture) -> None:
    [command] = re.findall(r"run:? `?willow ([^`]+)", caplog.messages[-1])
    subprocess.run([testing.program(), *shlex.split(command)], check=True, capture_output=True)


def test_a_rule_follows_the_code_until_an_operator_changes_it(willow: Client, caplog: pytest.LogCaptureFixture) -> None:
    deploy_limit(3)
    willow.overrides(f"{STEM}3").create(name="big", key_values={**KEYS, "tenant": "big"}, limit=50)
    deploy_limit(4)
    assert rules(willow) == [(f"{STEM}4", 4)] and "keeping" not in caplog.text
    willow.rules.update(f"{STEM}4", limit=1, mode="enforce")
    deploy_limit(5)
    assert rules(willow) == [(f"{STEM}4", 1)] and "limit 1 (enforce), although the code declares 5" in caplog.text
    deploy_limit(1)
    assert willow.rules.update(f"{STEM}1", limit=1, mode="shadow")["overrides"] == 1
    deploy_limit(6)
    assert "(shadow)" in caplog.text
    deploy()
    assert rules(willow) == [(f"{STEM}1", 1)]
    follow_advice(caplog)
    assert rules(willow) == []


@pytest.mark.parametrize("mode", ["enforce", "shadow"])
def test_an_equal_rule_of_another_name_stays(willow: Client, caplog: pytest.LogCaptureFixture, mode: Any) -> None:
    willow.rules.create(name="mine", key_values={**KEYS, "tenant": ANY}, limit=9, mode=mode)
    deploy_limit(3)
    assert rules(willow) == [("mine", 9)] and "operator's rule mine" in caplog.text


def test_workers_can_start_together(willow: Client, caplog: pytest.LogCaptureFixture) -> None:
    for limit, cron in [(3, YEARLY), (4, LATER)]:
        with ThreadPoolExecutor(6) as threads:
            for start in [threads.submit(deploy, limits=[Rate(limit, "1s")], schedule=cron) for _ in range(6)]:
                start.result()
        assert rules(willow) == [(f"tasks.report.rate-1000ms.default-{limit}", limit)]
        assert [schedule["cron"] for schedule in willow.queue("tasks").schedules.find()] == [[cron]]
    assert not caplog.messages


def test_a_schedule_keeps_the_changes_of_an_operator(willow: Client, caplog: pytest.LogCaptureFixture) -> None:
    queue = willow.queue("tasks")
    for vector in VECTORS["schedules"]:
        deploy(schedule=vector["cron"], time_zone=vector.get("time_zone"))
        [schedule] = queue.schedules.find()
        assert schedule["key_values"] == vector["key_values"]
    due = queue.schedules.run(key_values=schedule["key_values"])
    queue.schedules.pause(key_values=schedule["key_values"])
    deploy(schedule=LATER, retries=1, backoff="2s")
    [schedule] = queue.schedules.find()
    assert (schedule["cron"], schedule["paused"], queue.result(due["item"])) == ([LATER], True, "all")
    deploy(schedule=LATER, retries=1, backoff="2s")
    assert [it["revision"] for it in queue.schedules.find()] == [schedule["revision"]] and not caplog.messages

    queue.schedules.set(item=schedule["item"], cron=[YEARLY])
    deploy(schedule=LATER)
    deploy()
    assert [it["cron"] for it in queue.schedules.find()] == [[YEARLY]] and "operator's schedule" in caplog.text
    follow_advice(caplog)
    assert not list(queue.schedules.find())


@pytest.mark.parametrize("cron", [YEARLY, LATER])
def test_a_deploy_keeps_the_pause_and_if_missed(willow: Client, cron: str) -> None:
    deploy(schedule=YEARLY)
    schedules = willow.queue("tasks").schedules
    [schedule] = schedules.find()
    schedules.set(item=schedule["item"], cron=[YEARLY], if_missed="skip")
    schedules.pause(key_values=schedule["key_values"])
    deploy(schedule=cron, retries=1)
    assert [(it["if_missed"], it["paused"]) for it in schedules.find()] == [("skip", True)]


def test_two_versions_that_start_together_leave_one_schedule(willow: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    apply = _reconcile.apply_schedule

    async def overtaken(*arguments: Any) -> bool:
        monkeypatch.setattr(_reconcile, "apply_schedule", apply)
        deploy(schedule=YEARLY)
        return await apply(*arguments)

    monkeypatch.setattr(_reconcile, "apply_schedule", overtaken)
    deploy(schedule=LATER)
    assert [it["cron"] for it in willow.queue("tasks").schedules.find()] == [[LATER]]


def test_the_old_window_of_a_shared_limit_is_reported(willow: Client, caplog: pytest.LogCaptureFixture) -> None:
    deploy(limits=[Rate(1, "1s", name="api")])
    deploy(limits=[Rate(600, "1m", name="api")])
    follow_advice(caplog)
    assert rules(willow) == [("tasks.api.rate-60000ms.api.default-600", 600)]


def test_the_leftovers_of_a_renamed_task_are_reported(willow: Client, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "willow")
    deploy(schedule=YEARLY, limits=[Concurrency(1)])
    deploy(name="renamed")
    assert re.findall(r"report has a (\w+), but is unknown", caplog.text) == ["rule", "schedule"]


def test_an_existing_queue_keeps_its_settings(willow: Client, caplog: pytest.LogCaptureFixture) -> None:
    deploy(keep_results="1m")
    deploy(keep_results="2m")
    assert willow.queue("tasks").get()["keep_results_ms"] == 60_000
    follow_advice(caplog)
    assert willow.queue("tasks").get()["keep_results_ms"] == 120_000
