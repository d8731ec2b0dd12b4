"""Handles and merges never give the result of other work."""

from typing import Any
from unittest.mock import Mock

import pytest

from willow_client import Client, NotDoneError, RefusedError, WillowError
from willow_client._calls.core import Core
from willow_client.tasks import App, _map, testing
from willow_client.testing import server
from willow_client.types import KeyValues

GROUP: KeyValues = {"task": "total", "map": "d"}


def total(parts: list[int]) -> int:
    return sum(parts)


@pytest.mark.parametrize("is_server_old", [False, True])
def test_a_handle_refuses_the_job_of_another_task(
    willow: Client, monkeypatch: pytest.MonkeyPatch, is_server_old: bool
) -> None:
    repeatable = Core.repeatable

    async def with_unknown_parameter(*arguments: Any, query: str | None = None, **named: Any) -> Any:
        return await repeatable(*arguments, unknown=query, **named)

    if is_server_old:
        monkeypatch.setattr(Core, "repeatable", with_unknown_parameter)
    task = App().task(total)
    id = task.enqueue([1]).id
    wrong = task.app.task(name="other")(total).handle(id)
    for call in (wrong.cancel, wrong.status, wrong.result):
        with pytest.raises(RefusedError, match="ITEM_NOT_FOUND"):
            call()
        testing.drain(task.app)
    assert task.handle(id).result() == 1


def test_a_producer_without_the_permission_to_read(monkeypatch: pytest.MonkeyPatch) -> None:
    with server() as guarded, Client(guarded.url) as anonymous:
        anonymous.queues.create(name="tasks")
        token = anonymous.access.create_identity(name="admin", grants=[{"allow": ["admin"]}])["token"]
        with Client(guarded.url, token=token) as admin:
            token = admin.access.create_identity(name="web", grants=[{"allow": ["producer"]}])["token"]
        task = App(guarded.url, token=token).task(total)
        with task.app.client:
            monkeypatch.setattr(_map, "DEDUPLICATION_MS", 0)
            flow = task.map([[1]]).then(task)
            id = flow.enqueue(id="d").id
            with pytest.raises(RefusedError, match="to find its merge"):
                flow.enqueue(id="d")
            assert task.handle(id).status().state == "delayed"
            with pytest.raises(RefusedError, match="ITEM_NOT_FOUND"):
                task.app.task(name="other")(total).handle(id).status()


def test_an_empty_map_refuses_the_merge_of_a_deleted_one(willow: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    task = App().task(total)
    flow = task.map([]).then(task)
    first = flow.enqueue(id="d")
    testing.drain(task.app)
    assert flow.enqueue(id="d").id == first.id
    willow.item_group(GROUP).delete()
    for deduplication_ms in (_map.DEDUPLICATION_MS, 0):
        monkeypatch.setattr(_map, "DEDUPLICATION_MS", deduplication_ms)
        with pytest.raises(WillowError, match="the merge of an earlier map"):
            flow.enqueue(id="d")


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_rescheduled_merge_waits_for_its_group(
    willow: Client, monkeypatch: pytest.MonkeyPatch, is_cancelled: bool
) -> None:
    task, queue = App().task(total), willow.queue("tasks")
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(_map, "send_merge", Mock(side_effect=KeyboardInterrupt))
        task.map([[1]]).then(task).enqueue(id="d")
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
        task.map([[1], [2]]).enqueue(id="d")
        testing.drain(task.app)
        assert merge.result() == 3
