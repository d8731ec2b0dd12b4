"""The registry of tasks."""

from __future__ import annotations

import asyncio
import os
import weakref
from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Any, Concatenate, ParamSpec, Protocol, TypeAlias, TypeVar, Unpack, cast, overload

from .._client import AsyncClient, Client
from .._environment import AllOptions
from .._transport.runtime import run
from .._workers.returns import is_async
from ..types import ApplyReply, Declaration
from ._connection import Connection
from ._declaration import apply, declaration_of
from ._durations import Duration, to_ms
from ._execution import Wrapper
from ._handler import Handler
from ._job import Job
from ._limits import Limit, count
from ._producer import NewJob
from ._runner import Runner
from ._settings import Middleware, TaskSettings, WorkerOptions, check_names
from ._task import AsyncTask, BatchTask, SyncTask, Task

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")
M = TypeVar("M", bound=Middleware)

MAX_BATCH = 1000

APPS: weakref.WeakSet[App] = weakref.WeakSet()
"""All apps of this process."""


class Decorator(Protocol):
    @overload
    def __call__(self, function: Callable[Concatenate[Job, P], Coroutine[Any, Any, R]], /) -> AsyncTask[P, R]: ...  # type: ignore[overload-overlap]
    @overload
    def __call__(self, function: Callable[P, Coroutine[Any, Any, R]], /) -> AsyncTask[P, R]: ...  # type: ignore[overload-overlap]
    @overload
    def __call__(self, function: Callable[Concatenate[Job, P], R], /) -> SyncTask[P, R]: ...
    @overload
    def __call__(self, function: Callable[P, R], /) -> SyncTask[P, R]: ...


Results: TypeAlias = Sequence[R | Exception] | Coroutine[Any, Any, Sequence[R | Exception]]
Nothing: TypeAlias = Coroutine[Any, Any, None] | None


class BatchDecorator(Protocol):
    @overload
    def __call__(self, function: Callable[[list[T]], Nothing], /) -> BatchTask[T, None]: ...
    @overload
    def __call__(self, function: Callable[[list[Job], list[T]], Nothing], /) -> BatchTask[T, None]: ...
    @overload
    def __call__(self, function: Callable[[list[T]], Results[R]], /) -> BatchTask[T, R]: ...
    @overload
    def __call__(self, function: Callable[[list[Job], list[T]], Results[R]], /) -> BatchTask[T, R]: ...


class App:
    """A set of tasks. It connects on first use, and creates missing queues.

    Without `servers`, it reads the environment as `Client.from_environment` does. `options` are those of `Client`.
    `keep_results` is the result retention of its queues.

    `name` identifies the app across deployments, besides naming its client, and `version` labels this deployment. Their
    defaults are `WILLOW_APP_NAME` and `WILLOW_APP_VERSION`. Without these, the server chooses.

    `pool` names the pool of workers that runs these tasks, by default `WILLOW_APP_POOL`. The pools of an app add up,
    and a declaration replaces only that of its own pool.
    """

    def __init__(
        self,
        servers: str | None = None,
        *,
        version: str | None = None,
        pool: str | None = None,
        queue: str = "tasks",
        space: str | None = None,
        keep_results: Duration | None = None,
        **options: Unpack[AllOptions],
    ) -> None:
        check_names(options, AllOptions)
        self.name = options.get("name") or os.environ.get("WILLOW_APP_NAME") or None
        self.version = version or os.environ.get("WILLOW_APP_VERSION") or None
        self.pool = pool or os.environ.get("WILLOW_APP_POOL") or None
        self.queue = queue
        self._connection = Connection(servers, space, options)
        self._keep_results_ms = None if keep_results is None else to_ms(keep_results, "keep_results")
        self._tasks: dict[str, Task[..., Any]] = {}
        self._owners: dict[tuple[str, str], Task[..., Any]] = {}
        """The task that has each queue and name or alias."""
        self._limits: dict[tuple[object, ...], Limit] = {}
        self._middleware: list[Wrapper] = []
        self._enqueue_hooks: list[Callable[[NewJob], None]] = []
        self._runners: set[Runner] = set()
        APPS.add(self)

    @property
    def tasks(self) -> Mapping[str, Task[..., Any]]:
        """The declared tasks, by name."""
        return self._tasks

    @property
    def client(self) -> Client:
        """The client below this layer, for locks, dead letters and everything else."""
        return (Connection.override or self._connection).client(Client)

    @property
    def async_client(self) -> AsyncClient:
        return (Connection.override or self._connection).client(AsyncClient)

    @property
    def _blocking(self) -> AsyncClient:
        """The blocking client, for coroutines that use `either`."""
        return cast(AsyncClient, self.client)

    @overload
    def task(self, function: Callable[Concatenate[Job, P], Coroutine[Any, Any, R]], /) -> AsyncTask[P, R]: ...  # type: ignore[overload-overlap]
    @overload
    def task(self, function: Callable[P, Coroutine[Any, Any, R]], /) -> AsyncTask[P, R]: ...  # type: ignore[overload-overlap]
    @overload
    def task(self, function: Callable[Concatenate[Job, P], R], /) -> SyncTask[P, R]: ...
    @overload
    def task(self, function: Callable[P, R], /) -> SyncTask[P, R]: ...
    @overload
    def task(self, /, **settings: Unpack[TaskSettings]) -> Decorator: ...

    def task(self, function: Callable[..., Any] | None = None, /, **settings: Unpack[TaskSettings]) -> Any:
        """Declares the function below as a task. If its first parameter is a `Job`, the worker passes that."""
        check_names(settings, TaskSettings)

        def declare(function: Callable[..., Any]) -> Task[..., Any]:
            if not callable(function):
                raise TypeError(f"{function!r} is not a function; name the settings, as in @app.task(name=…)")
            task: Task[..., Any] = (AsyncTask if is_async(function) else SyncTask)(self, function, settings)
            self._register(task)
            return task

        return declare if function is None else declare(function)

    def batch_task(
        self, *, size: int, wait: Duration = "0s", key: str | None = None, **settings: Unpack[TaskSettings]
    ) -> BatchDecorator:
        """Declares a task whose function gets the inputs of `size` jobs, or of those that have come `wait` after the
        first. With `key`, they all have the same value of that field.

        It returns `None`, or one result or exception for each input. Its first parameter can be a `list[Job]`.
        """
        check_names(settings, TaskSettings)
        if count(size, "size", minimum=1) > MAX_BATCH:
            raise ValueError(f"size={size} is too large; give at most {MAX_BATCH}")
        batch: dict[str, Any] = {"max_items": size}
        if wait_ms := to_ms(wait, "wait"):
            batch["batch_wait_ms"] = wait_ms
        if key is not None:
            batch["batch_key"] = key

        def declare(function: Callable[..., Any]) -> BatchTask[Any, Any]:
            task = BatchTask[Any, Any](self, function, settings, batch)
            self._register(task)
            return task

        return declare

    def _register(self, task: Task[..., Any]) -> None:
        if other := self._tasks.get(task.name):
            raise ValueError(f"{other.__module__} has a task {task.name} already; give one of them another name=")
        owners = {(task.queue, name): task for name in task._names}
        if shared := sorted(owners.keys() & self._owners.keys()):
            other, name = self._owners[shared[0]], shared[0][1]
            raise ValueError(f"the tasks {other.name} and {task.name} both have the name {name}; remove that alias")
        limits: dict[tuple[object, ...], Limit] = {}
        for limit in task._limits:
            identity = limit._identity(task.queue, task.name)
            known = limits.setdefault(identity, self._limits.get(identity, limit))
            if known._declared() != limit._declared():
                options = ", but differ in adaptive, pace or burst" if known._limit == limit._limit else ""
                raise ValueError(
                    f"the limits {known._limit} and {limit._limit} of {limit._name or task.name} would be the same "
                    f"rule{options}; declare one limit and share it, or give them different units"
                )
        self._tasks[task.name] = task
        self._owners |= owners
        self._limits |= limits

    def middleware(self, function: M, /) -> M:
        """Runs the generator function below around each attempt. Its `yield` runs the task, and raises its errors.

        The first middleware is the outermost. An async one can wrap only async tasks.
        """
        self._middleware.append(Wrapper(function))
        return function

    def on_enqueue(self, function: Callable[[NewJob], None], /) -> Callable[[NewJob], None]:
        """Calls the function below before each job is sent. It can change `job.item`, or raise to refuse the job."""
        if is_async(function):
            raise TypeError("an enqueue hook also runs for sync callers; define it without `async`")
        self._enqueue_hooks.append(function)
        return function

    def declaration(self) -> Declaration:
        """Returns what its workers declare to the server: its tasks, with their limits and schedules."""
        return declaration_of(self)

    def apply(self, dry_run: bool = False) -> ApplyReply:
        """Applies the declaration without a worker, and returns the changes. A dry run only returns them."""
        return run(apply(self._blocking, self, dry_run))

    async def aapply(self, dry_run: bool = False) -> ApplyReply:
        """Like `apply`, for async callers."""
        return await apply(self.async_client, self, dry_run)

    def run(self, **options: Unpack[WorkerOptions]) -> None:
        """Registers a worker with the declaration, and runs jobs in this process until SIGTERM, Ctrl-C or `stop`."""
        runner = Runner(self, options)
        runner.complete(runner.serve)

    async def arun(self, **options: Unpack[WorkerOptions]) -> None:
        """Like `run`, in the running event loop. Cancelling it stops it gracefully."""
        await Runner(self, options).serve(self.async_client)

    def handler(self, secrets: str | Sequence[str] | None = None, *, unsigned: bool = False) -> Handler:
        """Returns an HTTP endpoint that runs the jobs which `willow item work QUEUE --url URL --tasks` posts.

        `secrets` are those of that worker's `--secret-file`, and a request must be signed with one of them. With
        `unsigned`, nothing is verified, so something else must authenticate the requests.
        """
        return Handler(self, secrets, unsigned)

    def stop(self) -> None:
        """Lets `run` and `arun` finish their running jobs, and return. Any thread can call this."""
        for runner in list(self._runners):
            runner.stop()

    def close(self) -> None:
        """Closes the connections of sync callers. The next use opens new ones."""
        self._connection.close()

    async def aclose(self) -> None:
        """Closes the connections of sync callers, and those of the running event loop."""
        await self._connection.aclose()
        await asyncio.to_thread(self.close)
