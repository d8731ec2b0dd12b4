"""Tasks that run several jobs in one call, and enqueues of many jobs."""

import asyncio
from typing import Any, assert_type

import pytest
from test_task_wire import Page

from willow_client import Client, RefusedError
from willow_client.tasks import App, GiveUp, Handle, InvalidInputError, Job, testing

pytestmark = pytest.mark.usefixtures("willow")


@pytest.mark.parametrize("has_event_loop", [False, True])
def test_each_job_of_a_batch_has_its_own_outcome(willow: Client, has_event_loop: bool) -> None:
    app, batches = App(), []

    @app.batch_task(size=10, key="tenant")
    def double(pages: list[Page]) -> list[int | Exception]:
        batches.append([(page.tenant, page.number) for page in pages])
        return [2 * page.number if page.number else GiveUp("zero") for page in pages]

    first, zero, other = double.enqueue_many([Page("a", 1), Page("a", 0), Page("b", 2)])
    assert_type(first, Handle[int])
    invalid = willow.queue("tasks").enqueue(key_values={"task": "double", "tenant": "a"}, data={"tenant": "a"})["item"]
    dead = asyncio.run(testing.adrain(app, allow_dead=True)) if has_event_loop else testing.drain(app, allow_dead=True)
    assert {letter["id"] for letter in dead} == {zero.id, invalid}
    assert (first.result(), other.result(), batches) == (2, 4, [[("a", 1), ("a", 0)], [("b", 2)]])
    assert double([Page("c", 3)]) == [6]


def test_giving_up_one_job_spares_the_others() -> None:
    @App().batch_task(size=3, retries=0)
    async def index(jobs: list[Job], words: list[str]) -> None:
        for job, word in zip(jobs, words, strict=True):
            if not word:
                job.give_up("empty")

    handles = index.enqueue_many(["a", "", "b"])
    testing.drain(index.app, allow_dead=True)
    assert [handle.status().state for handle in handles] == ["done", "dead", "done"]


def test_mistakes_in_batch_tasks_are_named() -> None:
    def single(page: Page) -> None: ...

    def one_result(pages: list[Page]) -> int:
        return 1

    def too_few(pages: list[Page]) -> list[int]:
        return []

    app: Any = App()
    for function, message in [(single, "one list of inputs"), (one_result, "one result for each input")]:
        with pytest.raises(TypeError, match=message):
            app.batch_task(size=2)(function)
    app.batch_task(size=2, retries=0)(too_few).enqueue(Page("a", 1))
    assert "0 results for 1 items" in testing.drain(app, allow_dead=True)[0]["reason"]


def test_many_jobs_are_validated_first_and_keep_their_order(willow: Client) -> None:
    @App().task(keys="tenant")
    def send(tenant: str, subject: str) -> None: ...

    inputs: Any = ["a", 7]
    with pytest.raises(InvalidInputError, match="input 1 of the list"):
        send.enqueue_many(inputs, "hello")
    handles = asyncio.run(send.aenqueue_many(map(str, range(1001)), subject="hello"))
    assert len({handle.id for handle in handles}) == 1001 and send.enqueue_many([], "") == []
    assert willow.queue("tasks").get_item(handles[-1].id)["key_values"]["tenant"] == "1000"
    willow.queue("tasks").patch(max_items=1002)
    with pytest.raises(RefusedError, match=r"inputs \[1\] are refused"):
        send.enqueue_many("ab", "hello")
