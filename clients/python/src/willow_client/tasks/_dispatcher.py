"""Hands the items of a worker to their tasks: in its slot, in its event loop, in a thread, or in a child process."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, Self, TypeAlias

from .._client import AsyncClient
from .._leases.within import working_on
from .._transport.runtime import run
from .._workers.item import Item
from .._workers.outcomes import Snooze
from ._delivery import ItemJob, attempt_of
from ._execution import execute
from ._job import Attempt
from ._registration import Registration

if TYPE_CHECKING:
    from ._pool import Pool
    from ._task import Task

Items: TypeAlias = Sequence[Item[Any]]

MAX_THREADS = 1 << 16
"""The slots are the real bound, and their number can grow. An executor starts a thread only if none is idle."""

UNCHECKED_MERGE_SNOOZE = 5.0
"""How long a merge waits if its worker cannot find out whether it may drop a field of the results, in seconds."""


class Dispatcher:
    def __init__(self, client: AsyncClient, registration: Registration, pool: Pool | None) -> None:
        self._client, self._registration, self._pool = client, registration, pool
        self._threads = ThreadPoolExecutor(MAX_THREADS, "willow task")
        self._escaping: set[str] = set()
        """The tasks that have had a job without a key of their limits."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._threads.shutdown(wait=False)

    def function(self) -> Callable[[Item[Any] | Items], object]:
        """Returns the function of a worker, for single items and for batches."""
        return self._in_loop if isinstance(self._client, AsyncClient) else self._in_slot

    def _in_slot(self, work: Item[Any] | Items) -> object:
        task, items = self._route(work)
        with self._registration.running(task.name):
            attempts = run(self._attempts(task, items))
            if self._pool:
                return self._pool.run(attempts, items)
            return run(execute(task, [ItemJob(*pair, None) for pair in zip(attempts, items, strict=True)]))

    async def _in_loop(self, work: Item[Any] | Items) -> object:
        (task, items), loop = self._route(work), asyncio.get_running_loop()

        def in_thread() -> object:
            with working_on(items):
                return run(execute(task, jobs))

        with self._registration.running(task.name):
            jobs = [ItemJob(*pair, loop) for pair in zip(await self._attempts(task, items), items, strict=True)]
            if task._is_async:
                return await execute(task, jobs)
            thread = loop.run_in_executor(self._threads, contextvars.copy_context().run, in_thread)
            while not thread.done():
                try:
                    await asyncio.wait([thread])
                except asyncio.CancelledError:
                    # A thread cannot be interrupted, so it keeps its slot until it ends.
                    if not items[0].is_lost or items[0]._is_abandoned:
                        thread.cancel()
                        raise
            return thread.result()

    def _route(self, work: Item[Any] | Items) -> tuple[Task[..., Any], Items]:
        items = [work] if isinstance(work, Item) else work
        return self._registration.routes[items[0]._queue, str(items[0].key_values["task"])], items

    async def _attempts(self, task: Task[..., Any], items: Items) -> list[Attempt]:
        if task._limits and task.name not in self._escaping:
            self._warn_of_escape(task, items[0])
        other_fields = self._registration.other_fields.get(task.name, [])
        attempts = [await attempt_of(self._client, item, task.name, other_fields) for item in items]
        for attempt in attempts:
            if attempt.outputs and not task._signature.knows_results(attempt.outputs):
                current = await self._registration.current_other_fields(self._client._core, task.name)
                if current is None:
                    attempt.outcome = Snooze(UNCHECKED_MERGE_SNOOZE)
                else:
                    attempt.other_fields = current
        return attempts

    def _warn_of_escape(self, task: Task[..., Any], item: Item[Any]) -> None:
        """A job of an older producer, or from the command line, may lack what a limit counts."""
        for limit in task._limits:
            missing = [f"key {key}" for key in limit._per if key not in item.key_values]
            if limit._cost and limit._unit not in item.costs:
                missing.append(f"cost in {limit._unit}")
            if missing:
                self._escaping.add(task.name)
                item._warn("the job %s escapes a limit (%s): it has no %s; update its producer", " or ".join(missing))
