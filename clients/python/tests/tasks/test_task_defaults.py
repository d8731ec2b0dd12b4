"""Whose defaults a job gets, and repeats of a job with and without them."""

from typing import Any

import pytest
from test_task_fields import Page, received, sent

from willow_client import Client, RefusedError
from willow_client.tasks import App, NewJob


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


def test_another_version_applies_its_own_default() -> None:
    def changed(tenant: str, dry_run: bool = False) -> bool:
        return dry_run

    assert received(App().task(changed), *sent(App().task(purge), "acme")) == ("acme", False)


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
