"""Declarations, registration, and two versions of an app on one server."""

import contextlib
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import Mock

import httpx
import pytest
from pydantic import BaseModel
from relay import Relay, unknown_route

from willow_client import Client, WillowError
from willow_client.tasks import App, Concurrency, Job, Rate, Task, _registration, _runner, testing
from willow_client.testing import wait_until

YEARLY = "0 3 1 1 *"


@pytest.fixture(autouse=True)
def quick_heartbeats(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_registration, "HEARTBEATS_PER_LEASE", 16)


@contextlib.contextmanager
def working(app: App, name: str = "worker") -> Iterator[None]:
    with ThreadPoolExecutor() as threads:
        running = threads.submit(app.run, name=name, concurrency=1)
        try:
            wait_until(lambda: running.done() or name in workers(app.client), "the registration")
            yield
        finally:
            app.stop()
            running.result(120)


def workers(client: Client) -> dict[str, Any]:
    return {worker["name"]: worker for worker in client.registered_workers.list()["workers"]}


def version(function: Callable[..., object], **settings: Any) -> Task[..., Any]:
    settings.setdefault("name", "send")
    return App(name="shop").task(**settings)(function)


def old(to: str) -> str:
    return f"old {to}"


def new(to: str, dry_run: bool = False) -> str:
    return f"new {to} {dry_run}"


def test_the_declaration_describes_the_app(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WILLOW_APP_VERSION", "1.4")
    app = App(name="shop", keep_results="1m")
    limits = [Rate(9, "1s", name="api"), Concurrency(2, per="tenant")]

    @app.task(aliases="old", retries=1, priority=3, limits=limits, schedule=YEARLY, if_overlapping="skip")
    def report(tenant: str = "all") -> None: ...

    app.task(remote=True, queue="elsewhere")(old)
    known = {"schema": report._signature.schema, "max_attempts": 2}
    item = {
        "key_values": {"task": "report", "tenant": "all"},
        "data": {"tenant": "all"},
        "costs": {"api": 1},
        "priority": 3,
    }
    declared_limits = [{"limit": 2, "per": ["tenant"]}, {"limit": 9, "per_ms": 1000, "unit": "api", "name": "api"}]
    task = {"name": "report", "queue": "tasks", "aliases": ["old"], "fields": ["tenant"], "limits": declared_limits}
    schedule = {"queue": "tasks", "cron": [YEARLY], "if_overlapping": "skip"}
    defaults = '{"values":{"tenant":"all"},"in_data":true}'
    assert dict(app.declaration()) == {
        "app": "shop",
        "version": "1.4",
        "queues": [{"name": "tasks", "keep_results_ms": 60_000}],
        "tasks": [task | known],
        "schedules": [schedule | {"item": item | {"declared": known | {"fields": [], "defaults": defaults}}}],
    }
    with pytest.raises(ValueError, match="both have the name old"):
        App().task(old).app.task(aliases="old")(new)


def test_an_app_is_applied_without_a_worker(willow: Client) -> None:
    app = version(lambda: None, limits=[Concurrency(2)], schedule=YEARLY).app
    planned = app.apply(dry_run=True)["changes"]
    assert {"rule", "schedule"} <= {change["kind"] for change in planned} and not list(willow.rules.find())
    assert app.apply()["changes"] == planned and app.apply()["changes"] == []
    assert [rule["limit"] for rule in willow.rules.find()] == [2]
    assert [schedule["key_values"] for schedule in willow.queue("tasks").schedules.find()] == [{"task": "send"}]
    version(lambda: None).app.apply()
    assert not list(willow.rules.find()) and not list(willow.queue("tasks").schedules.find())


def test_a_pool_leaves_the_schedules_of_another(willow: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    def scheduling(task: str, **options: Any) -> App:
        return App(name="shop", **options).task(name=task, schedule=YEARLY)(lambda: None).app

    def scheduled() -> set[object]:
        return {schedule["key_values"]["task"] for schedule in willow.queue("tasks").schedules.find()}

    monkeypatch.setenv("WILLOW_APP_POOL", "")
    assert "pool" not in App().declaration()
    monkeypatch.setenv("WILLOW_APP_POOL", "mail")
    with working(scheduling("send", version="1"), "mail"):
        with working(scheduling("report", version="2", pool="reports"), "reports"):
            assert scheduled() == {"send", "report"}
            [app] = willow.apps.list()["apps"]
            assert {it["version"]: it["pool"] for it in app["versions"]} == {"1": "mail", "2": "reports"}
        assert scheduled() == {"send", "report"}
    scheduling("digest", version="3").apply()
    assert scheduled() == {"digest", "report"}


def test_a_worker_is_registered_while_it_runs(willow: Client, caplog: pytest.LogCaptureFixture) -> None:
    app, go_on = App(version="7"), threading.Event()
    wait = app.task(name="wait", limits=[Concurrency(2)])(lambda: go_on.wait(120))
    app.apply()
    willow.rules.update("tasks.wait.concurrency", limit=1, mode="enforce")
    with working(app, "first"):
        handle = wait.enqueue()
        wait_until(lambda: workers(willow)["first"]["busy"] == 1, "the busy slot")
        # As if its lease had expired.
        willow.registered_workers.unregister(workers(willow)["first"]["id"])
        wait_until(lambda: "first" in workers(willow), "the new registration")
        go_on.set()
        handle.result()
    assert not workers(willow)
    assert [(attempt["consumer"], attempt["version"]) for attempt in handle.logs()] == [("first", "7")]
    assert len([message for message in caplog.messages if "tasks.wait.concurrency" in message]) == 1


def test_a_worker_outlasts_the_deletion_of_a_queue(
    willow: Client, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_runner, "MISSING_QUEUE_PAUSE", 0.1)
    send = version(old)
    other = send.app.task(queue="other")(new)
    with working(send.app):
        assert other.enqueue("a").result("2m") == "new a False"
        wait_until(lambda: willow.queue("other").get()["consumers_waiting"] == 1, "the dequeue")
        willow.queue("other").delete()
        # The server may create the declared queue again before the worker finds it missing.
        warnings = ("the queue other was deleted", "the queue other cannot dequeue")
        wait_until(lambda: any(warning in caplog.text for warning in warnings), "the warning")
        assert send.enqueue("b").result("2m") == "old b"
        assert other.enqueue("c").result("2m") == "new c False"


def test_a_job_waits_for_a_worker_that_knows_its_fields(willow: Client, caplog: pytest.LogCaptureFixture) -> None:
    before, after = version(old, retries=0), version(new, retries=0)
    plain, *dry_runs = after.enqueue("a"), *after.enqueue_many("bc", dry_run=True)
    before.app.run(until_empty=True)
    assert plain.result("0s") == "old a"
    item = willow.queue("tasks").get_item(dry_runs[0].id)
    assert item["attempts"] == 0 and "it does not know the field `dry_run`" in item["reason"]
    assert caplog.text.count("declined the job") == 1
    testing.drain(after.app)
    assert [handle.result("0s") for handle in dry_runs] == ["new b True", "new c True"]


class Part(BaseModel):
    n: int


class Refundable(Part):
    refund: bool = False


class StrictPart(Part, extra="forbid"):
    pass


def merging(result: Any, kind: Any, **settings: Any) -> tuple[Task[..., Any], Task[..., Any]]:
    """Returns a task with this result, and a merge that reads it as `kind`."""

    def total(parts: list[kind]) -> str:
        return repr(parts)

    part = version(lambda _: result, name="part")
    return part, part.app.task(**settings)(total)


def test_a_merge_waits_for_a_worker_that_knows_its_results(willow: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    # No heartbeat tells the old worker of the new version.
    monkeypatch.setattr(_registration, "HEARTBEATS_PER_LEASE", 0.01)
    result = {"n": 1, "refund": True}
    (part, before), (_, after) = merging(result, Part), merging(result, Refundable)
    with working(before.app):
        # No version of the merge reads the field yet.
        assert part.map([1]).then(before).enqueue().result("2m") == "[Part(n=1)]"
        after.app.apply()
        handle = part.map([1]).then(before).enqueue()
        wait_until(lambda: handle.status().state == "done" or reason(willow) != "", "the merge")
        assert "it does not know the field `parts.refund`" in reason(willow)
    testing.drain(after.app)
    assert handle.result("0s") == "[Refundable(n=1, refund=True)]"

    part, ignoring = merging(result, StrictPart, ignore_fields="parts.refund")
    handle = part.map([1]).then(ignoring).enqueue()
    testing.drain(part.app)
    assert handle.result("0s") == "[StrictPart(n=1)]"


def test_a_merge_keeps_a_new_field_if_its_parameter_is_renamed_too(willow: Client) -> None:
    def total(results: list[Refundable]) -> str:
        return repr(results)

    part, before = merging({"n": 1, "refund": True}, Part)
    after = version(total, name="total")
    after.app.apply()
    with working(before.app):
        handle = part.map([1]).then(before).enqueue()
        wait_until(lambda: handle.status().state == "done" or reason(willow) != "", "the merge")
        assert "it does not know the field `parts.refund`" in reason(willow)
    testing.drain(after.app)
    assert handle.result("0s") == "[Refundable(n=1, refund=True)]"


def reason(client: Client) -> str:
    return "".join(job.get("reason", "") for job in client.queue("tasks").jobs.find())


def test_a_merge_waits_if_its_results_cannot_be_checked(willow: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_registration.Registration, "renew", Mock(side_effect=WillowError("no answer")))
    part, total = merging({"n": 1, "refund": True}, Part)
    handle = part.map([1]).then(total).enqueue()
    part.app.run(until_empty=True)
    assert handle.status().state != "done" and willow.queue("tasks").get_item(handle.id)["attempts"] == 0


@pytest.mark.usefixtures("willow")
@pytest.mark.parametrize("result", [{"n": "one"}, {"n": 1, "refund": True}], ids=["type", "forbidden field"])
def test_invalid_results_are_declined(result: object, caplog: pytest.LogCaptureFixture) -> None:
    part, total = merging(result, StrictPart)
    handle = part.map([1]).then(total).enqueue()
    testing.drain(part.app, allow_dead=True)
    assert handle.status().state == "dead"
    assert "unless another version may accept it: invalid input of the task total: parts.0." in caplog.text


@pytest.mark.usefixtures("willow")
def test_a_deployment_repairs_a_dead_letter() -> None:
    def flaky(job: Job) -> bool:
        assert job.attempt == 2
        return job.is_last_attempt

    before, after = version(flaky, retries=0), version(flaky, retries=1)
    handle, overridden = before.enqueue(), before.options(retries=0).enqueue()
    testing.drain(before.app, allow_dead=True)
    after.app.apply()
    handle.retry()
    overridden.retry()
    testing.drain(after.app, allow_dead=True)
    assert (handle.result("0s"), overridden.status().state) == (True, "dead")
    with pytest.raises(WillowError, match="is done, and only a dead letter"):
        handle.retry()


@pytest.mark.usefixtures("willow")
def test_a_renamed_task_runs_its_old_jobs() -> None:
    id, renamed = version(old).enqueue("a").id, version(new, name="deliver", aliases=["send"])
    testing.drain(renamed.app)
    assert renamed.handle(id).result("0s") == "new a False" and [job["id"] for job in renamed.find()] == [id]


@pytest.mark.usefixtures("willow")
@pytest.mark.parametrize("change", [{"name": "deliver", "aliases": "send"}, {"queue": "urgent"}], ids=["name", "queue"])
def test_a_running_worker_takes_over_after_a_rollback(change: dict[str, str]) -> None:
    before, after = version(old), version(new, **change)
    with working(before.app):
        after.app.run(until_empty=True)
        assert after.enqueue("a").result("2m") == "old a"
        assert before.enqueue("b").result("2m") == "old b"


def test_an_older_server_is_named(relay: Relay) -> None:
    problem = {"code": "INVALID_FIELD", "status": 400, "detail": "", "field": "declared"}
    relay.rules |= {
        "apply": unknown_route,
        "maps": unknown_route,
        "items": lambda *_: httpx.Response(400, json=problem),
    }
    task = App(relay.url).task(old)
    with task.app.client:
        for call in (task.app.apply, task.map("a").enqueue, lambda: task.enqueue("a")):
            with pytest.raises(WillowError, match="upgrade the server first"):
                call()
