"""Sends jobs to the server, or to the recorder of a test."""

from __future__ import annotations

import contextlib
import copy
import functools
import uuid
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, TypeVar

from .._calls.core import ENCODER, log
from .._calls.item_group import chunks
from .._client import AsyncClient
from .._explain import pairs
from ..errors import RefusedError, refusal
from ..types import CreateQueueRequest, NewItem
from . import _tracing
from ._connection import either, needing_new_server
from ._defaults import MAX_TEXT
from ._moves import ignoring

if TYPE_CHECKING:
    from ._signature import Encoded
    from ._task import Task

T = TypeVar("T")

RECORDERS: list[list[NewJob]] = []
"""While a test captures jobs, the last of these gets them instead of a server."""


@dataclass
class NewJob:
    """A job that is being enqueued."""

    task: Task[..., Any]
    arguments: Mapping[str, Any]
    """The validated arguments, by name. Those of a merge lack the results."""
    item: NewItem
    """What the server gets."""
    _encoded: Encoded | None = field(default=None, repr=False, compare=False)


def prepared(job: NewJob, traceparent: str | None) -> NewJob:
    """Returns a copy with the trace and the changes of the hooks."""
    hooks = job.task.app._enqueue_hooks
    # The item shares parts with its task, and a map can be enqueued again.
    job = NewJob(job.task, job.arguments, copy.deepcopy(job.item) if hooks else job.item.copy(), job._encoded)
    if traceparent:
        job.item["traceparent"] = traceparent
    for hook in hooks:
        hook(job)
    return job


def in_both_forms(job: NewJob, *, is_member: bool = False) -> NewItem:
    """Lets the server recognize a repeat, whichever version of this library comes first."""
    item, encoded = job.item, job._encoded
    may_repeat = is_member or item.get("idempotency_key")
    if encoded and may_repeat and item.get("data") == encoded.data != encoded.other_data:
        other = ENCODER.encode(encoded.other_data)
        if "declared" in item and len(other.encode()) <= MAX_TEXT:
            item = item.copy()
            item["declared"] = {**item["declared"], "equivalent_data": other}
    return item


def in_other_form(job: NewJob) -> NewItem | None:
    """Returns the item of a prepared job as another version of this library sends it, if its data differs.

    It is for what `in_both_forms` leaves out: members of an earlier map, large data, and data that a hook has changed.
    Send this only after a conflict, so that it adds no job.
    """
    encoded = job._encoded
    if not encoded or (data := encoded.other_data) == encoded.data:
        return None
    if job.item.get("data") != encoded.data:
        # A hook has changed the data.
        data = prepared(NewJob(job.task, job.arguments, {**job.item, "data": data}), None).item.get("data")
    return {**job.item, "data": data}


def under_name(item: NewItem, name: str) -> NewItem:
    return {**item, "key_values": {**item["key_values"], "task": name}}


@contextlib.contextmanager
def unsent(task: Task[..., Any], args: Sequence[object], kwargs: Mapping[str, object]) -> Iterator[NewJob]:
    """Yields a job as the server must get it. The caller sends it, inside the span of the enqueue."""
    job = task._new_job(args, kwargs)
    with _tracing.sending(task.queue, task.name) as traceparent:
        yield prepared(job, traceparent)


async def enqueue(client: AsyncClient, job: NewJob) -> str:
    with _tracing.sending(job.task.queue, job.task.name) as traceparent:
        return await send(client, prepared(job, traceparent))


async def send(client: AsyncClient, job: NewJob) -> str:
    """Returns the id of the job."""
    if RECORDERS:
        RECORDERS[-1].append(job)
        return str(uuid.uuid4())
    add = functools.partial(client._core.change, "POST /v1/queues/{queue}/items", job.task.queue)
    try:
        reply = await in_queues(client, [job.task], lambda: add(body=in_both_forms(job)))
    except RefusedError as error:
        if error.code != "IDEMPOTENCY_KEY_REUSED":
            raise
        other = in_other_form(job)
        forms = [in_both_forms(job), other] if other else [in_both_forms(job)]
        # The first job may be from before a rename.
        for item in [*forms[1:], *(under_name(form, alias) for alias in job.task._aliases for form in forms)]:
            with ignoring("IDEMPOTENCY_KEY_REUSED", "FORBIDDEN"):
                reply = await add(body=item)
                break
        else:
            raise
    warn_of_cost(job, reply)
    return str(reply["item"])


async def enqueue_many(client: AsyncClient, task: Task[..., Any], jobs: list[NewJob]) -> list[str]:
    """Returns the ids of the jobs."""
    ids: list[str] = []
    with _tracing.sending(task.queue, task.name) as traceparent:
        jobs = [prepared(job, traceparent) for job in jobs]
        if RECORDERS:
            return [await send(client, job) for job in jobs]
        for items in chunks(dict(in_both_forms(job)) for job in jobs):
            start, body = len(ids), {"items": items}
            call = functools.partial(client._core.change, "POST /v1/queues/{queue}/items/batch", task.queue, body=body)
            try:
                results = dict(enumerate((await in_queues(client, [task], call))["results"], start))
            except BaseException as error:
                if start:
                    error.add_note(f"The first {start} inputs are enqueued.")
                raise
            for index, result in results.items():
                # A hook can give each job a key.
                if is_conflict(result):
                    with contextlib.suppress(RefusedError):
                        results[index] = {"item": await send(client, jobs[index])}
            if refused := [index for index, result in results.items() if "error" in result]:
                failure = refusal(results[refused[0]]["error"])
                failure.add_note(
                    f"The inputs {refused} are refused. The others before {start + len(items)} are enqueued."
                )
                raise failure
            for index, result in results.items():
                warn_of_cost(jobs[index], result)
                ids.append(result["item"])
    return ids


def is_conflict(result: Mapping[str, Any]) -> bool:
    """Whether an item of a batch may have been refused for differing from the one that it repeats."""
    return "error" in result and result["error"]["code"] in ("IDEMPOTENCY_KEY_REUSED", "ITEM_GROUP_CONFLICT")


def warn_of_cost(job: NewJob, reply: Mapping[str, Any]) -> None:
    if reply.get("cost_exceeds_limit"):
        log.warning(
            "a job costs more than a limit allows, so it waits until that is raised: %s [queue=%s, %s, job=%s]",
            *(job.item.get("costs"), job.task.queue, pairs(job.item["key_values"]), reply["item"]),
        )


async def in_queues(client: AsyncClient, tasks: list[Task[..., Any]], call: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Makes a call that needs the queues of these tasks, and creates those that are missing."""
    with needing_new_server():
        try:
            return await either(call())
        except RefusedError as missing:
            if missing.code != "QUEUE_NOT_FOUND":
                raise
        for task in {task.queue: task for task in tasks}.values():
            await create_queue(client, task)
        return await either(call())


async def create_queue(client: AsyncClient, task: Task[..., Any]) -> None:
    request: CreateQueueRequest = {"name": task.queue}
    if task.app._keep_results_ms is not None:
        request["keep_results_ms"] = task.app._keep_results_ms
    try:
        await either(client.queues.create(**request))
        log.info("created the queue %s", task.queue)
    except RefusedError as error:
        if error.code != "ALREADY_EXISTS":
            error.add_note(f"If the queue {task.queue} is missing, create it with: willow queue create {task.queue}")
            raise
