"""Runs one attempt: span, validation, middleware and function."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .._workers.outcomes import GiveUp
from . import _tracing
from ._codec import InvalidInputError, InvalidResultError
from ._job import CURRENT, Job
from ._signature import Arguments

if TYPE_CHECKING:
    from ._task import Task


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


def check_runnable(task: Task[..., Any]) -> None:
    """Finds mistakes at the start of a worker, before they cost a job its attempts."""
    _ = task._signature
    for wrapper in (*task.app._middleware, *task._middleware):
        if wrapper.is_async and not task._is_async:
            raise TypeError(
                f"the async middleware {wrapper.name} cannot wrap the sync task {task.name}; "
                "make it sync, or give it only to async tasks, with middleware=[…]"
            )


async def execute(task: Task[..., Any], job: Job) -> object:
    """Returns the output as JSON. For a sync task, this never suspends."""
    token, job._units = CURRENT.set(job), task._cost_units
    try:
        with _tracing.processing(job):
            arguments = decode(task, job)
            job.arguments = arguments.arguments
            async with contextlib.AsyncExitStack() as stack:
                for wrapper in (*task.app._middleware, *task._middleware):
                    if wrapper.is_async:
                        await stack.enter_async_context(wrapper.open(job))
                    else:
                        stack.enter_context(wrapper.open(job))
                result = task._call(job, arguments.args, arguments.kwargs)
                job.result = await result if task._is_async else result
            try:
                return task._signature.result.encode(job.result)[0]
            except InvalidResultError as error:
                # A retry would repeat the side effects, and fail alike.
                raise GiveUp(str(error)) from error
    finally:
        CURRENT.reset(token)


def decode(task: Task[..., Any], job: Job) -> Arguments:
    attempt, signature = job._attempt, task._signature
    try:
        return signature.decode_outputs(attempt.data) if attempt.is_merge else signature.decode(attempt.data)
    except InvalidInputError as error:
        raise GiveUp(str(error)) from error
