"""What a producer holds of its jobs."""

from __future__ import annotations

import contextlib
import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from .._client import AsyncClient
from .._core import GET_RESULT
from .._runtime import run
from ..errors import NotDoneError, OutputError, UnfinishedError, WillowError
from ..types import ItemState, KeyValues, WorkResult
from ._connection import either
from ._durations import Duration, to_timeout
from ._producer import RECORDERS

if TYPE_CHECKING:
    from ._task import Task

R = TypeVar("R", covariant=True)

PAGE_SIZE = 1000


@dataclass(frozen=True)
class Status:
    state: ItemState | WorkResult
    """`waiting`, `delayed` or `in_flight`, and in the end `done`, `dead` or `cancelled`."""
    progress: str | None
    reason: str | None
    """Why the job has failed."""


class Reference:
    def __init__(self, task: Task[..., Any], id: str) -> None:
        self._task, self._is_captured = task, bool(RECORDERS)
        self.id = id

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} of the task {self._task.name}>"

    def _client(self, *, blocking: bool) -> AsyncClient:
        if self._is_captured:
            raise RuntimeError("a captured job is on no server; to run it, use the fixture `willow` and testing.drain")
        return self._task.app._blocking if blocking else self._task.app.async_client


class Handle(Reference, Generic[R]):
    """An enqueued job. `task.handle(id)` makes the same handle in another process."""

    _merged: KeyValues | None = None
    """The group of a merge."""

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

    def cancel(self) -> None:
        """Removes the job, or tells its worker to stop. For a job that has ended, it raises `ITEM_NOT_FOUND`."""
        run(self._cancel(self._client(blocking=True)))

    async def acancel(self) -> None:
        await self._cancel(self._client(blocking=False))

    async def _result(self, client: AsyncClient, timeout: Duration | None) -> R:
        try:
            output = await either(client.queue(self._task.queue).result(self.id, to_timeout(timeout)))
        except UnfinishedError as error:
            command = shlex.join(["willow", "why", self._task.queue, self.id])
            raise UnfinishedError(f"{error}; to see why, run: {command}") from error.__cause__
        except NotDoneError as error:
            if self._merged and error.result == "dead" and (cause := await first_failure(client, self._merged)):
                raise NotDoneError(error.item, error.result, f"{error.reason}; {cause}") from None
            raise
        return cast(R, self._task._signature.result.decode(output))

    async def _status(self, client: AsyncClient) -> Status:
        known = await client._core.repeatable(GET_RESULT, self._task.queue, self.id, wait_ms=0)
        state = known.get("result", "done") if known["ended"] else known["state"]
        return Status(state, known.get("progress"), known.get("reason"))

    async def _cancel(self, client: AsyncClient) -> None:
        await either(client.queue(self._task.queue).cancel_item(self.id))


class MapHandle(Reference, Generic[R]):
    """The enqueued jobs of a map."""

    @property
    def key_values(self) -> KeyValues:
        """Those of its item group. `app.client.item_group(…)` has the counts, and retries failed jobs."""
        return {"task": self._task.name, "map": self.id}

    def result(self, timeout: Duration | None = None) -> list[R]:
        """Waits for all results, in the order of the inputs. It raises as `Handle.result` does."""
        return run(self._result(self._client(blocking=True), timeout))

    async def aresult(self, timeout: Duration | None = None) -> list[R]:
        return await self._result(self._client(blocking=False), timeout)

    def cancel(self) -> None:
        """Cancels the unfinished jobs."""
        run(either(self._client(blocking=True).item_group(self.key_values).cancel()))

    async def acancel(self) -> None:
        await self._client(blocking=False).item_group(self.key_values).cancel()

    async def _result(self, client: AsyncClient, timeout: Duration | None) -> list[R]:
        await either(client.item_group(self.key_values).wait(to_timeout(timeout)))
        return [self._task._signature.result.decode(output) for output in await outputs(client, self.key_values)]


async def first_failure(client: AsyncClient, group: KeyValues) -> str | None:
    """Describes the first dead letter of a map, if the server still has it."""
    with contextlib.suppress(WillowError):
        page = await either(client.item_group(group).results(result="dead", page_size=1).page())
        for member in page["items"]:
            return f"input {member['index']}: {member.get('reason')}"
    return None


async def outputs(client: AsyncClient, group: KeyValues) -> list[object]:
    """Returns the outputs of a group that has ended, or raises for the first that is missing."""
    members = [member async for member in client.item_group(group).results(page_size=PAGE_SIZE)._all()]
    for member in members:
        if member.get("result") != "done":
            raise NotDoneError(member["item"], member.get("result", "dead"), member.get("reason", ""))
        if "output_error" in member:
            raise OutputError(member["item"], member["output_error"])
    return [member.get("output") for member in members]
