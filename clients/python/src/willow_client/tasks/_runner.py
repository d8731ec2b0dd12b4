"""Runs the tasks of an app.

A dequeue has one queue and one order. So the tasks are grouped by queue and fairness key, and each group has a worker
with its own slots. With shared slots, a job would wait for one while its timeout runs and its limits count it.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from .._calls.core import log
from .._client import GRACE, AsyncClient, dequeue_request
from .._names import process
from .._transport.event import Event
from .._transport.runtime import run
from .._workers.logs import checked
from .._workers.signals import WORKERS
from .._workers.worker import MAX_PAUSE, run_together
from ..errors import RefusedError, WillowError
from ..types import Query
from ._declaration import declaration_of
from ._delivery import JobWorker
from ._dispatcher import Dispatcher
from ._durations import to_seconds
from ._execution import check_runnable
from ._limits import count, names
from ._registration import UNREGISTER_TIMEOUT, Registration
from ._settings import WorkerOptions, check_names

if TYPE_CHECKING:
    from ._app import App
    from ._pool import Pool
    from ._task import Task

T = TypeVar("T")

CONCURRENCY = 8

ROUTE_PAUSE = 0.5
"""How often a worker looks whether its registration has brought other names and queues, in seconds."""

MISSING_QUEUE_PAUSE = 2.0
"""How long a worker waits before it asks again for a queue that was deleted, in seconds."""


class Group(NamedTuple):
    queue: str
    fair: str | None
    batch: str | None
    """The name of a batch task, which has a group of its own."""


class Runner:
    def __init__(self, app: App, options: WorkerOptions, *, with_schedules: bool = True) -> None:
        check_names(options, WorkerOptions)
        self._app, self._options, self._name = app, options, options.get("name") or process()
        self._concurrency = count(options.get("concurrency", CONCURRENCY), "concurrency", minimum=1)
        self.grace = to_seconds(options["grace"], "grace") if "grace" in options else GRACE
        self._until_empty = options.get("until_empty", False)
        self._keep_logs = checked(options.get("keep_logs", "failed"))
        self.stopping = Event()
        self.pool: Pool | None = None
        """If it is set, jobs run in its processes."""
        self.tasks = select(app, options)
        for task in self.tasks:
            check_runnable(task)
        declaration = declaration_of(app)
        if not with_schedules:
            declaration.pop("schedules", None)
        self._registration = Registration(app, self.tasks, self._name, declaration)
        self._own_groups = set(self.groups())
        self.slots = self._registration.slots = self._concurrency * len(self._own_groups)
        self._workers: dict[Group, JobWorker] = {}
        self.failure: Exception | None = None

    def groups(self) -> dict[Group, list[str]]:
        """Returns the values of the key `task` that each group dequeues."""
        groups: dict[Group, list[str]] = {}
        for (queue, name), task in self._registration.routes.items():
            group = Group(queue, task._settings.get("fair"), task.name if task._batch else None)
            groups.setdefault(group, []).append(name)
        return groups

    def stop(self) -> None:
        self.stopping.set()

    def complete(self, work: Callable[[AsyncClient], Coroutine[Any, Any, T]]) -> T:
        """Runs `work` with the client that suits the tasks. Only async tasks need an event loop."""
        if self.pool or not any(task._is_async for task in self.tasks):
            return run(work(self._app._blocking))
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            pass
        else:
            raise RuntimeError("an event loop is running; use `await app.arun()`, or `await testing.adrain(app)`")

        async def in_new_loop() -> T:
            # Closing it sends the last cancellations and releases, which the end of the loop would drop.
            async with self._app.async_client as client:
                return await work(client)

        return asyncio.run(in_new_loop())

    async def serve(self, client: AsyncClient) -> None:
        self._app._runners.add(self)
        try:
            with WORKERS.ending(self.stop) if self._options.get("signals", True) else contextlib.nullcontext():
                async with self.registered(client):
                    if self.stopping.is_set():
                        return
                    for (queue, fair, _), tasks in self.groups().items():
                        slots = f"{self._concurrency} {'processes' if self.pool else 'slots'}"
                        order = f", fair by {fair}" if fair else ""
                        log.info("ready: queue %s, %s%s: %s", queue, slots, order, ", ".join(tasks))
                    await self.work(client)
        finally:
            self._app._runners.discard(self)

    @contextlib.asynccontextmanager
    async def registered(self, client: AsyncClient) -> AsyncIterator[None]:
        """Waits for a server, unless the worker is stopped first."""
        pause = 0.1
        while not self.stopping.is_set():
            try:
                await self._registration.start(client._core)
                break
            except WillowError as error:
                if self._until_empty or not error.is_retryable:
                    raise
                log.warning("the worker cannot start; retrying: %s", error)
            await client._core.runtime.wait(self.stopping, pause)
            pause = min(2 * pause, MAX_PAUSE)
        try:
            yield
        except (KeyboardInterrupt, GeneratorExit):
            # A second signal ends the worker at once.
            self._registration.stop_renewing()
            raise
        except BaseException:
            await self._registration.end(client._core)
            raise
        await self._registration.end(client._core)

    async def work(self, client: AsyncClient) -> None:
        self._workers = {}
        with Dispatcher(client, self._registration, self.pool) as dispatcher:
            if self._until_empty:
                await self._run(client, self._add_workers(client, dispatcher, list(self.groups())), self.stop)
            else:
                await self._follow_routes(client, dispatcher)
        if self.failure:
            raise self.failure

    async def _follow_routes(self, client: AsyncClient, dispatcher: Dispatcher) -> None:
        """Runs a worker for each group, also for those that appear later."""
        runtime = client._core.runtime
        try:
            while not self.stopping.is_set():
                groups = self.groups()
                if new := [group for group in groups if group not in self._workers]:
                    workers = zip(new, self._add_workers(client, dispatcher, new), strict=True)
                    works = [self._run_group(client, group, worker) for group, worker in workers]
                    return await runtime.all([*works, self._follow_routes(client, dispatcher)], self.stop)
                for group, worker in self._workers.items():
                    worker.change_query(query_of(groups[group]))
                await runtime.wait(self.stopping, ROUTE_PAUSE)
        except Exception as error:
            self._fail(error)

    async def _run_group(self, client: AsyncClient, group: Group, worker: JobWorker) -> None:
        try:
            if group in self._own_groups:
                await self._run_own(client, worker)
            else:
                await self._run(client, [worker], worker.stop)
        except Exception as error:
            if group in self._own_groups or not isinstance(error, RefusedError):
                self._fail(error)
            else:
                # An operator may delete the queue of another version once it is empty.
                log.warning("the worker no longer takes the jobs of other versions from %s: %s", group.queue, error)

    async def _run_own(self, client: AsyncClient, worker: JobWorker) -> None:
        """Outlasts the deletion of the queue, which the server creates again because it is declared."""
        for tries in itertools.count():
            try:
                return await self._run(client, [worker], worker.stop)
            except RefusedError as error:
                if error.code != "QUEUE_NOT_FOUND":
                    raise
            if not tries or (worker.current and worker.current._is_connected):
                log.warning("the queue %s was deleted; the worker goes on, and waits until it is back", worker._queue)
            if await client._core.runtime.wait(self.stopping, MISSING_QUEUE_PAUSE):
                return
            try:
                await self._registration.renew(client._core, with_declaration=True)
            except WillowError as error:
                log.warning("the worker cannot register again; retrying: %s", error)

    async def _run(self, client: AsyncClient, workers: list[JobWorker], stop: Callable[[], None]) -> None:
        with self.stopping.waking(client.workers(*workers).stop):
            if not self.stopping.is_set():
                await run_together(workers, stop, False, self._until_empty)

    def _fail(self, error: Exception) -> None:
        self.failure = self.failure or error
        self.stop()

    def _add_workers(self, client: AsyncClient, dispatcher: Dispatcher, groups: list[Group]) -> list[JobWorker]:
        tasks = self.groups()
        for group in groups:
            order: Any = {"fair": group.fair} if group.fair else None
            request = dequeue_request(query_of(tasks[group]), None, order, None, self._name)
            request["version"] = self._registration.version
            batch = self._app.tasks[group.batch]._batch if group.batch else None
            prefetch = 0 if batch else self._options.get("prefetch", 0)
            function, request = dispatcher.function(), request | (batch or {})
            worker = JobWorker(
                client._core, group.queue, function, self._concurrency, prefetch, self.grace, request, self._keep_logs
            )
            worker.pool, self._workers[group] = self.pool, worker
        self.slots = self._registration.slots = self._concurrency * len(self._workers)
        if self.pool:
            self.pool.grow(self.slots)
        return [self._workers[group] for group in groups]

    @property
    def has_abandoned_work(self) -> bool:
        return any(worker.current and worker.current.has_abandoned_work for worker in list(self._workers.values()))

    def abandon(self) -> None:
        """Releases the jobs and unregisters, from another thread, if the worker cannot do that itself."""
        core = self._app.client._core.untraced().changed(timeout=UNREGISTER_TIMEOUT)
        for worker in list(self._workers.values()):
            if worker.current:
                # Otherwise, an idle slot would get the released job.
                run(worker.current.cancel_dequeues(core))
                run(worker.current.release_running(core))
        run(self._registration.end(core))


def query_of(tasks: list[str]) -> Query:
    return {"where": {"task": {"in": [*sorted(tasks)]}}}


def select(app: App, options: WorkerOptions) -> list[Task[..., Any]]:
    tasks = [task for task in app.tasks.values() if not task._settings.get("remote")]
    if not tasks:
        raise ValueError("the app has no tasks to run; import the modules that declare them")
    for field, given in (("queue", options.get("queues")), ("name", options.get("tasks"))):
        if wanted := set(names(given or ())):
            known = {getattr(task, field) for task in tasks}
            if unknown := wanted - known:
                raise ValueError(f"no task has the {field} {min(unknown)!r}; use one of: {', '.join(sorted(known))}")
            tasks = [task for task in tasks if getattr(task, field) in wanted]
    return tasks
