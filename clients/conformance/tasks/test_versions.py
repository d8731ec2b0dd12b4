"""Two versions of a task meet, and no job fails or changes because of the difference."""

import time

import pytest

from harness.drivers import Fleet
from harness.programs import LANGUAGES, Language, Programs
from harness.space import Space
from harness.spec import App, Task, job, without_defaults
from harness.waiting import wait_for

FORMS = [*((language, False) for language in LANGUAGES), ("python", True)]
"""A Python task takes a model, or else parameters."""

each_form = pytest.mark.parametrize(("layer", "parameters"), FORMS, ids=[*LANGUAGES, "python-parameters"])


def shop(task: Task) -> App:
    return {"name": "shop", "tasks": [{"name": "send", "retries": 0, **task}]}


def wait_until_declined(space: Space, id: str) -> str:
    """Returns the reason."""
    reason = str(wait_for(lambda: space.job(id).get("reason"), "a worker to decline the job"))
    assert reason.startswith("no compatible worker"), space.job(id)
    assert space.job(id)["state"] != "dead"
    return reason


@each_form
def test_a_job_waits_for_a_worker_that_knows_its_fields(
    fleet: Fleet, space: Space, layer: Language, parameters: bool
) -> None:
    new_app = shop({"knows": ["dry_run", "page.lang"], "parameters": parameters})
    old = fleet.worker(layer, shop({"parameters": parameters}))
    producer = fleet.producer(layer, new_app)
    inputs = {"dry_run": job(dry_run=True), "page.lang": job(page={"text": "eins", "lang": "de"})}
    ids = {field: producer.enqueue("send", input) for field, input in inputs.items()}
    # A field that the producer knows, but has not passed, is no obstacle.
    plain = producer.enqueue("send", job())
    space.wait_for_state(plain, "done")
    for field, id in ids.items():
        assert f"`{field}`" in wait_until_declined(space, id)

    new = fleet.worker(layer, new_app)
    for field, id in ids.items():
        assert space.wait_for_state(id, "done")["attempts"] == 1
        run = new.wait_for_run(id)
        assert (run["attempt"], without_defaults(run["input"])) == (1, inputs[field])
    assert [run["id"] for run in old.runs] == [plain]


@each_form
def test_a_removed_field_is_dropped_only_if_the_task_says_so(
    fleet: Fleet, space: Space, layer: Language, parameters: bool
) -> None:
    old = fleet.producer(layer, shop({"knows": ["dry_run", "page.lang"], "parameters": parameters}))
    old.call("apply", dry_run=False)
    # Without the list of its fields, as from the command line.
    untyped = {"key_values": {"task": "send"}, "data": job(page={"text": "eins", "lang": "de"})}
    kept = space.call("POST", "queues/tasks/items", untyped)["item"]
    dropped = old.enqueue("send", job(dry_run=True))
    new = fleet.worker(layer, shop({"ignore_fields": ["dry_run"], "parameters": parameters}))
    assert new.wait_for_run(dropped)["input"] == job()
    assert "`page.lang`" in wait_until_declined(space, kept)


def test_a_merge_waits_for_a_worker_that_knows_its_results(fleet: Fleet, space: Space, language: Language) -> None:
    new_app, page = shop({"kind": "page_merge", "knows": ["page.lang"]}), {"text": "eins", "lang": "de"}
    old = fleet.worker(language, shop({"kind": "page_merge"}))
    fleet.producer(language, new_app).call("apply", dry_run=False)
    space.call("POST", "queues", {"name": "pages"})
    merge = {"key_values": {"task": "send"}, "data": {}, "declared": {"fields": []}}
    request = {
        "key_values": {"task": "read", "map": "book"},
        "items": [{"key_values": {"task": "read"}}],
        "total": 1,
        "merge": {"queue": "tasks", "item": merge},
    }
    id = space.call("POST", "queues/pages/maps", request)["group"]["merge"]["item"]
    [member] = space.call("POST", "queues/pages/dequeue", {})["items"]
    ack = {"action": "ack", "item": member["item"], "lease_token": member["lease_token"], "output": page}
    space.call("POST", "queues/pages/settle", {"items": [ack]})
    assert "lang`" in wait_until_declined(space, id)
    run = fleet.worker(language, new_app).wait_for_run(id)
    assert (run["attempt"], run["input"], old.runs) == (1, [page], [])


def test_a_released_worker_gets_no_job_with_a_newer_field(
    fleet: Fleet, space: Space, released: Programs, language: Language
) -> None:
    assert fleet.command(language, shop({}), "--apply").wait() == 0
    old = fleet.command(language, {"tasks": shop({})["tasks"]}, programs=released)
    producer = fleet.producer(language, shop({"knows": ["dry_run"]}))
    id, plain = producer.enqueue("send", job(dry_run=True)), producer.enqueue("send", job())
    old.wait_for_run(plain)
    assert "`dry_run`" in wait_until_declined(space, id)
    assert fleet.worker(language, shop({"knows": ["dry_run"]})).wait_for_run(id)["attempt"] == 1
    assert old.runs_of(id) == []


def test_a_released_worker_gets_the_job_of_an_untyped_producer(
    fleet: Fleet, space: Space, released: Programs, language: Language
) -> None:
    assert fleet.command(language, shop({}), "--apply").wait() == 0
    old = fleet.command(language, {"tasks": shop({})["tasks"]}, programs=released)
    item = {"key_values": {"task": "send"}, "data": job(), "declared": {}}
    old.wait_for_run(space.call("POST", "queues/tasks/items", item)["item"])


LAPS = shop({"kind": "laps"})
MEMBERS, MERGES = ("-task", "lap", "-task", "bare"), ("-task", "laps", "-task", "bares")


def test_released_go_clients_read_the_durations_of_a_current_worker(fleet: Fleet, released: Programs) -> None:
    fleet.worker("go", LAPS, *MEMBERS)
    old = fleet.command("go", LAPS, *MERGES, programs=released)
    old.call("enqueue", task="send")
    assert old.call("result", task="send") == [30, 30, 30]


def test_a_released_go_worker_gets_no_merge_of_durations(fleet: Fleet, space: Space, released: Programs) -> None:
    new = fleet.worker("go", LAPS, *MEMBERS)
    fleet.command("go", LAPS, *MERGES, programs=released)
    for merge in new.call("enqueue", task="send")[1:]:
        assert "#duration" in wait_until_declined(space, merge)
    fleet.worker("go", LAPS, *MERGES)
    assert new.call("result", task="send") == [30, 30, 30]


@each_form
def test_the_job_of_an_untyped_producer_is_checked_against_other_versions(
    fleet: Fleet, space: Space, layer: Language, parameters: bool
) -> None:
    fleet.producer(layer, shop({"knows": ["dry_run"], "parameters": parameters})).call("apply", dry_run=False)
    fleet.worker(layer, shop({"parameters": parameters}))
    item = {"key_values": {"task": "send"}, "declared": {}}
    dry, plain = (space.call("POST", "queues/tasks/items", item | {"data": it}) for it in (job(dry_run=True), job()))
    space.wait_for_state(plain["item"], "done")
    assert "`dry_run`" in wait_until_declined(space, dry["item"])


def test_a_job_waits_if_a_field_has_changed_its_type(fleet: Fleet, space: Space, language: Language) -> None:
    fleet.worker(language, shop({}))
    id = fleet.producer(language, shop({"n_is_text": True})).enqueue("send", job("seven"))
    wait_until_declined(space, id)
    run = fleet.worker(language, shop({"n_is_text": True})).wait_for_run(id)
    assert (run["attempt"], run["input"]) == (1, job("seven"))


def test_a_deployment_fixes_the_timeout_of_existing_jobs(fleet: Fleet, space: Space, language: Language) -> None:
    old = fleet.worker(language, shop({"timeout_ms": 100}))
    id = old.enqueue("send", job(does="hang"))
    space.wait_for_state(id, "dead")
    old.call("repair")
    old.stop()

    new = fleet.worker(language, shop({"timeout_ms": 3_600_000}))
    space.call("POST", "queues/tasks/dead-letters/redrive", {})
    new.wait_for_run(id)
    # Longer than the old timeout.
    time.sleep(0.3)
    new.call("repair")
    space.wait_for_state(id, "done")


def test_jobs_follow_a_task_to_its_new_name_and_queue(fleet: Fleet, space: Space, language: Language) -> None:
    old_app, new_app = shop({}), shop({"name": "deliver", "aliases": ["send"], "queue": "urgent"})
    old = fleet.producer(language, old_app)
    old.call("apply", dry_run=False)
    earlier = old.enqueue("send", job(1))
    new = fleet.worker(language, new_app)
    later = old.enqueue("send", job(2))
    assert [old.call("result", task="send", id=id) for id in (earlier, later)] == ["1", "2"]

    # After a rollback, the old code runs the jobs of a name that it has never had.
    new.stop()
    left = fleet.producer(language, new_app).enqueue("deliver", job(3))
    fleet.worker(language, old_app)
    assert space.wait_for_state(left, "done", "urgent")["output"] == "3"
