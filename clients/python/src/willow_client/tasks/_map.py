"""Fan-out and fan-in. The server creates the item group of a map, its members and its merge."""

from __future__ import annotations

import functools
import itertools
import uuid
from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Protocol, TypeVar, cast, get_args

from .._calls.item_group import chunks
from .._client import AsyncClient
from .._transport.runtime import run
from ..errors import RefusedError, refusal
from ..types import ItemGroup, OnFailure
from . import _tracing
from ._codec import InvalidInputError
from ._durations import Duration, to_ms
from ._handles import Handle, MapHandle
from ._moves import ignoring
from ._producer import (
    RECORDERS,
    NewJob,
    in_both_forms,
    in_other_form,
    in_queues,
    is_conflict,
    prepared,
    under_name,
    warn_of_cost,
)
from ._repeats import Placed, first_name, like_first_run

if TYPE_CHECKING:
    from ._task import Task

R = TypeVar("R", covariant=True)
T = TypeVar("T")
Parts = TypeVar("Parts", contravariant=True)
Rest = ParamSpec("Rest")


class Merger(Protocol[Parts, Rest, R]):
    def enqueue(self, parts: Parts, /, *args: Rest.args, **kwargs: Rest.kwargs) -> Handle[R]: ...


class Map(Generic[R]):
    """Validated jobs of one task, which are not enqueued yet."""

    def __init__(self, task: Task[..., R], jobs: list[NewJob]) -> None:
        self._task, self._jobs = task, jobs

    def then(self, merge: Merger[list[R], Rest, T], *args: Rest.args, **kwargs: Rest.kwargs) -> Merge[T]:
        """Adds a task that gets all results, in the order of the inputs, and then these arguments.

        Its keys come from these arguments, or else from the first input.
        """
        task = cast("Task[..., T]", merge)
        if "idempotency_key" in task._fields:
            # The merges of two maps are equal items, so the second caller would get the result of the first.
            raise ValueError("a merge cannot have an idempotency_key; use .then(…).enqueue(id=…)")
        if task.app._connection.target != self._task.app._connection.target:
            raise ValueError(
                f"the apps of the tasks {self._task.name} and {task.name} name different servers or spaces; "
                "declare a map and its merge in one app"
            )
        further = task._signature.encode_merge(args, kwargs)
        if not self._jobs and task._keys - further.complete.keys():
            raise InvalidInputError(f"the merge {task.name} takes its keys from the first input; give at least one")
        first = self._jobs[0]._encoded.complete if self._jobs and self._jobs[0]._encoded else None
        keys_from = (first if isinstance(first, dict) else {}) | further.complete
        passed = {name: further.arguments.arguments[name] for name in further.complete}
        return Merge(self, NewJob(task, passed, task._item(further, keys_from, None), further))

    def enqueue(
        self, *, id: str | None = None, on_failure: OnFailure | None = None, keep: Duration | None = None
    ) -> MapHandle[R]:
        """Enqueues the jobs. A repeat with the same `id` and inputs adds only what is missing.

        If a job becomes a dead letter, the map fails at its end (`on_failure="fail"`, the default), cancels the other
        jobs (`"cancel"`), or goes on without that result (`"continue"`). It is kept for `keep`, by default a day.
        """
        return self._handle(run(self._send(self._task.app._blocking, self._request(id, on_failure, keep), None)))

    async def aenqueue(
        self, *, id: str | None = None, on_failure: OnFailure | None = None, keep: Duration | None = None
    ) -> MapHandle[R]:
        """Like `enqueue`, for async callers."""
        return self._handle(await self._send(self._task.app.async_client, self._request(id, on_failure, keep), None))

    def _handle(self, group: ItemGroup) -> MapHandle[R]:
        handle: MapHandle[R] = MapHandle(self._task, str(group["key_values"]["map"]))
        handle._keys = group["key_values"]
        return handle

    def _request(self, id: str | None, on_failure: OnFailure | None, keep: Duration | None) -> dict[str, Any]:
        if id is not None and not (isinstance(id, str) and id):
            raise ValueError(f"id={id!r} cannot identify a map; give a string that is not empty")
        if on_failure not in (None, *get_args(OnFailure)):
            raise ValueError(f'on_failure={on_failure!r} is not valid for a map; give "fail", "cancel" or "continue"')
        optional = {"on_failure": on_failure, "keep_ms": None if keep is None else to_ms(keep, "keep")}
        given = {name: value for name, value in optional.items() if value is not None}
        return {"id": id, "total": len(self._jobs), **given}

    async def _send(self, client: AsyncClient, request: dict[str, Any], merge: NewJob | None) -> ItemGroup:
        task, id = self._task, request.pop("id")
        request["key_values"] = {"task": task.name, "map": id or str(uuid.uuid4())}
        with _tracing.sending(task.queue, task.name) as traceparent:
            jobs = [prepared(job, traceparent) for job in self._jobs]
            merge = prepared(merge, traceparent) if merge else None
            if RECORDERS:
                RECORDERS[-1].extend([*jobs, merge] if merge else jobs)
                merged = {"queue": merge.task.queue if merge else "", "item": str(uuid.uuid4())}
                return cast(ItemGroup, {"key_values": request["key_values"], "merge": merged})
            if id and (name := await first_name(client, task, id, [*jobs, merge] if merge else jobs)) != task.name:
                request["key_values"]["task"] = name
                jobs = [replace(job, item=under_name(job.item, name)) for job in jobs]
            members = [(task.queue, job) for job in jobs]
            try:
                return await send_chunks(client, task, request, members, (merge.task.queue, merge) if merge else None)
            except RefusedError as error:
                if error.code != "ITEM_GROUP_CONFLICT" or not id:
                    raise
                for form in await like_first_run(client, request["key_values"], members, merge):
                    with ignoring("ITEM_GROUP_CONFLICT"):
                        return await send_chunks(client, task, request, *form)
                raise


class Merge(Generic[R]):
    """A map and its merge, which are not enqueued yet."""

    def __init__(self, map: Map[Any], job: NewJob) -> None:
        self._map, self._job = map, job

    def enqueue(
        self, *, id: str | None = None, on_failure: OnFailure | None = None, keep: Duration | None = None
    ) -> Handle[R]:
        """Like `Map.enqueue`, but returns the handle of the merge, which also controls the map."""
        return run(self._send(self._job.task.app._blocking, self._map._request(id, on_failure, keep)))

    async def aenqueue(
        self, *, id: str | None = None, on_failure: OnFailure | None = None, keep: Duration | None = None
    ) -> Handle[R]:
        """Like `enqueue`, for async callers."""
        return await self._send(self._job.task.app.async_client, self._map._request(id, on_failure, keep))

    async def _send(self, client: AsyncClient, request: dict[str, Any]) -> Handle[R]:
        group = await self._map._send(client, request, self._job)
        handle: Handle[R] = Handle(self._job.task, group["merge"]["item"])
        handle._queue = group["merge"]["queue"]
        return handle


def chunks_by_queue(members: list[Placed]) -> Iterator[list[dict[str, Any]]]:
    for _, run_of_members in itertools.groupby(members, lambda member: member[0]):
        yield from chunks(dict(in_both_forms(job, is_member=True)) for _, job in run_of_members)


async def send_chunks(
    client: AsyncClient, task: Task[..., Any], request: dict[str, Any], members: list[Placed], merge: Placed | None
) -> ItemGroup:
    jobs, tasks = [job for _, job in members], [task, merge[1].task] if merge else [task]
    if merge:
        request = request | {"merge": {"queue": merge[0], "item": merge[1].item}}

    async def send(items: list[dict[str, Any]], first_index: int) -> Any:
        body = request | {"items": items, "first_index": first_index}
        queue = members[first_index][0] if members else task.queue
        call = functools.partial(client._core.change, "POST /v1/queues/{queue}/maps", queue, body=body)
        return await in_queues(client, tasks, call)

    async def send_other_forms(reply: Any, first_index: int) -> Any:
        """Repeats a chunk. Only the members with a conflict change, which can make it too large for one request."""
        sent = zip(jobs[first_index:], reply["results"], strict=False)
        others = (dict((is_conflict(result) and in_other_form(job)) or job.item) for job, result in sent)
        results: list[dict[str, Any]] = []
        for items in chunks(others):
            reply = await send(items, first_index + len(results))
            results += reply["results"]
            if any("error" in result for result in results):
                break
        return reply | {"results": results}

    start, reply = 0, {}
    try:
        for items in chunks_by_queue(members) if jobs else [[]]:
            reply = await send(items, start)
            if any(map(is_conflict, reply["results"])):
                reply = await send_other_forms(reply, start)
            for index, result in enumerate(reply["results"], start):
                if "error" in result:
                    refused = refusal(result["error"])
                    refused.add_note(f"This is input {index} of the map.")
                    raise refused
                warn_of_cost(jobs[index], result)
            start += len(items)
    except BaseException as error:
        if isinstance(error, RefusedError) and error.code in ("ACROSS_PARTITIONS", "PARTITION_KEY_MISSING"):
            cure = "give the tasks the partition key in keys=, and enqueue one map for each of its values"
            raise InvalidInputError(f"the space is partitioned, so {cure} ({error})") from error
        is_untouched = not reply and isinstance(error, RefusedError)
        if not (is_untouched or reply.get("group", {}).get("sealed")):
            id = request["key_values"]["map"]
            error.add_note(f"The map may be incomplete. To resume it, enqueue it again with id={id!r}.")
        raise
    return cast(ItemGroup, reply["group"])
