"""How jobs end: outcomes that the task has chosen, and failure handlers."""

import asyncio
import contextlib
from collections.abc import Iterator

import pytest

from willow_client import Client, Item
from willow_client.tasks import App, Failure, GiveUp, Job, testing

pytestmark = pytest.mark.usefixtures("willow")


@pytest.mark.parametrize("how", ["group", "swallowed", "replaced", "swallowed by middleware"])
def test_a_snooze_or_give_up_survives(willow: Client, how: str) -> None:
    def catch_all(job: Job) -> Iterator[None]:
        with contextlib.suppress(Exception):
            yield

    @App().task(middleware=[catch_all] if "middleware" in how else [])
    async def call(job: Job, snoozes: bool) -> None:
        async def end() -> None:
            job.snooze("1h") if snoozes else job.give_up("hopeless")

        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(end())
        except Exception:
            if how == "replaced":
                raise OSError from None
            if how != "swallowed":
                raise

    snoozed, dead = call.enqueue_many([True, False])
    call.app.run(until_empty=True)
    item = willow.queue("tasks").get_item(snoozed.id)
    assert (item["state"], item["attempts"], dead.status().reason) == ("delayed", 0, "hopeless")


def test_a_handler_hears_of_every_kind_of_failure(willow: Client) -> None:
    app, failures, last_attempts = App(queue="pages"), dict[str, Failure](), []

    @app.task(queue="alerts")
    def alert(failure: Failure) -> None:
        failures[failure.id] = failure

    @app.task(keys="tenant", retries=1, on_failure=alert)
    def page(job: Job, number: int, tenant: str) -> int:
        last_attempts.append(job.is_last_attempt)
        return 1 // number

    @app.task(on_failure=alert)
    def total(parts: list[int]) -> None: ...

    @app.task
    def other() -> None:
        raise GiveUp("no")

    app.apply()
    merge, overridden = page.map([0], "acme").then(total).enqueue(), other.options(on_failure=alert).enqueue()
    invalid = willow.queue("pages").enqueue(key_values={"task": "page"}, data={"number": "x", "tenant": "a"})["item"]
    assert len(testing.drain(app, allow_dead=True)) == len(failures) == 4
    assert failures.pop(invalid).input == {"number": "x", "tenant": "a"}
    assert (failures.pop(merge.id).task, failures.pop(overridden.id).reason) == ("total", "no")
    [failed] = failures.values()
    assert (failed.queue, failed.keys, failed.attempts) == ("pages", {"task": "page", "tenant": "acme"}, 2)
    assert failed.reason.startswith("ZeroDivisionError") and last_attempts == [False, True]


def test_plain_items_know_their_last_attempt_and_their_failure(willow: Client) -> None:
    seen = []

    def work(item: Item) -> None:
        seen.append((item.is_last_attempt, item.failure and item.failure["item"]))
        assert item.failure

    queue = willow.queue(willow.queues.create(name="jobs")["name"])
    id = queue.enqueue(key_values={"task": "a"}, max_attempts=1, on_failure={"task": "b"})["item"]
    willow.worker("jobs")(work).run(until_empty=True)
    assert seen == [(True, None), (False, id)]
