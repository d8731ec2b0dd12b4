"""What a producer holds of its jobs."""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, cast

from .._calls.core import GET_RESULT
from .._client import AsyncClient
from .._transport.runtime import run
from ..errors import NotDoneError, OutputError, RefusedError, UnfinishedError, WillowError
from ..types import AttemptLog, ItemGroup, ItemState, KeyValues, Query, WorkResult
from ._connection import either
from ._durations import Duration, to_timeout
from ._moves import MISSING, ignoring, other_queues
from ._producer import RECORDERS

if TYPE_CHECKING:
    from ._task import Task

R = TypeVar("R", covariant=True)

PAGE_SIZE = 1000

GET_MAP = "GET /v1/queues/{queue}/maps/{item}"


@dataclass(frozen=True)
class Status:
    state: ItemState | WorkResult
    """`waiting`, `delayed` or `in_flight`, and in the end `done`, `dead` or `cancelled`."""
    progress: str | None
    reason: str | None
    """Why the job has failed."""


@dataclass(frozen=True)
class Progress:
    """The jobs of a map, by their outcome."""

    total: int
    done: int
    failed: int
    cancelled: int
    unfinished: int


class Reference:
    def __init__(self, task: Task[..., Any], id: str) -> None:
        self._task, self._is_captured = task, bool(RECORDERS)
        self._queue = task.queue
        self.id = id

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} of the task {self._task.name}>"

    def _client(self, *, blocking: bool) -> AsyncClient:
        if self._is_captured:
            raise RuntimeError("a captured job is on no server; to run it, use the fixture `willow` and testing.drain")
        return self._task.app._blocking if blocking else self._task.app.async_client


class Handle(Reference, Generic[R]):
    """An enqueued job. `task.handle(id)` makes the same handle in another process."""

    _is_checked = True
    """Whether the id is known to be that of a job of this task."""

    def result(self, timeout: Duration | None = None) -> R:
        """Waits for the result, by default without a time limit.

        It raises `NotDoneError` for a dead letter or a cancelled job, and `TimeoutError` after `timeout`.
        """
        return run(self._result(self._client(blocking=True), timeout))

    async def aresult(self, timeout: Duration | None = None) -> R:
        return await self._result(self._client(blocking=False), timeout)

    def status(self) -> Status:
        """Returns the state and the progress, without waiting."""
        return run(self._status(self._client(blocking=True)))

    async def astatus(self) -> Status:
        return await self._status(self._client(blocking=False))

    def logs(self) -> list[AttemptLog]:
        """Returns its last 20 attempts that have ended, oldest first, with their `logs` and `traceback`."""
        return run(self._logs(self._client(blocking=True)))

    async def alogs(self) -> list[AttemptLog]:
        return await self._logs(self._client(blocking=False))

    def cancel(self) -> None:
        """Removes the job, or tells its worker to stop. For a merge, this also cancels its map.

        For a job that has ended, it raises `ITEM_NOT_FOUND`.
        """
        run(self._cancel(self._client(blocking=True)))

    async def acancel(self) -> None:
        await self._cancel(self._client(blocking=False))

    def progress(self) -> Progress:
        """Returns the counts of the map of a merge. For a job without a map, it raises `ITEM_GROUP_NOT_FOUND`."""
        return run(self._progress(self._client(blocking=True)))

    async def aprogress(self) -> Progress:
        return await self._progress(self._client(blocking=False))

    def retry(self) -> None:
        """Runs a dead letter again, with the same id. It also revives a cancelled merge.

        For a merge, this first runs the failed and cancelled jobs of its map.
        """
        run(self._retry(self._client(blocking=True)))

    async def aretry(self) -> None:
        await self._retry(self._client(blocking=False))

    async def _progress(self, client: AsyncClient) -> Progress:
        await self._check(client)
        return progress_of(await client._core.repeatable(GET_MAP, self._queue, self.id))

    async def _merged_group(self, client: AsyncClient) -> ItemGroup | None:
        try:
            group: ItemGroup = await client._core.repeatable(GET_MAP, self._queue, self.id)
        except RefusedError as error:
            if error.code not in ("ITEM_GROUP_NOT_FOUND", "ITEM_NOT_FOUND"):
                raise
            return None
        return group if "merge" in group and group["merge"]["item"] == self.id else None

    async def _retry(self, client: AsyncClient) -> None:
        await self._check(client)
        group = await self._merged_group(client)
        # The map of a merge that was cancelled while it ran is done.
        if group and (group["state"] != "done" or (await self._status(client)).state == "cancelled"):
            await either(client.item_group(group["key_values"]).retry())
            return
        query: Query = {"ids": [self.id]}
        if not (await either(client.queue(self._queue).dead_letters.redrive(query=query)))["items"]:
            state = (await self._status(client)).state
            raise WillowError(f"the job {self.id} is {state}, and only a dead letter can be retried; enqueue a new job")

    async def _first_failure(self, client: AsyncClient) -> str | None:
        """Describes the first dead letter in the map of a merge, if the server still has it."""
        with contextlib.suppress(WillowError):
            if (group := await self._merged_group(client)) and group["state"] != "done":
                page = await either(client.item_group(group["key_values"]).results(result="dead", page_size=1).page())
                for member in page["items"]:
                    return f"input {member['index']}: {member.get('reason')}"
        return None

    async def _check(self, client: AsyncClient) -> None:
        if not self._is_checked:
            self._queue = await queue_of(client._with(is_traced=False), self._task, self.id)
            self._is_checked = True

    async def _result(self, client: AsyncClient, timeout: Duration | None) -> R:
        await self._check(client)
        try:
            output = await either(client.queue(self._queue).result(self.id, to_timeout(timeout)))
        except UnfinishedError as error:
            command = shlex.join(["willow", "why", self._queue, self.id])
            raise UnfinishedError(f"{error}; to see why, run: {command}") from error.__cause__
        except NotDoneError as error:
            if error.result == "dead" and (cause := await self._first_failure(client)):
                raise NotDoneError(error.item, error.result, f"{error.reason}; {cause}") from None
            raise
        return cast(R, self._task._signature.result.decode(output))

    async def _status(self, client: AsyncClient) -> Status:
        await self._check(client)
        known = await client._core.repeatable(GET_RESULT, self._queue, self.id, wait_ms=0)
        state = known.get("result", "done") if known["ended"] else known["state"]
        return Status(state, known.get("progress"), known.get("reason"))

    async def _logs(self, client: AsyncClient) -> list[AttemptLog]:
        await self._check(client)
        return (await either(client.queue(self._queue).jobs.logs(self.id)))["attempts"]

    async def _cancel(self, client: AsyncClient) -> None:
        await self._check(client)
        await either(client.queue(self._queue).cancel_item(self.id))


class MapHandle(Reference, Generic[R]):
    """The enqueued jobs of a map."""

    _keys: KeyValues | None = None
    _is_checked = True
    """Whether it is known under which name of the task the map exists."""

    @property
    def key_values(self) -> KeyValues:
        """Those of its item group."""
        return {"task": self._task.name, "map": self.id, **(self._keys or {})}

    def result(self, timeout: Duration | None = None) -> list[R]:
        """Waits for all results, in the order of the inputs. It raises as `Handle.result` does."""
        return run(self._result(self._client(blocking=True), timeout))

    async def aresult(self, timeout: Duration | None = None) -> list[R]:
        return await self._result(self._client(blocking=False), timeout)

    def cancel(self) -> None:
        """Cancels the unfinished jobs."""
        run(self._call(self._client(blocking=True), lambda group: group.cancel()))

    async def acancel(self) -> None:
        await self._call(self._client(blocking=False), lambda group: group.cancel())

    def progress(self) -> Progress:
        return progress_of(run(self._call(self._client(blocking=True), lambda group: group.get())))

    async def aprogress(self) -> Progress:
        return progress_of(await self._call(self._client(blocking=False), lambda group: group.get()))

    def retry(self) -> None:
        """Runs its failed and cancelled jobs again."""
        run(self._call(self._client(blocking=True), lambda group: group.retry()))

    async def aretry(self) -> None:
        await self._call(self._client(blocking=False), lambda group: group.retry())

    async def _call(self, client: AsyncClient, call: Callable[[Any], Coroutine[Any, Any, ItemGroup]]) -> ItemGroup:
        try:
            return await either(call(client.item_group(self.key_values)))
        except RefusedError as error:
            if error.code != "ITEM_GROUP_NOT_FOUND" or self._is_checked:
                raise
            for alias in self._task._aliases:
                with ignoring("ITEM_GROUP_NOT_FOUND", "FORBIDDEN"):
                    group = await either(call(client.item_group({**self.key_values, "task": alias})))
                    self._keys, self._is_checked = group["key_values"], True
                    return group
            raise

    async def _result(self, client: AsyncClient, timeout: Duration | None) -> list[R]:
        group = await self._call(client, lambda group: group.wait(to_timeout(timeout)))
        return [self._task._signature.result.decode(output) for output in await outputs(client, group)]


def progress_of(group: ItemGroup) -> Progress:
    return Progress(group["total"], group["done"], group["failed"], group["cancelled"], group["pending"])


async def queue_of(client: AsyncClient, task: Task[..., Any], id: str) -> str:
    """Returns the queue of a job. It is not that of its task if this has moved since."""
    refusal = None
    try:
        if await check_task(client, task, task.queue, id) != "missing":
            return task.queue
    except RefusedError as error:
        if error.code not in MISSING:
            raise
        refusal = error
    for queue in await other_queues(client, task):
        with ignoring(*MISSING):
            if await check_task(client, task, queue, id) == "found":
                return queue
    if refusal:
        raise refusal
    return task.queue


async def check_task(
    client: AsyncClient, task: Task[..., Any], queue: str, id: str
) -> Literal["found", "missing", "forbidden"]:
    """Refuses the job of another task. Without the permission to read results, it may be unable to tell."""
    names = ", ".join('"' + name.replace("\\", "\\\\").replace('"', '\\"') + '"' for name in task._names)
    try:
        await client._core.repeatable(GET_RESULT, queue, id, query=f"task in [{names}]")
        return "found"
    except RefusedError as error:
        # An identity that cancels jobs may be unable to read results.
        if error.code != "FORBIDDEN":
            raise
    try:
        key_values = (await either(client.queue(queue).jobs.get(id)))["key_values"]
    except RefusedError as error:
        if error.code not in ("ITEM_NOT_FOUND", "FORBIDDEN"):
            raise
        return "forbidden" if error.code == "FORBIDDEN" else "missing"
    if key_values.get("task") not in task._names:
        raise RefusedError(
            {
                "code": "ITEM_NOT_FOUND",
                "detail": f"the job {id} belongs to another task than {task.name}; ask that task for it",
                "status": 404,
                "retryable": False,
                "title": "There is no such item",
                "type": "/docs/errors/ITEM_NOT_FOUND",
            }
        )
    return "found"


async def outputs(client: AsyncClient, group: ItemGroup) -> list[object]:
    """Returns the outputs of a group that has ended, or raises for the first that is missing."""
    is_partial = group["on_failure"] == "continue" and group["state"] == "done"
    results = client.item_group(group["key_values"]).results(result="done" if is_partial else None, page_size=PAGE_SIZE)
    members = [member async for member in results._all()]
    for member in members:
        if member.get("result") != "done":
            raise NotDoneError(member["item"], member.get("result", "dead"), member.get("reason", ""))
        if "output_error" in member:
            raise OutputError(member["item"], member["output_error"])
    return [member.get("output") for member in members]
