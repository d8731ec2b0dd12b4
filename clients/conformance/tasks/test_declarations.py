"""What an app declares is in force, unless an operator has changed it."""

from harness.drivers import Fleet
from harness.programs import LANGUAGES, Language
from harness.space import Space
from harness.spec import App, Json, Task, job
from harness.waiting import wait_for, wait_until_equal

LEAP_DAY = "0 3 29 2 *"
"""A schedule that is almost never due, so that only a test runs it."""

SHOP: App = {
    "name": "shop",
    "tasks": [
        {"name": "alert", "kind": "handler"},
        {
            "name": "send",
            "queue": "mail",
            "knows": ["page.lang"],
            "aliases": ["mail"],
            "ignore_fields": ["legacy"],
            "retries": 2,
            "timeout_ms": 90_000,
            "lease_ms": 10_000,
            "on_failure": "alert",
            "limits": [{"limit": 3, "per": "tenant"}, {"limit": 500, "per_ms": 60_000, "name": "provider"}],
        },
        {"name": "report", "kind": "cron", "schedule": LEAP_DAY, "if_overlapping": "skip"},
        {"name": "elsewhere", "queue": "other", "remote": True, "limits": [{"limit": 1}]},
    ],
}


def test_the_declaration_is_the_same_in_all_languages(fleet: Fleet, language: Language) -> None:
    declaration = fleet.producer(language, SHOP).call("declaration")
    tasks = {task["name"]: task for task in declaration["tasks"]}
    assert (declaration["app"], set(tasks)) == ("shop", {"alert", "send", "report"})
    assert "fields" not in tasks["alert"]
    send = tasks["send"]
    assert send.pop("schema").startswith({"python": "py:", "typescript": "ts:", "go": "go:"}[language])
    send["fields"].sort()
    send["limits"] = sorted(({"per": []} | limit for limit in send["limits"]), key=lambda limit: limit["limit"])
    assert send == {
        "name": "send",
        "queue": "mail",
        "aliases": ["mail"],
        "fields": ["does", "legacy", "n", "page", "page.lang", "page.text", "tenant"],
        "max_attempts": 3,
        "max_runtime_ms": 90_000,
        "lease_ms": 10_000,
        "on_failure": {"task": "alert", "queue": "tasks"},
        "limits": [
            {"limit": 3, "per": ["tenant"]},
            {"limit": 500, "per_ms": 60_000, "per": [], "name": "provider", "unit": "provider"},
        ],
    }
    [schedule] = declaration["schedules"]
    assert (schedule["queue"], schedule["cron"], schedule["if_overlapping"]) == ("tasks", [LEAP_DAY], "skip")
    assert schedule["item"]["key_values"] == {"task": "report"}


def test_apply_needs_no_worker(fleet: Fleet, space: Space, language: Language) -> None:
    producer = fleet.producer(language, SHOP)
    planned = producer.call("apply", dry_run=True)
    assert {(change["kind"], change["action"]) for change in planned["changes"]} == {
        (kind, "create") for kind in ("queue", "task", "rule", "schedule")
    }
    assert (space.queues(), space.limits()) == ([], {})

    assert fleet.command(language, SHOP, "--apply").wait() == 0
    assert space.limits() == {"mail.send.all-names.concurrency.per-tenant": 3, "provider.rate-60000ms": 500}
    assert space.schedules() == [("tasks", {"task": "report"}, [LEAP_DAY])]
    assert (space.queues(), space.workers()) == (["mail", "tasks"], {})

    # Two processes of the same code have the same version.
    repeated = producer.call("apply", dry_run=False)
    assert (repeated["version"], repeated["changes"], repeated["problems"]) == (planned["version"], [], [])
    [app] = space.call("GET", "apps")["apps"]
    assert [version["version"] for version in app["versions"]] == [planned["version"]]


def limited(limit: int) -> App:
    return {"tasks": [{"name": "send", "limits": [{"limit": limit, "per": "tenant"}]}]}


def test_the_limit_of_the_newest_version_is_in_force(fleet: Fleet, space: Space, language: Language) -> None:
    old = fleet.worker(language, limited(2))
    ids = [old.enqueue("send", job(n, "hang")) for n in range(4)]
    # Jobs start in order, so the worker has passed over the earlier ones.
    space.wait_for_state(old.enqueue("send", job(tenant="globex")), "done")

    def states() -> list[str]:
        return [space.job(id)["state"] for id in ids]

    assert states() == ["in_flight", "in_flight", "waiting", "waiting"]
    fleet.worker(language, limited(3))
    wait_until_equal(states, ["in_flight", "in_flight", "in_flight", "waiting"])
    fleet.worker(language, limited(2))
    assert space.limits() == {"tasks.send.concurrency.per-tenant": 3}


def test_a_shared_limit_counts_across_queues_and_languages(fleet: Fleet, space: Space) -> None:
    def app(language: Language) -> App:
        limit = 2 if language == "typescript" else 5
        ask: Task = {"name": "ask", "queue": language, "limits": [{"limit": limit, "name": "provider"}]}
        return {"name": language, "tasks": [ask, {"name": "free", "queue": language}]}

    workers = {language: fleet.worker(language, app(language)) for language in LANGUAGES}
    assert space.limits() == {"provider.concurrency": 2}
    assert {problem["kind"] for problem in space.call("GET", "apps")["problems"]} == {"conflict"}
    ids = {}
    for language, worker in workers.items():
        ids[language] = worker.enqueue("ask", job(does="hang"))
        space.wait_for_state(worker.enqueue("free", job()), "done", language)
    assert [space.job(id, queue)["state"] for queue, id in ids.items()] == ["in_flight", "in_flight", "waiting"]
    workers["python"].call("repair")
    workers["go"].wait_for_run(ids["go"])


def test_an_operators_limit_wins_until_it_is_reset(fleet: Fleet, space: Space, language: Language) -> None:
    def rule() -> Json:
        return space.rules()["tasks.send.concurrency.per-tenant"]

    fleet.producer(language, limited(2) | {"name": "shop"}).call("apply", dry_run=False)
    space.call("PUT", f"limiter/rules/{rule()['id']}", {"limit": 9, "mode": "enforce"})
    worker = fleet.worker(language, limited(3) | {"name": "shop"})
    assert (rule()["limit"], rule()["declared"]) == (9, {"app": "shop", "limit": 3, "overridden": True})
    [problem] = space.call("GET", "apps")["problems"]
    assert problem["kind"] == "overridden"
    # A logger may escape quotes.
    wait_for(lambda: problem["detail"] in "\n".join(worker.log).replace('\\"', '"'), "a warning")

    space.call("POST", "apps/shop/reset", {"rule": rule()["name"]})
    assert (rule()["limit"], rule()["declared"]["overridden"]) == (3, False)


def test_a_schedule_runs_until_its_task_is_removed(fleet: Fleet, space: Space, language: Language) -> None:
    report: Task = {"name": "report", "kind": "cron", "schedule": LEAP_DAY}
    old = fleet.worker(language, {"tasks": [{"name": "send"}, report]})
    new = fleet.worker(language, {"tasks": [{"name": "send"}]})
    scheduled = space.call("POST", "queues/tasks/schedules/run", {"key_values": {"task": "report"}})["item"]
    space.wait_for_state(scheduled, "done")
    old.stop()
    wait_until_equal(space.schedules, [])
    wait_until_equal(lambda: set(space.workers()), {new.name})
