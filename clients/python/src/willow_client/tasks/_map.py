"""Fan-out and fan-in, on item groups."""

from __future__ import annotations

import uuid
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar, cast

from .._calls.core import GET_RESULT
from .._calls.item_group import chunks
from .._client import AsyncClient
from .._transport.runtime import run
from ..errors import RefusedError, WillowError, refusal
from ..types import ItemGroup, KeyValues
from . import _tracing
from ._codec import InvalidInputError
from ._connection import either
from ._handles import Handle, MapHandle
from ._producer import RECORDERS, NewJob, in_queue, prepared, send, warn_of_cost

if TYPE_CHECKING:
    from ._task import Task

R = TypeVar("R", covariant=True)
T = TypeVar("T")
Parts = TypeVar("Parts", contravariant=True)

DEDUPLICATION_MS = 5 * 60_000
"""The server remembers an idempotency key for ten minutes. This leaves five for adding the members."""


class Merger(Protocol[Parts, R]):
    def enqueue(self, parts: Parts, /) -> Handle[R]: ...


class Map(Generic[R]):
    """Validated jobs of one task, which are not enqueued yet."""

    def __init__(self, task: Task[..., R], jobs: list[NewJob]) -> None:
        self._task, self._jobs = task, jobs

    def then(self, merge: Merger[list[R], T]) -> Merge[T]:
        """Adds a task that gets all results, in the order of the inputs. Its keys come from the first input."""
        task = cast("Task[..., T]", merge)
        task._signature.check_merge()
        if "idempotency_key" in task._fields:
            # The merges of two maps are equal items, so the second caller would get the result of the first.
            raise ValueError("a merge cannot have an idempotency_key; use .then(…).enqueue(id=…)")
        if task.app._connection.target != self._task.app._connection.target:
            raise ValueError(
                f"the apps of the tasks {self._task.name} and {task.name} name different servers or spaces; "
                "declare a map and its merge in one app"
            )
        if task._keys and not self._jobs:
            raise InvalidInputError(f"the merge {task.name} takes its keys from the first input; give at least one")
        first = self._jobs[0].item["data"] if self._jobs else None
        return Merge(self, NewJob(task, {}, task._item(None, first, None)))

    def enqueue(self, *, id: str | None = None) -> MapHandle[R]:
        """Enqueues the jobs. A repeat with the same `id` and inputs adds only what is missing."""
        return run(self._send(self._task.app._blocking, id, None))[0]

    async def aenqueue(self, *, id: str | None = None) -> MapHandle[R]:
        """Like `enqueue`, for async callers."""
        return (await self._send(self._task.app.async_client, id, None))[0]

    async def _send(self, client: AsyncClient, id: str | None, merge: NewJob | None) -> tuple[MapHandle[R], str]:
        """Also returns the id of the merge."""
        if id is not None and not (isinstance(id, str) and id):
            raise ValueError(f"id={id!r} cannot identify a map; give a string that is not empty")
        task = self._task
        handle: MapHandle[R] = MapHandle(task, id or str(uuid.uuid4()))
        with _tracing.sending(task.queue, task.name) as traceparent:
            jobs = [prepared(job, traceparent) for job in self._jobs]
            if merge:
                merge = prepared(merge, traceparent)
                merge.item["after"] = [{"group": handle.key_values}]
            if RECORDERS:
                RECORDERS[-1].extend(jobs)
                return handle, await send(client, merge) if merge else ""
            created = await create_group(client, handle, jobs, merge)
            try:
                first = await in_queue(client, task, lambda: send_members(client, created, jobs))
                merge_id = await send_merge(client, created, first, len(jobs), merge) if merge else ""
                await either(client.item_group(handle.key_values).seal(len(jobs)))
            except BaseException as error:
                if not created["sealed"]:
                    error.add_note(f"The map is incomplete. To resume it, enqueue it again with id={handle.id!r}.")
                raise
        return handle, merge_id


class Merge(Generic[R]):
    """A map and its merge, which are not enqueued yet."""

    def __init__(self, map: Map[Any], job: NewJob) -> None:
        self._map, self._job = map, job

    def enqueue(self, *, id: str | None = None) -> Handle[R]:
        """Like `Map.enqueue`, but returns the handle of the merge."""
        return run(self._send(self._job.task.app._blocking, id))

    async def aenqueue(self, *, id: str | None = None) -> Handle[R]:
        """Like `enqueue`, for async callers."""
        return await self._send(self._job.task.app.async_client, id)

    async def _send(self, client: AsyncClient, id: str | None) -> Handle[R]:
        map, merge_id = await self._map._send(client, id, self._job)
        handle: Handle[R] = Handle(self._job.task, merge_id)
        handle._merged = map.key_values
        return handle


async def create_group(
    client: AsyncClient, handle: MapHandle[Any], jobs: list[NewJob], merge: NewJob | None
) -> ItemGroup:
    """In a partitioned space, this adds the partition key to the handle, and to the dependency of the merge."""
    try:
        return await either(client.item_group(handle.key_values).create())
    except RefusedError as error:
        if error.code != "PARTITION_KEY_MISSING":
            raise
    key = (await either(client.partitions.get()))["key"]
    handle._partition = partition_of(key, [*jobs, merge] if merge else jobs)
    if merge:
        merge.item["after"] = [{"group": handle.key_values}]
    return await either(client.item_group(handle.key_values).create())


def partition_of(key: str, jobs: list[NewJob]) -> KeyValues:
    """Returns the partition key with the value that all jobs share. An empty map can be in any partition."""
    value = jobs[0].item["key_values"].get(key, "") if jobs else ""
    for job in jobs:
        if key not in job.item["key_values"]:
            raise ValueError(f"the space is partitioned by {key}; add it to the keys of the task {job.task.name}")
        if job.item["key_values"][key] != value:
            raise InvalidInputError(f"the space is partitioned by {key}; enqueue one map for each {key}")
    return {key: value}


async def send_members(client: AsyncClient, group: ItemGroup, jobs: list[NewJob]) -> str | None:
    """Returns the id of the first member.

    Unlike `ItemGroup.add`, this sees the note of each reply. One oversized member would hold up the merge.
    """
    first: str | None = None
    members = ({**job.item, "group": group["key_values"], "group_index": index} for index, job in enumerate(jobs))
    for chunk in chunks(members):
        queue = jobs[0].task.queue
        reply = await client._core.change("POST /v1/queues/{queue}/items/batch", queue, body={"items": chunk})
        for member, result in zip(chunk, reply["results"], strict=True):
            if "error" in result:
                error = refusal(result["error"])
                error.add_note(f"This is input {member['group_index']} of the map.")
                raise error
            warn_of_cost(jobs[member["group_index"]], result)
            first = first or result["item"]
    return first


async def send_merge(client: AsyncClient, group: ItemGroup, first: str | None, total: int, merge: NewJob) -> str:
    # A group that is deleted and created again keeps its id, but its members get new ones.
    merge.item["idempotency_key"] = f"map:{first or group['id']}"
    if earlier := await earlier_merge(client, group, total, merge):
        return earlier
    id = await send(client, merge)
    # A merge that has ended before the seal belongs to a deleted group.
    if not total and await has_ended(client, merge.task.queue, id) and not (await reread(client, group))["sealed"]:
        raise WillowError(
            f"the empty map {group['key_values']['map']} would get the merge of an earlier map with this id; "
            "use another id, or repeat it in ten minutes"
        )
    return id


async def earlier_merge(client: AsyncClient, group: ItemGroup, total: int, merge: NewJob) -> str | None:
    """Finds the merge of a repeated map whose idempotency key may have expired."""
    if group["age_ms"] < DEDUPLICATION_MS:
        return None
    try:
        return await in_queue(client, merge.task, lambda: find_merge(client, group, merge))
    except RefusedError as error:
        if error.code == "FORBIDDEN":
            # The merge is sent after the last member.
            if group["total"] < total:
                return None
            error.add_note("After five minutes, a repeated map needs the permission queues.read to find its merge.")
        raise


async def find_merge(client: AsyncClient, group: ItemGroup, merge: NewJob) -> str | None:
    queue = client.queue(merge.task.queue)
    query: Any = {"where": {key: {"eq": value} for key, value in merge.item["key_values"].items()}}

    async def find_in(results: Any) -> str | None:
        async for item in results._all():
            if group["key_values"] in item.get("after_groups", ()):
                # An older item belongs to a deleted group. The group's age is read last, so it cannot be too small.
                current = await reread(client, group)
                if item["age_ms"] + item.get("ended_ago_ms", 0) <= current["age_ms"]:
                    return str(item["id"])
        return None

    # In the order in which an item moves, so that the search cannot miss it.
    id = await find_in(queue.find(query)) or await find_in(queue.dead_letters.find(query))
    if not id and (await reread(client, group))["sealed"]:
        id = await find_in(queue.finished_items.find(query))
    if not id and group["sealed"]:
        raise WillowError(
            f"the map {group['key_values']['map']} was enqueued earlier, and the queue no longer keeps its merge; "
            "to run it again, use another id"
        )
    return id


async def reread(client: AsyncClient, group: ItemGroup) -> ItemGroup:
    return await either(client.item_group(group["key_values"]).get())


async def has_ended(client: AsyncClient, queue: str, id: str) -> bool:
    try:
        return bool((await client._core.repeatable(GET_RESULT, queue, id))["ended"])
    except RefusedError as error:
        if error.code != "ITEM_NOT_FOUND":
            raise
        return True
