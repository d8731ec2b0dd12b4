"""Tests tasks and the code that enqueues them. The pytest fixtures `willow` and `willow_jobs` build on this."""

from __future__ import annotations

import contextlib
import threading
import uuid
from collections.abc import Iterator
from typing import Any, ParamSpec

from .._calls.item_group import ItemGroup
from .._client import AsyncClient, Client, Queue
from .._explain import pairs
from .._transport.asyncio_runtime import Asyncio
from ..errors import RefusedError
from ..types import ItemInfo, KeyValues
from ._app import App
from ._connection import Connection, either
from ._durations import Duration, to_seconds
from ._job import Attempt, Job
from ._producer import RECORDERS, NewJob
from ._runner import Runner, query_of
from ._settings import WorkerOptions
from ._task import Task

__all__ = ["Captured", "adrain", "capture", "connect", "drain", "job"]

_P = ParamSpec("_P")

_PAUSE = 0.05
"""The pause while jobs wait for a limit or another worker, in seconds."""


def job(
    *, attempt: int = 1, is_last_attempt: bool = False, checkpoint: object = None, keys: KeyValues | None = None
) -> Job:
    """Returns a job for `task.call(job, …)`. Afterwards, it has the `usage`, `last_progress` and `checkpoint`."""
    return Job(
        Attempt(id=str(uuid.uuid4()), number=attempt, is_last=is_last_attempt, checkpoint=checkpoint, keys=keys or {})
    )


class Captured(list[NewJob]):
    """The jobs that were enqueued, in order."""

    def of(self, task: Task[..., Any]) -> list[NewJob]:
        return [job for job in self if job.task.app is task.app and job.task.name == task.name]

    def assert_enqueued(self, task: Task[_P, Any], /, *args: _P.args, **kwargs: _P.kwargs) -> NewJob:
        """Fails unless exactly one job of the task has these arguments. Returns that job."""
        __tracebackhide__ = True
        encoded = task._signature.encode(args, kwargs)
        data, arguments = encoded.data, encoded.arguments
        found = [job for job in self.of(task) if job.item["data"] == data or job.arguments == arguments.arguments]
        if len(found) != 1:
            jobs = "".join(f"\n  {job.task.name} {job.item['data']}" for job in self) or " nothing"
            raise AssertionError(f"expected one job {task.name} {data}, but found {len(found)}; enqueued:{jobs}")
        return found[0]


@contextlib.contextmanager
def capture() -> Iterator[Captured]:
    """Validates and records the jobs of all apps and threads, instead of sending them."""
    captured = Captured()
    RECORDERS.append(captured)
    try:
        yield captured
    finally:
        RECORDERS.pop()


@contextlib.contextmanager
def connect(servers: str, *, space: str | None = None) -> Iterator[Client]:
    """Points all apps of this process at a test server, whatever they were configured with."""
    before, connection = Connection.override, Connection(servers, space, {})
    Connection.override = connection
    try:
        yield connection.client(Client)
    finally:
        Connection.override = before
        connection.close()


def drain(app: App, *, timeout: Duration = "1m", concurrency: int = 1, allow_dead: bool = False) -> list[ItemInfo]:
    """Runs jobs in this process until none is left, without waiting for backoffs, snoozes and delays.

    Limits apply, and schedules are not set. If jobs become dead letters, it raises an `AssertionError`, or returns them
    with `allow_dead`. If jobs are left after `timeout`, it raises a `TimeoutError`.
    """
    work = _Drain(app, timeout, concurrency, allow_dead)
    return work.runner.complete(work.run)


async def adrain(
    app: App, *, timeout: Duration = "1m", concurrency: int = 1, allow_dead: bool = False
) -> list[ItemInfo]:
    """Like `drain`, in the running event loop."""
    return await _Drain(app, timeout, concurrency, allow_dead).run(app.async_client)


class _Drain:
    def __init__(self, app: App, timeout: Duration, concurrency: int, allow_dead: bool) -> None:
        if Connection.override is None:
            # On the server of a deployment, it would start all delayed jobs.
            raise RuntimeError("drain needs a test server; use the fixture `willow`, or `with testing.connect(url):`")
        if RECORDERS:
            raise RuntimeError("captured jobs are on no server; drain without `willow_jobs` and testing.capture")
        options = WorkerOptions(concurrency=concurrency, until_empty=True, grace="0s")
        self.runner = Runner(app, options, with_schedules=False)
        self._timeout, self._allow_dead = to_seconds(timeout, "timeout"), allow_dead

    async def run(self, client: AsyncClient) -> list[ItemInfo]:
        async with self.runner.registered(client):
            return await self._run(client)

    async def _run(self, client: AsyncClient) -> list[ItemInfo]:
        before = {item["id"] for item in await self._dead_letters(client)}
        timer = threading.Timer(self._timeout, self.runner.stop)
        timer.start()
        try:
            await self.runner.work(client)
            while await self._advance(client):
                await self.runner.work(client)
        finally:
            timer.cancel()
        dead = [item for item in await self._dead_letters(client) if item["id"] not in before]
        if dead and not self._allow_dead:
            jobs = "".join(f"\n  {pairs(item['key_values'])}: {item.get('reason')}" for item in dead)
            raise AssertionError(f"jobs became dead letters; pass allow_dead=True if the test expects that:{jobs}")
        return dead

    async def _dead_letters(self, client: AsyncClient) -> list[ItemInfo]:
        return [
            item
            for (queue, _, _), tasks in self.runner.groups().items()
            async for item in client.queue(queue).dead_letters.find(query_of(tasks))._all()
        ]

    async def _advance(self, client: AsyncClient) -> bool:
        """Skips the waits of the jobs that are left. Returns whether there are any."""
        has_jobs = has_skipped = False
        for (name, _, _), tasks in self.runner.groups().items():
            queue = client.queue(name)
            items = [item async for item in queue.find(query_of(tasks))._all()]
            if items and self.runner.stopping.is_set():
                first = items[0]
                reason = f", {first['reason']}" if "reason" in first else ""
                raise TimeoutError(
                    f"jobs are left after {self._timeout:g} s, such as {pairs(first['key_values'])} ({first['state']}, "
                    f"{first['attempts']} attempts{reason}); look for a limit, a pause, or endless retries or snoozes"
                )
            has_jobs |= bool(items)
            has_skipped |= await _skip_waits(queue, items)
        if has_jobs and not has_skipped:
            await client._core.runtime.sleep(_PAUSE)
        return has_jobs


async def _skip_waits(queue: Queue[Asyncio], items: list[ItemInfo]) -> bool:
    for pause in (await either(queue.get()))["pauses"]:
        # A snooze can pause a key for a time.
        if pause["kind"] == "dequeue" and "ends_at" in pause and "query" in pause:
            with _unless_gone():
                await either(queue.resume(query=pause["query"]))
    delayed = [item for item in items if item.get("due_in_ms") and not await _has_dependencies(queue, item)]
    for item in delayed:
        with _unless_gone():
            await either(queue.reschedule(item=item["id"], to="now"))
    return bool(delayed)


async def _has_dependencies(queue: Queue[Asyncio], item: ItemInfo) -> bool:
    """Rescheduling such an item would start it before them."""
    for group in item.get("after_groups", ()):
        if (await either(ItemGroup[Asyncio](queue._core, group).get()))["state"] != "done":
            return True
    return bool(item.get("after"))


@contextlib.contextmanager
def _unless_gone() -> Iterator[None]:
    try:
        yield
    except RefusedError as error:
        if error.problem.get("status") not in (404, 409):
            raise
