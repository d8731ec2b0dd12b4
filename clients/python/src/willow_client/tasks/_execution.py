"""Runs one attempt: span, validation, middleware and function."""

from __future__ import annotations

import contextlib
import inspect
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from .._workers.batches import one_for_each
from .._workers.outcomes import GiveUp, Release, unwrapped
from . import _tracing
from ._codec import InvalidInputError, InvalidResultError
from ._job import CURRENT, Decline, Job
from ._signature import Arguments, UnknownFieldError

if TYPE_CHECKING:
    from ._task import Task

NESTED_LOOP = re.compile("from a running event loop|loop is (already )?running|use AsyncToSync|Already running asyncio")
"""How asyncio, asgiref and AnyIO refuse to start an event loop inside another."""


class UnfitCallError(Exception):
    """A framework has found only in the call that the arguments do not fit. The function has not started."""


class Wrapper:
    """A middleware, as a factory of context managers."""

    def __init__(self, function: Callable[[Job], Any]) -> None:
        self.name = getattr(function, "__name__", repr(function))
        self.is_async = inspect.isasyncgenfunction(function)
        if not (self.is_async or inspect.isgeneratorfunction(function)):
            raise TypeError(
                f"the middleware {self.name} must be a plain generator function; `yield` where the task runs"
            )
        self.open: Callable[[Job], Any] = (
            contextlib.asynccontextmanager(function) if self.is_async else contextlib.contextmanager(function)
        )


INTEGRATIONS: list[tuple[Wrapper, Wrapper]] = []
"""The middleware of frameworks, for sync and for async tasks. It runs outside that of every app."""


def check_runnable(task: Task[..., Any]) -> None:
    """Finds mistakes at the start of a worker, before they cost a job its attempts."""
    _ = task._signature
    for wrapper in (*task.app._middleware, *task._middleware):
        if wrapper.is_async and not task._is_async:
            raise TypeError(
                f"the async middleware {wrapper.name} cannot wrap the sync task {task.name}; "
                "make it sync, or give it only to async tasks, with middleware=[…]"
            )


async def execute(task: Task[..., Any], jobs: Sequence[Job]) -> Any:
    """Returns the output as JSON, or for a batch a list of outputs and errors. For a sync task, this never suspends."""
    for job in jobs:
        job._units = task._cost_units
    if task._batch:
        return await execute_batch(task, jobs)
    [job] = jobs
    with running(jobs):
        arguments = decode(task, job)
        try:
            with job._keeping_outcome():
                await call(task, job, job, *task._signature.call_of(arguments, job._attempt))
        except UnfitCallError as error:
            raise Decline(str(error), task._signature.schema) from error.__cause__
        return encode(task, job.result)


async def execute_batch(task: Task[..., Any], jobs: Sequence[Job]) -> list[object]:
    outcomes: dict[Job, object] = {}
    inputs: dict[Job, object] = {}
    for job in jobs:
        try:
            inputs[job] = decode(task, job).args[0]
        except Exception as error:
            outcomes[job] = error
    if valid := list(inputs):
        for job, result in zip(valid, await results_of(task, valid, list(inputs.values())), strict=True):
            try:
                outcomes[job] = job._outcome or (result if isinstance(result, BaseException) else encode(task, result))
            except GiveUp as error:
                outcomes[job] = error
    return [outcomes[job] for job in jobs]


async def results_of(task: Task[..., Any], jobs: list[Job], inputs: list[object]) -> list[object]:
    try:
        with running(jobs):
            await call(task, jobs[0], list(jobs), [inputs], {})
            return one_for_each(jobs[0].result, len(jobs))
    except Exception as raised:
        error = unwrapped(raised)
        # `give_up` speaks for one job. The others have not had their turn.
        is_of_one = isinstance(error, GiveUp) and any(job._outcome is error for job in jobs)
        return [Release() if is_of_one else error] * len(jobs)


@contextlib.contextmanager
def running(jobs: Sequence[Job]) -> Iterator[None]:
    token = CURRENT.set(jobs[0])
    try:
        with _tracing.processing(jobs):
            yield
    finally:
        CURRENT.reset(token)


async def call(
    task: Task[..., Any], job: Job, first: object, args: Sequence[object], kwargs: Mapping[str, object]
) -> None:
    """Runs the middleware and the function, and sets `job.result`. The function may ask for `first`."""
    async with contextlib.AsyncExitStack() as stack:
        for wrapper in (*(pair[task._is_async] for pair in INTEGRATIONS), *task.app._middleware, *task._middleware):
            if wrapper.is_async:
                await stack.enter_async_context(wrapper.open(job))
            else:
                stack.enter_context(wrapper.open(job))
        with contextlib.nullcontext() if task._batch else job._keeping_outcome():
            try:
                result = task._call(first, args, kwargs)
            except RuntimeError as error:
                if task._is_async and NESTED_LOOP.search(str(error)):
                    raise RuntimeError(
                        f"a decorator of the async task {task.name} starts an event loop inside the worker's; "
                        "remove the decorator, or call the decorated function from a task that is a plain `def`"
                    ) from error
                raise
            job.result = await result if task._is_async and inspect.isawaitable(result) else result


def decode(task: Task[..., Any], job: Job) -> Arguments:
    if job._attempt.outcome:
        raise job._attempt.outcome
    try:
        arguments = task._signature.receive(job._attempt)
    except UnknownFieldError as error:
        raise Decline(str(error), None) from None
    except InvalidInputError as error:
        raise Decline(str(error), task._signature.schema) from error
    job.arguments = arguments.arguments
    return arguments


def encode(task: Task[..., Any], result: object) -> object:
    try:
        return task._signature.result.encode(result)[0]
    except InvalidResultError as error:
        # A retry would repeat the side effects, and fail alike.
        raise GiveUp(str(error)) from error
