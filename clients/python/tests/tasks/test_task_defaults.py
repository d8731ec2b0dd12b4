"""Whose defaults a job gets, and repeats of a job with and without them."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel, JsonValue
from test_task_fields import Page, sent

from willow_client import Client, RefusedError
from willow_client.tasks import App, NewJob
from willow_client.tasks._declaration import declared_schedule
from willow_client.tasks._defaults import describe, filled, separate
from willow_client.tasks._job import Attempt
from willow_client.tasks.testing import capture


def purge(tenant: str, dry_run: bool = True) -> list[str]:
    return [tenant for _ in range(2)]


def join(parts: list[list[str]], separator: str, end: str = ".") -> str:
    return separator.join(map(str, parts)) + end


def test_a_task_of_another_program_sends_its_defaults() -> None:
    def empty(tenant: str, dry_run: bool = True) -> None: ...

    def raising(tenant: str, dry_run: bool = True) -> None:
        raise NotImplementedError("it runs in Go")

    for task in (App().task(remote=True)(purge), App().task(empty), App().task(raising)):
        assert sent(task, "acme") == ({"tenant": "acme", "dry_run": True}, ["tenant"])


def test_the_defaults_of_models_are_sent_but_not_placeholders() -> None:
    def whole(page: Page) -> None: ...

    def nested(pages: list[Page], copies: int = ..., font: Any = ...) -> None: ...

    page = {"text": "a", "lang": "en"}
    assert sent(App().task(whole), Page(text="a")) == (page, ["text"])
    assert sent(App().task(nested), [Page(text="a")]) == ({"pages": [page]}, ["pages", "pages.text"])


def run_by(function: Any, job: NewJob, outputs: list[object] | None = None) -> tuple[Any, ...]:
    data, declared = job.item["data"], job.item["declared"]
    attempt = Attempt(data=data, fields=declared.get("fields"), defaults=declared.get("defaults"), outputs=outputs)
    return tuple(App().task(function)._signature.receive(attempt).args)


@pytest.mark.parametrize("remote", [False, True])
def test_only_a_worker_without_a_default_uses_that_of_the_producer(remote: bool) -> None:
    def changed(tenant: str, dry_run: bool = False) -> None: ...

    def required(tenant: str, dry_run: bool | None) -> None: ...

    def older(tenant: str) -> None: ...

    job = App().task(remote=remote)(purge)._new_job(["a"], {})
    assert [run_by(each, job) for each in (changed, required, older)] == [("a", False), ("a", True), ("a",)]


class German(BaseModel):
    text: str
    lang: str = "de"


@dataclass
class Plain:
    text: str
    lang: str


def render(pages: list[Page], copies: int = 1) -> None:
    print(pages)


@pytest.mark.parametrize("remote", [False, True])
def test_nested_defaults(remote: bool) -> None:
    def own(pages: list[German], copies: int) -> None: ...

    def required(pages: list[Plain | int], copies: int = 2) -> None: ...

    def untyped(pages: Any, copies: int = 2) -> None: ...

    job = App().task(remote=remote)(render)._new_job([[Page(text="a"), Page(text="b", lang="en")]], {})
    assert run_by(own, job) == ([German(text="a"), German(text="b", lang="en")], 1)
    assert run_by(required, job) == ([Plain("a", "en"), Plain("b", "en")], 2)
    assert run_by(untyped, job) == ([{"text": "a", "lang": "en"}, {"text": "b", "lang": "en"}], 2)


def test_a_merge_has_defaults_without_further_arguments() -> None:
    def total(parts: list[list[str]], end: str = ".") -> None: ...

    def required(parts: list[list[str]], end: str) -> None: ...

    app = App()
    with capture() as jobs:
        app.task(purge).map(["a"]).then(app.task(total)).enqueue()
    assert run_by(required, jobs[-1], []) == ([], ".")


def test_defaults_that_are_too_large_go_into_the_data() -> None:
    def large(text: str = "x" * 70_000) -> str:
        return text

    item = App().task(large)._new_job([], {}).item
    assert len(item["data"]["text"]) == 70_000 and "defaults" not in item["declared"]


def test_a_large_default_leaves_the_others_to_the_worker() -> None:
    def producer(text: str = "x" * 70_000, dry: bool = False) -> object:
        return text, dry

    def worker(text: str, dry: bool = True) -> object:
        return text, dry

    assert run_by(worker, App().task(producer)._new_job([], {})) == ("x" * 70_000, True)


def test_a_default_of_one_process_is_not_part_of_a_schedule() -> None:
    def declared(default: int) -> object:
        def tick(pid: int = default) -> int:
            return pid

        return declared_schedule(App().task(schedule="* * * * *")(tick))

    assert declared(1) == declared(2)


def test_each_job_gets_its_own_copy_of_a_mutable_default() -> None:
    def send(to: list[str] = []) -> int:  # noqa: B006
        return len(to)

    job = App().task(send)._new_job([], {})
    run_by(send, job)[0].append("ann")
    assert run_by(send, job) == ([],)


def test_the_vectors() -> None:
    for vector in json.loads((Path(__file__).parents[3] / "conformance/tasks/vectors.json").read_text())["defaults"]:
        passed, complete = vector["passed"], vector["complete"]
        assert json.loads(describe(passed, complete, in_data=False) or "") == vector["defaults"]
        assert filled(*separate(passed, json.dumps(vector["defaults"]))) == complete
        assert separate(complete, describe(passed, complete, in_data=True))[0] == passed
        assert all(separate(passed, text) == (passed, {}) for text in ("{", "null", '{"parts": 1}'))


@pytest.mark.parametrize("is_first_remote", [False, True])
def test_a_repeat_may_have_the_other_form(willow: Client, is_first_remote: bool) -> None:
    def enqueue(remote: bool, separator: str = "+") -> list[str]:
        app = App()
        task, merge = app.task(remote=remote)(purge), app.task(remote=remote)(join)
        ids = [task.map(["a", "b"]).then(merge, separator).enqueue(id="map").id]

        @app.on_enqueue
        def stamp(job: NewJob) -> None:
            job.item["idempotency_key"] = job.arguments["tenant"]
            job.item["data"]["tenant"] += "!"

        return [*ids, task.enqueue("c").id, *(handle.id for handle in task.enqueue_many(["d", "e"]))]

    assert enqueue(is_first_remote) == enqueue(not is_first_remote)
    with pytest.raises(RefusedError, match="ITEM_GROUP_CONFLICT"):
        enqueue(not is_first_remote, "-")
    assert len(list(willow.queue("tasks").find())) == 6


@pytest.mark.parametrize("value", [True, 1.0])
def test_a_default_that_is_changed_to_an_equal_value_of_another_type(value: JsonValue) -> None:
    class Settings(BaseModel):
        flags: dict[str, JsonValue] = {"v": 1}

    def show(settings: Settings) -> str:
        return repr(settings)

    task, settings = App().task(show), Settings()
    settings.flags["v"] = value
    with capture() as jobs:
        task.enqueue(Settings())
        task.enqueue(settings)
    assert json.dumps([job.item["data"] for job in jobs]) == json.dumps([{}, {"flags": {"v": value}}])
