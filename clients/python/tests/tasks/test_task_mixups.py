"""Handles and merges never give the result of other work."""

import pytest

from willow_client import Client, NotDoneError, RefusedError
from willow_client.tasks import App, testing
from willow_client.testing import server
from willow_client.types import KeyValues

GROUP: KeyValues = {"task": "total", "map": "d"}


def total(parts: list[int]) -> int:
    return sum(parts)


@pytest.mark.usefixtures("willow")
def test_a_handle_refuses_the_job_of_another_task() -> None:
    task = App().task(total)
    id = task.enqueue([1]).id
    wrong = task.app.task(name="other")(total).handle(id)
    for call in (wrong.cancel, wrong.status, wrong.result):
        with pytest.raises(RefusedError, match="ITEM_NOT_FOUND"):
            call()
        testing.drain(task.app)
    assert task.handle(id).result() == 1


def test_a_producer_without_the_permission_to_read() -> None:
    with server() as guarded, Client(guarded.url) as anonymous:
        anonymous.queues.create(name="tasks")
        token = anonymous.access.create_identity(name="admin", grants=[{"allow": ["admin"]}])["token"]
        with Client(guarded.url, token=token) as admin:
            token = admin.access.create_identity(name="web", grants=[{"allow": ["producer"]}])["token"]
        task = App(guarded.url, token=token).task(total)
        with task.app.client:
            flow = task.map([[1]]).then(task)
            id = flow.enqueue(id="d").id
            assert flow.enqueue(id="d").id == id and task.handle(id).progress().unfinished == 1
            assert task.handle(id).status().state == "delayed"
            with pytest.raises(RefusedError, match="ITEM_NOT_FOUND"):
                task.app.task(name="other")(total).handle(id).status()


def test_an_empty_map_does_not_get_the_merge_of_a_deleted_one(willow: Client) -> None:
    task = App().task(total)
    flow = task.map([]).then(task)
    first = flow.enqueue(id="d")
    testing.drain(task.app)
    assert (first.result("0s"), flow.enqueue(id="d").id) == (0, first.id)
    willow.item_group(GROUP).delete()
    assert flow.enqueue(id="d").id != first.id


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_rescheduled_merge_waits_for_its_group(willow: Client, is_cancelled: bool) -> None:
    task, queue = App().task(total), willow.queue(willow.queues.create(name="tasks")["name"])
    group, members = willow.item_group(GROUP), [task._new_job(([number],), {}).item for number in (1, 2)]
    group.create()
    group.add("tasks", members[:1])
    testing.drain(task.app)
    merge = queue.enqueue(key_values={"task": "total"}, after=[{"group": GROUP}])
    queue.reschedule(item=merge["item"], to="now")
    if is_cancelled:
        willow.item_group(GROUP).cancel()
        testing.drain(task.app, allow_dead=True)
        with pytest.raises(NotDoneError, match="before all its jobs were enqueued"):
            merge.result()
    else:
        with pytest.raises(TimeoutError):
            testing.drain(task.app, timeout="500ms")
        group.seal(group.add("tasks", members))
        testing.drain(task.app)
        assert merge.result() == 3
