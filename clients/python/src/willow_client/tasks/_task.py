"""A task: a function with its settings."""

from __future__ import annotations

import contextlib
import copy
import functools
import inspect
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Protocol, Self, TypeVar, Unpack, cast

from .._calls.methods import Results
from .._transport.asyncio_runtime import Asyncio
from .._transport.runtime import run
from .._transport.thread_runtime import Threads
from .._workers.returns import is_async
from ..types import JobInfo, KeyValues, NewItem, Value
from . import _outbox
from ._codec import InvalidInputError
from ._execution import Wrapper
from ._handles import Handle, MapHandle
from ._job import Attempt, Job
from ._limits import count, names
from ._map import Map
from ._moves import OtherQueues, TaskJobs
from ._producer import NewJob, enqueue, enqueue_many, unsent
from ._search import JobFilter, query_for
from ._settings import DECLARED, JobOptions, TaskSettings, check_names, item_fields
from ._signature import Arguments, Encoded, Signature

if TYPE_CHECKING:
    from ._app import App

P = ParamSpec("P")
Rest = ParamSpec("Rest")
R = TypeVar("R", covariant=True)
T = TypeVar("T")
First = TypeVar("First", contravariant=True)

MAX_SAFE_INTEGER = 2**53 - 1


class Mappable(Protocol[First, Rest]):
    """Lets a type checker split the parameters of a task into the first and the others."""

    def enqueue(self, first: First, /, *args: Rest.args, **kwargs: Rest.kwargs) -> object: ...


class Task(Generic[P, R]):
    """What `@app.task` makes of a function with the parameters `P` and the result `R`."""

    def __init__(
        self, app: App, function: Callable[..., Any], settings: TaskSettings, batch: dict[str, Any] | None = None
    ) -> None:
        functools.update_wrapper(cast(Any, self), function, updated=())
        self.app = app
        self.name = settings.get("name") or function.__name__
        self.queue = settings.get("queue") or app.queue
        self._function, self._is_async = function, is_async(function)
        self._aliases = sorted(set(names(settings.get("aliases", ()))) - {self.name})
        self._names = [self.name, *self._aliases]
        self._other_queues = OtherQueues()
        self._batch = batch
        """The fields of the dequeue request of a batch task."""
        self._settings, fields = settings, item_fields(settings)
        self._defaults = {name: value for name, value in fields.items() if name in DECLARED}
        """The server applies these only until a worker has declared the task."""
        self._fields = {name: value for name, value in fields.items() if name not in DECLARED}
        self._middleware = [Wrapper(middleware) for middleware in settings.get("middleware", ())]
        self._limits = list(settings.get("limits", ()))
        self._cost_units = sorted({limit._unit for limit in self._limits if limit._unit and limit._cost})
        self._keys = {*names(settings.get("keys", ())), *names(settings.get("fair", ()))}
        self._keys.update(*(limit._per for limit in self._limits))
        if batch and "batch_key" in batch:
            self._keys.add(batch["batch_key"])
        self._check()

    def _check(self) -> None:
        if inspect.isgeneratorfunction(self._function) or inspect.isasyncgenfunction(self._function):
            raise TypeError(f"the task {self.name} is a generator function, which a call does not run; remove `yield`")
        if reserved := self._keys & {"task", "schedule"}:
            raise ValueError(f"the task {self.name} cannot have the reserved key {min(reserved)!r}; rename that field")
        for setting in ("time_zone", "if_overlapping"):
            if setting in self._settings and "schedule" not in self._settings:
                raise ValueError(f"the task {self.name} has {setting}= without a schedule; add schedule=")
        if self._settings.get("if_overlapping", "skip") not in ("enqueue", "skip"):
            raise ValueError(
                f'if_overlapping={self._settings["if_overlapping"]!r} is not valid; give "enqueue" or "skip"'
            )
        # A type that is defined further down in the module is resolved on first use.
        with contextlib.suppress(NameError):
            _ = self._signature

    @functools.cached_property
    def _signature(self) -> Signature:
        try:
            ignored = names(self._settings.get("ignore_fields", ()))
            is_remote = bool(self._settings.get("remote"))
            return Signature(self.name, self._function, ignored, is_batch=bool(self._batch), is_remote=is_remote)
        except NameError as error:
            error.add_note(f"The task {self.name} needs its types at run time. Import them at the top of its module.")
            raise

    def __repr__(self) -> str:
        return f"<task {self.name} in the queue {self.queue}>"

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Handle[R]:
        """Validates the arguments, and returns when the server has stored the job."""
        return Handle(self, run(enqueue(self.app._blocking, self._new_job(args, kwargs))))

    async def aenqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Handle[R]:
        """Like `enqueue`, for async callers."""
        return Handle(self, await enqueue(self.app.async_client, self._new_job(args, kwargs)))

    def enqueue_in_transaction(self, connection: object, /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Writes the job to the PostgreSQL table `willow_outbox`. If your transaction commits, the relay enqueues it.

        `connection` is a connection of psycopg, psycopg2 or Django, or a connection or session of SQLAlchemy.
        """
        with unsent(self, args, kwargs) as job:
            _outbox.insert(connection, job)

    async def aenqueue_in_transaction(self, connection: object, /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Like `enqueue_in_transaction`, for asyncpg, and the async classes of psycopg and SQLAlchemy."""
        with unsent(self, args, kwargs) as job:
            await _outbox.ainsert(connection, job)

    def options(self, **options: Unpack[JobOptions]) -> Self:
        """Returns a copy whose jobs have these options, as in `send.options(delay="5m").enqueue(mail)`."""
        check_names(options, JobOptions)
        _ = self._signature
        other = copy.copy(self)
        other._settings = cast(TaskSettings, {**self._settings, **options})
        fields = item_fields(other._settings)
        inherited = {name for name, settings in DECLARED.items() if settings.isdisjoint(options)} - self._fields.keys()
        other._fields = {name: value for name, value in fields.items() if name not in inherited}
        return other

    def map(self: Mappable[T, Rest], inputs: Iterable[T], /, *args: Rest.args, **kwargs: Rest.kwargs) -> Map[R]:
        """Prepares one job for each input, which is its first argument. The other arguments are the same for all."""
        task = cast("Task[..., R]", self)
        return Map(task, task._new_jobs(inputs, args, kwargs, "map"))

    def enqueue_many(
        self: Mappable[T, Rest], inputs: Iterable[T], /, *args: Rest.args, **kwargs: Rest.kwargs
    ) -> list[Handle[R]]:
        """Enqueues independent jobs, up to 1000 in one request. The arguments are those of `map`."""
        task = cast("Task[..., R]", self)
        jobs = task._new_jobs(inputs, args, kwargs, "list")
        return [Handle(task, id) for id in run(enqueue_many(task.app._blocking, task, jobs))]

    async def aenqueue_many(
        self: Mappable[T, Rest], inputs: Iterable[T], /, *args: Rest.args, **kwargs: Rest.kwargs
    ) -> list[Handle[R]]:
        """Like `enqueue_many`, for async callers."""
        task = cast("Task[..., R]", self)
        jobs = task._new_jobs(inputs, args, kwargs, "list")
        return [Handle(task, id) for id in await enqueue_many(task.app.async_client, task, jobs)]

    def handle(self, id: str) -> Handle[R]:
        """Returns the handle of a job that was enqueued earlier, or by another process.

        For the job of another task, its methods raise `ITEM_NOT_FOUND`.
        """
        handle: Handle[R] = Handle(self, id)
        handle._is_checked = False
        return handle

    def map_handle(self, id: str, *, keys: KeyValues | None = None) -> MapHandle[R]:
        """Returns the handle of an earlier map of this task. In a partitioned space, `keys` has its partition key."""
        handle: MapHandle[R] = MapHandle(self, id)
        handle._keys, handle._is_checked = keys, not self._aliases
        return handle

    def find(self, **wanted: Unpack[JobFilter]) -> Results[Threads, JobInfo]:
        """Finds the unfinished and finished jobs of this task, newest first. A loop over them reads all pages."""
        return TaskJobs(self.app._blocking, self, query_for(self._names, wanted))

    def afind(self, **wanted: Unpack[JobFilter]) -> Results[Asyncio, JobInfo]:
        """Like `find`, for `async for`."""
        return TaskJobs(self.app.async_client, self, query_for(self._names, wanted))

    def _new_jobs(
        self, inputs: Iterable[object], args: Sequence[object], kwargs: Mapping[str, object], whole: str
    ) -> list[NewJob]:
        if "idempotency_key" in self._fields:
            raise ValueError(f"the jobs of a {whole} cannot share an idempotency_key; use .map(…).enqueue(id=…)")
        jobs = []
        for index, first in enumerate(inputs):
            try:
                jobs.append(self._new_job((first, *args), kwargs))
            except InvalidInputError as error:
                raise InvalidInputError(f"{error} (input {index} of the {whole})") from error
        return jobs

    def _new_job(self, args: Sequence[object], kwargs: Mapping[str, object]) -> NewJob:
        encoded = self._signature.encode(args, kwargs, self._keys)
        item = self._item(encoded, encoded.complete, encoded.arguments)
        return NewJob(self, encoded.arguments.arguments, item, encoded)

    def _item(self, encoded: Encoded, keys_from: object, arguments: Arguments | None) -> NewItem:
        declared = {**self._defaults, "schema": self._signature.schema}
        if encoded.fields is not None:
            declared["fields"] = encoded.fields
        if encoded.defaults:
            declared["defaults"] = encoded.defaults
        key_values = self._key_values(keys_from)
        item = cast(NewItem, {**self._fields, "key_values": key_values, "data": encoded.data, "declared": declared})
        if costs := self._costs(arguments):
            item["costs"] = costs
        return item

    def _key_values(self, data: object) -> dict[str, Value]:
        fields = data if isinstance(data, dict) else {}
        for key in self._keys:
            if key not in fields:
                raise InvalidInputError(
                    f"the task {self.name} has the key {key!r}, but the input has no such field; "
                    f"its fields are: {', '.join(fields) or 'none'}"
                )
            if not isinstance(fields[key], str | int | float):
                raise InvalidInputError(
                    f"the key {key!r} of the task {self.name} is {fields[key]!r}; give a string, number or boolean"
                )
        return {"task": self.name, **{key: self._key_value(key, fields[key]) for key in self._keys}}

    def _key_value(self, key: str, value: str | int | float) -> Value:
        if isinstance(value, float) and value.is_integer() and abs(value) <= MAX_SAFE_INTEGER:
            # The server would count 7.0 and 7 apart, and other languages write both as 7.
            return int(value)
        if isinstance(value, int) and not -(2**63) <= value < 2**63:
            raise InvalidInputError(
                f"the key {key!r} of the task {self.name} is {value}, beyond a signed 64-bit integer; give a string"
            )
        return value

    def _costs(self, arguments: Arguments | None) -> dict[str, int]:
        """A merge has no arguments yet."""
        costs: dict[str, int] = {}
        for limit in self._limits:
            amount = 1
            if limit._cost:
                if arguments is None:
                    raise TypeError(
                        f"the input of the merge {self.name} is unknown at enqueue; remove its cost function"
                    )
                amount = count(limit._cost(*arguments.args, **arguments.kwargs), f"the task {self.name}: cost")
            if limit._unit and costs.setdefault(limit._unit, amount) != amount:
                raise ValueError(
                    f"the task {self.name} has different costs in {limit._unit!r}; give each limit its own unit="
                )
        return costs

    def _call(self, job: object, args: Sequence[object], kwargs: Mapping[str, object]) -> Any:
        """For a batch task, `job` is a list."""
        return self._function(job, *args, **kwargs) if self._signature.takes_job else self._function(*args, **kwargs)

    def _adopt(self, job: Job) -> Job:
        """Prepares a job for a direct call."""
        job.task, job.queue, job._units, job._outcome = self.name, self.queue, self._cost_units, None
        return job


class SyncTask(Task[P, R]):
    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function here and now, without server, validation or middleware."""
        return self.call(Job(Attempt()), *args, **kwargs)

    def call(self, job: Job, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function with a job from `testing.job`."""
        with self._adopt(job)._keeping_outcome():
            return cast(R, self._call(job, args, kwargs))


class AsyncTask(Task[P, R]):
    async def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function here and now, without server, validation or middleware."""
        return await self.call(Job(Attempt()), *args, **kwargs)

    async def call(self, job: Job, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function with a job from `testing.job`."""
        with self._adopt(job)._keeping_outcome():
            return cast(R, await self._call(job, args, kwargs))


class BatchTask(Task[[T], R], Generic[T, R]):
    """What `@app.batch_task` makes of a function. Each job has one input of the type `T`, and one result."""

    def __call__(self, inputs: Sequence[T], /) -> Any:
        """Calls the function here and now, without server, validation or middleware. Await an async one."""
        return self._call([self._adopt(Job(Attempt())) for _ in inputs], [list(inputs)], {})
