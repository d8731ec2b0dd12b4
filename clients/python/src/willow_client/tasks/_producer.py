"""Sends jobs to the server, or to the recorder of a test."""

from __future__ import annotations

import copy
import uuid
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeVar

from .._calls.core import log
from .._client import AsyncClient
from .._explain import pairs
from ..errors import RefusedError
from ..types import CreateQueueRequest, NewItem
from . import _tracing
from ._connection import either

if TYPE_CHECKING:
    from ._task import Task

T = TypeVar("T")

RECORDERS: list[list[NewJob]] = []
"""While a test captures jobs, the last of these gets them instead of a server."""


@dataclass
class NewJob:
    """A job that is being enqueued."""

    task: Task[..., Any]
    arguments: Mapping[str, Any]
    """The validated arguments, by name. A merge has none."""
    item: NewItem
    """What the server gets."""


def prepared(job: NewJob, traceparent: str | None) -> NewJob:
    """Returns a copy with the trace and the changes of the hooks."""
    hooks = job.task.app._enqueue_hooks
    # The item shares parts with its task, and a map can be enqueued again.
    job = NewJob(job.task, job.arguments, copy.deepcopy(job.item) if hooks else job.item.copy())
    if traceparent:
        job.item["traceparent"] = traceparent
    for hook in hooks:
        hook(job)
    return job


async def enqueue(client: AsyncClient, job: NewJob) -> str:
    with _tracing.sending(job.task.queue, job.task.name) as traceparent:
        return await send(client, prepared(job, traceparent))


async def send(client: AsyncClient, job: NewJob) -> str:
    """Returns the id of the job."""
    if RECORDERS:
        RECORDERS[-1].append(job)
        return str(uuid.uuid4())
    queue = job.task.queue
    reply = await in_queue(
        client, job.task, lambda: client._core.change("POST /v1/queues/{queue}/items", queue, body=job.item)
    )
    warn_of_cost(job, reply)
    return str(reply["item"])


def warn_of_cost(job: NewJob, reply: Mapping[str, Any]) -> None:
    if reply.get("cost_exceeds_limit"):
        log.warning(
            "a job costs more than a limit allows, so it waits until that is raised: %s [queue=%s, %s, job=%s]",
            *(job.item.get("costs"), job.task.queue, pairs(job.item["key_values"]), reply["item"]),
        )


async def in_queue(client: AsyncClient, task: Task[..., Any], call: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Makes a call that needs the queue of a task, and creates that queue if it is missing."""
    try:
        return await either(call())
    except RefusedError as missing:
        if missing.code != "QUEUE_NOT_FOUND":
            raise
    request: CreateQueueRequest = {"name": task.queue}
    if task.app._keep_results_ms is not None:
        request["keep_results_ms"] = task.app._keep_results_ms
    try:
        await either(client.queues.create(**request))
        log.info("created the queue %s", task.queue)
    except RefusedError as error:
        if error.code != "ALREADY_EXISTS":
            error.add_note(f"The queue {task.queue} is missing. Create it with: willow queue create {task.queue}")
            raise
    return await either(call())
