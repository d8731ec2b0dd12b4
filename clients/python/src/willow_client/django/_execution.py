"""Runs a Django task in a worker, with its context and its signals."""

from __future__ import annotations

import contextlib
import dataclasses
import inspect
import os
import socket
import traceback
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Annotated, Any

from asgiref.sync import sync_to_async
from django.utils import timezone
from pydantic import JsonValue

from .._leases.overload import Signal
from .._workers.failures import traceback_of
from .._workers.outcomes import GiveUp, Release, Snooze
from ..errors import LeaseLostError
from ..tasks._execution import UnfitCallError
from ..tasks._failure import Failure
from ..tasks._job import Job
from ..tasks._signature import PackedCall
from ._arguments import Parameters
from ._framework import Status, TaskContext, TaskError, normalize_json, signals
from ._results import RESULT_KEY, known_times, new_result, path_of, stable, update, variant


def as_function(source: Any, parameters: Parameters, *, is_handler: bool) -> Callable[..., Any]:
    """Returns a function for `App.task`, whose only argument is the whole input."""

    def run(job: Job, data: Any) -> Any:
        call = Call(source, parameters, job, data)
        call.start()
        try:
            with job._keeping_outcome(), checking_call(source.func):
                value = as_json(source.func(*call.args, **call.kwargs))
        except (Exception, SystemExit) as error:
            call.fail(error)
            raise
        return call.succeed(value)

    async def arun(job: Job, data: Any) -> Any:
        # Receivers of signals may use the ORM.
        call = Call(source, parameters, job, data)
        await sync_to_async(call.start)()
        try:
            with job._keeping_outcome(), checking_call(source.func):
                value = as_json(await source.func(*call.args, **call.kwargs))
        except (Exception, SystemExit) as error:
            await sync_to_async(call.fail)(error)
            raise
        return await sync_to_async(call.succeed)(value)

    function = arun if inspect.iscoroutinefunction(source.func) else run
    function.__module__ = source.func.__module__
    input_type = Failure if is_handler else Annotated[parameters.input_type, PackedCall]
    function.__annotations__ = {"job": Job, "data": input_type, "return": JsonValue}
    if not is_handler:
        # A schedule passes no arguments.
        with contextlib.suppress(TypeError):
            function.__defaults__ = (parameters.encode((), {}),)
    return function


@contextlib.contextmanager
def checking_call(decorated: Callable[..., Any]) -> Iterator[None]:
    """A decorator may supply arguments, so only its call shows whether those of another version fit the function."""
    try:
        yield
    except TypeError as error:
        function = inspect.unwrap(decorated)
        if function is decorated or not inspect.isfunction(function):
            raise
        has_started = any(frame.f_code is function.__code__ for frame, _ in traceback.walk_tb(error.__traceback__))
        if has_started or not str(error).startswith(f"{function.__qualname__}() "):
            raise
        raise UnfitCallError(f"invalid arguments: TypeError: {error}") from error


class Call:
    """One attempt, as Django describes it."""

    def __init__(self, source: Any, parameters: Parameters, job: Job, data: Any) -> None:
        self._job, self._sender = job, type(source.get_backend())
        if isinstance(data, Failure):
            # The job of a handler has the keys of the failed one.
            id, passed = job.id, ([dataclasses.asdict(data)], dict[str, Any]())
            self.args, self.kwargs = [data], dict[str, Any]()
        else:
            id, passed = str(job.keys.get(RESULT_KEY, job.id)), parameters.decode(data, job._attempt.fields)
            self.args, self.kwargs = parameters.for_function(data, job._attempt.fields)
        self._result = new_result(variant(source, job.queue, job._attempt.priority), id, *passed)
        now = known_times(id)[job.attempt] = timezone.now()
        update(
            self._result,
            status=Status.RUNNING,
            enqueued_at=stable(id, "enqueued", now - timedelta(milliseconds=job._attempt.age_ms)),
            started_at=stable(id, "started", now) if job.attempt == 1 else known_times(id).get("started", now),
            last_attempted_at=now,
            # Django counts the attempts by this list. A delivery does not name the earlier workers.
            worker_ids=[""] * (job.attempt - 1) + [f"{socket.gethostname()}:{os.getpid()}"],
        )
        if source.takes_context:
            self.args.insert(0, TaskContext(task_result=self._result))

    def start(self) -> None:
        signals.task_started.send_robust(self._sender, task_result=self._result)

    def succeed(self, value: Any) -> Any:
        self._finish(status=Status.SUCCESSFUL, _return_value=value)
        return value

    def fail(self, error: BaseException) -> None:
        is_failure = not isinstance(error, Signal | Snooze | Release | LeaseLostError | UnfitCallError)
        if is_failure and (self._job.is_last_attempt or isinstance(error, GiveUp)):
            errors = [TaskError(exception_class_path=path_of(type(error)), traceback=traceback_of(error))]
            self._finish(status=Status.FAILED, errors=errors)

    def _finish(self, **fields: object) -> None:
        result = self._result
        update(result, **fields)
        update(result, finished_at=stable(result.id, (result.status, result.last_attempted_at), timezone.now()))
        # Django logs the error of a receiver. Raising it would run a finished task again.
        signals.task_finished.send_robust(self._sender, task_result=result)


def as_json(value: object) -> Any:
    try:
        return normalize_json(value)
    except (TypeError, ValueError) as error:
        # A retry would repeat the side effects, and fail alike.
        raise GiveUp(f"the return value is not JSON: {error}") from error
