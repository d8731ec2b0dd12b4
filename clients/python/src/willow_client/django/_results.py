"""Describes jobs as Django's `TaskResult`."""

from __future__ import annotations

import functools
import re
from collections.abc import Hashable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any

from django.utils import timezone

from ..errors import NotDoneError, OutputError
from ..types import AttemptLog, JobInfo
from ._framework import Status, TaskError, TaskResult

RESULT_KEY = "result_id"
"""The key of a job whose result was returned before the server could give it an id."""

STATUSES = {"waiting": Status.READY, "delayed": Status.READY, "in_flight": Status.RUNNING, "done": Status.SUCCESSFUL}
"""All other states are failures."""

REMEMBERED_RESULTS = 4096

CLOCK_DRIFT = timedelta(seconds=1)
"""How far two estimates of one time may be apart, besides the time that a read takes."""


@functools.lru_cache(REMEMBERED_RESULTS)
def known_times(id: str) -> dict[Hashable, datetime]:
    return {}


def stable(id: str, event: Hashable, estimate: datetime) -> datetime:
    """Returns the first estimate of the time of an event. The server reports ages, so each read gives another one."""
    return known_times(id).setdefault(event, estimate)


def start_of_attempt(id: str, number: int, earliest: datetime, estimate: datetime) -> datetime:
    """Like `stable`. After a snooze or a redrive a number comes again, but with a start that is certainly later."""
    times = known_times(id)
    if times.setdefault(number, estimate) < earliest - CLOCK_DRIFT:
        times[number] = estimate
    return times[number]


def new_result(task: Any, id: str, args: Sequence[object], kwargs: Mapping[str, object]) -> Any:
    return TaskResult(
        task=task,
        id=id,
        status=Status.READY,
        enqueued_at=None,
        started_at=None,
        last_attempted_at=None,
        finished_at=None,
        args=args,
        kwargs=kwargs,
        backend=task.backend,
        errors=[],
        worker_ids=[],
    )


def update(result: Any, **fields: object) -> None:
    """A `TaskResult` is frozen. Django's own backends change it like this."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def variant(source: Any, queue: str, priority: int) -> Any:
    """Returns the task as `using` made it, as far as Django allows. Operators can move jobs and change priorities."""
    if queue != source.queue_name and queue not in source.get_backend().registry.entry(source).tasks:
        queue = source.queue_name
    priority = max(-100, min(priority, 100))
    is_same = (queue, priority) == (source.queue_name, source.priority)
    return source if is_same else source.using(queue_name=queue, priority=priority)


def describe(result: Any, job: JobInfo, attempts: list[AttemptLog], asked_at: datetime) -> None:
    """Fills in the result. `attempts` are the last that have ended. Both were read after `asked_at`."""
    now = timezone.now()

    def ago(ms: int) -> datetime:
        return now - timedelta(milliseconds=ms)  # type: ignore[no-any-return]

    status = STATUSES.get(job["state"], Status.FAILED)
    starts = [ago(attempt["ended_ago_ms"] + attempt["worked_ms"]) for attempt in attempts]
    workers = [attempt.get("consumer", "") for attempt in attempts]
    number = attempts[-1]["attempt"] if attempts else 0
    if status == Status.RUNNING or (status == Status.SUCCESSFUL and not attempts):
        starts.append(ago(job.get("ended_ago_ms", 0) + job.get("worked_ms", 0)))
        workers.append(job.get("consumer", ""))
        number = job["attempts"]
    errors = [error_of(attempt) for attempt in attempts if attempt["result"] in ("failed", "dead")]
    if status == Status.FAILED and (job["state"] != "dead" or not attempts or attempts[-1]["result"] != "dead"):
        reason = job.get("reason") if job["state"] == "dead" else None
        text = reason or f"the job has ended as {job.get('death', job['state'])}"
        errors.append(TaskError(exception_class_path=path_of(NotDoneError), traceback=text))
    if "output_error" in job:
        status = Status.FAILED
        errors.append(TaskError(exception_class_path=path_of(OutputError), traceback=job["output_error"]))
    enqueued_at = latest = stable(result.id, "enqueued", ago(job["age_ms"]))
    started_at = last_attempted_at = finished_at = None
    if starts:
        estimate = max(starts[-1], known_times(result.id).get("started", enqueued_at))
        last_attempted_at = latest = start_of_attempt(result.id, number, starts[-1] - (now - asked_at), estimate)
        first = latest if len(starts) == 1 else min(max(starts[0], enqueued_at), latest)
        started_at = stable(result.id, "started", first)
    if "ended_ago_ms" in job:
        finished_at = stable(result.id, (status, last_attempted_at), max(ago(job["ended_ago_ms"]), latest))
    update(
        result,
        status=status,
        enqueued_at=enqueued_at,
        started_at=started_at,
        last_attempted_at=last_attempted_at,
        finished_at=finished_at,
        errors=errors,
        # Django counts the attempts by this list.
        worker_ids=([""] * job["attempts"] + workers)[len(workers) :],
        _return_value=job.get("output"),
    )


def error_of(attempt: AttemptLog) -> Any:
    """The reason starts with the name of the exception's class, and the traceback has its module."""
    reason, traceback = attempt.get("reason", ""), attempt.get("traceback", "")
    name = re.escape(reason.partition(":")[0])
    modules = re.findall(rf"^(?:  \| )?((?:[\w<>]+\.)*)({name})(?::|$)", traceback, re.MULTILINE) if name else []
    path = f"{modules[-1][0] or 'builtins.'}{modules[-1][1]}" if modules else path_of(NotDoneError)
    return TaskError(exception_class_path=path, traceback=traceback or reason)


def path_of(kind: type) -> str:
    return f"{kind.__module__}.{kind.__qualname__}"
