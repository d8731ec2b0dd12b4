"""The registry of tasks."""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar, Unpack, cast, overload

from .._client import AsyncClient, Client
from .._environment import AllOptions
from .._workers.returns import is_async
from ._connection import Connection
from ._durations import Duration, to_ms
from ._execution import Wrapper
from ._job import Job
from ._limits import DeclaredRule
from ._producer import NewJob
from ._runner import Runner
from ._settings import Middleware, TaskSettings, WorkerOptions, check_names
from ._task import AsyncTask, SyncTask, Task

P = ParamSpec("P")
R = TypeVar("R")
M = TypeVar("M", bound=Middleware)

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


class App:
    """A set of tasks. It connects on first use, and creates missing queues.

    Without `servers`, it reads the environment as `Client.from_environment` does. `options` are those of `Client`.
    `keep_results` is the result retention of the queues that it creates.
    """

    def __init__(
        self,
        servers: str | None = None,
        *,
        queue: str = "tasks",
        space: str | None = None,
        keep_results: Duration | None = None,
        **options: Unpack[AllOptions],
    ) -> None:
        check_names(options, AllOptions)
        self.queue = queue
        self._connection = Connection(servers, space, options)
        self._keep_results_ms = None if keep_results is None else to_ms(keep_results, "keep_results")
        self._tasks: dict[str, Task[..., Any]] = {}
        self._rules: dict[str, DeclaredRule] = {}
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

    def _register(self, task: Task[..., Any]) -> None:
        if other := self._tasks.get(task.name):
            raise ValueError(f"{other.__module__} has a task {task.name} already; give one of them another name=")
        rules = dict(self._rules)
        for rule in task._rules:
            for known in rules.values():
                is_alike = (known.key_values, known.unit, known.window_ms) == (
                    rule.key_values,
                    rule.unit,
                    rule.window_ms,
                )
                if known != rule and (is_alike or known.stem == rule.stem):
                    raise ValueError(
                        f"the limits {known.name} and {rule.name} would be the same rule; "
                        "declare one limit and share it, or give them different units"
                    )
            rules[rule.stem] = rule
        self._rules, self._tasks[task.name] = rules, task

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

    def run(self, **options: Unpack[WorkerOptions]) -> None:
        """Applies the limits and schedules, and runs jobs in this process until SIGTERM, Ctrl-C or `stop`."""
        runner = Runner(self, options)
        runner.complete(runner.serve)

    async def arun(self, **options: Unpack[WorkerOptions]) -> None:
        """Like `run`, in the running event loop. Cancelling it stops it gracefully."""
        await Runner(self, options).serve(self.async_client)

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
