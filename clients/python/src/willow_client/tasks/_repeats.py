"""Lets a repeated map meet its first run, although a deployment has changed the name, keys or queue of a task.

The server compares the queue, key values and data of each job. So a repeat takes the first two from the first run.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from .._client import AsyncClient
from ..types import ItemGroup, KeyValues
from ._connection import either
from ._handles import PAGE_SIZE
from ._moves import MISSING, ignoring, other_queues
from ._producer import NewJob, under_name

if TYPE_CHECKING:
    from ._task import Task

Placed = tuple[str, NewJob]
"""A job, and the queue to which it is sent."""


async def find_group(client: AsyncClient, key_values: KeyValues, jobs: list[NewJob]) -> ItemGroup | None:
    """In a partitioned space, the server has added the partition key of the jobs to these key values."""
    with ignoring("ITEM_GROUP_NOT_FOUND", "FORBIDDEN"):
        with ignoring("PARTITION_KEY_MISSING"):
            return await either(client.item_group(key_values).get())
        key = (await either(client.partitions.get()))["key"]
        value = jobs[0].item["key_values"].get(key, "") if jobs else ""
        return await either(client.item_group({**key_values, key: value}).get())
    return None


async def first_name(client: AsyncClient, task: Task[..., Any], id: str, jobs: list[NewJob]) -> str:
    """Returns the name under which the map exists, or else the present one."""
    for alias in task._aliases:
        if await find_group(client, {"task": alias, "map": id}, jobs):
            return task.name if await find_group(client, {"task": task.name, "map": id}, jobs) else alias
    return task.name


async def like_first_run(
    client: AsyncClient, key_values: KeyValues, members: list[Placed], merge: NewJob | None
) -> list[tuple[list[Placed], Placed | None]]:
    """After a conflict, returns the other forms of a map that are worth sending. Missing members stay as they are."""
    jobs = [job for _, job in members]
    if not (group := await find_group(client, key_values, [*jobs, merge] if merge else jobs)):
        return []
    adapted = list(members)
    with ignoring("FORBIDDEN", "ITEM_GROUP_CONFLICT", "ITEM_GROUP_NOT_FOUND"):
        async for known in client.item_group(group["key_values"]).results(page_size=PAGE_SIZE)._all():
            if (index := known["index"]) < len(jobs):
                adapted[index] = await like(client, jobs[index], known["queue"], known["key_values"])
    if not merge:
        return [(adapted, None)] if adapted != members else []
    others = await merges_like(client, group, merge)
    return [(adapted, other) for other in others if adapted != members or other != (merge.task.queue, merge)]


async def merges_like(client: AsyncClient, group: ItemGroup, merge: NewJob) -> list[Placed]:
    queue = merge.task.queue
    if "merge" in group:
        queue = group["merge"]["queue"]
        with ignoring("FORBIDDEN", *MISSING):
            known = await either(client.queue(queue).jobs.get(group["merge"]["item"]))
            return [await like(client, merge, queue, known["key_values"])]
    # The merge is not added yet, or cannot be read.
    return [await like(client, merge, queue, under_name(merge.item, name)["key_values"]) for name in merge.task._names]


async def like(client: AsyncClient, job: NewJob, queue: str, key_values: KeyValues) -> Placed:
    """Places a job like a known one, unless that belongs to another task. A key that both have must still be equal."""
    task, own = job.task, job.item["key_values"]
    is_reachable = queue == task.queue or queue in await other_queues(client, task)
    if not is_reachable or key_values.get("task") not in task._names:
        return task.queue, job
    keys = {key: value if key == "task" else own.get(key, value) for key, value in key_values.items()}
    return queue, replace(job, item={**job.item, "key_values": keys})
