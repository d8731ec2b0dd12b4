"""The job that a running task sees: in a worker, in a child process, or in a direct call."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, NoReturn

from .._explain import pairs
from .._leases.usage import with_usage
from .._workers.item import MAX_CHECKPOINT
from .._workers.outcomes import Retry, Snooze
from .._workers.outputs import as_output
from ..types import KeyValues
from ._durations import Duration, to_seconds

CURRENT: ContextVar[Job | None] = ContextVar("willow_job", default=None)


@dataclass
class Attempt:
    """One delivery of a job, as plain data that can go to another process."""

    id: str = ""
    task: str = ""
    queue: str = ""
    keys: KeyValues = field(default_factory=dict)
    number: int = 1
    checkpoint: Any = None
    traceparent: str | None = None
    data: Any = None
    is_merge: bool = False
    """Whether `data` has the outputs of a map."""


class Job:
    """The running attempt. A task gets it if its first parameter has this type."""

    def __init__(self, attempt: Attempt) -> None:
        self._attempt = attempt
        self._units: list[str] | None = None
        """The units of the task's cost functions, once the task is known."""
        self.id = attempt.id
        self.task = attempt.task
        self.queue = attempt.queue
        self.keys = attempt.keys
        self.attempt = attempt.number
        """Counts from 1."""
        self.checkpoint: Any = attempt.checkpoint
        """The JSON value that this attempt or an earlier one has saved last, or `None`."""
        self.arguments: Mapping[str, Any] = {}
        """The validated arguments, by name."""
        self.result: Any = None
        """What the task has returned. Middleware can read or replace it after its `yield`."""
        self.usage: Mapping[str, int] = {}
        """What `used` has reported, by unit."""
        self.last_progress: str | None = None
        """What `progress` has reported last in this attempt."""

    def __str__(self) -> str:
        return describe(self.id, self.queue, self.keys, self.attempt)

    @property
    def time_left(self) -> timedelta | None:
        """The time until the timeout, if the job has one."""
        return None

    def check(self) -> None:
        """Raises if the job was cancelled, has timed out or has lost its lease. A thread cannot be interrupted, so a
        long sync task should call this between its steps.
        """

    def progress(self, text: str) -> None:
        """Reports how far the job is, such as `40%`. This never waits for the server."""
        self.last_progress = str(text)
        self._send_progress(self.last_progress)

    def used(self, amount: int | None = None, /, **units: int) -> None:
        """Replaces the estimated cost by the real one: `used(212)`, or `used(tokens=212)` with several units."""
        if amount is not None:
            known = ["cost"] if self._units is None else self._units
            if len(known) != 1:
                raise ValueError(
                    f"the task {self.task} has cost functions for {len(known)} units, so used({amount}) is ambiguous; "
                    f"name the unit, as in used({next(iter(known), 'tokens')}={amount})"
                )
            units[known[0]] = amount
        self.usage = with_usage(self.usage, units)
        self._send_usage(units)

    def snooze(self, duration: Duration, *, pause: str | None = None) -> NoReturn:
        """Ends this attempt without counting it, and runs the job again later. With `pause`, such as `"tenant"`, all
        jobs of the queue with the same value of that key wait as long.
        """
        raise Snooze(to_seconds(duration, "duration"), pause_key=pause)

    def retry(self, delay: Duration, reason: str = "") -> NoReturn:
        """Fails this attempt, with a delay instead of the backoff."""
        raise Retry(to_seconds(delay, "delay"), reason)

    def save_checkpoint(self, state: object) -> None:
        """Durably saves up to 64 KiB of JSON, which the next attempt finds in `checkpoint`."""
        checkpoint = as_checkpoint(state)
        self._save(checkpoint)
        self.checkpoint = checkpoint

    async def asave_checkpoint(self, state: object) -> None:
        """Like `save_checkpoint`, for async tasks."""
        checkpoint = as_checkpoint(state)
        await self._asave(checkpoint)
        self.checkpoint = checkpoint

    # The job of a direct call has no server to tell. Those of workers override these.

    def _send_progress(self, text: str) -> None: ...

    def _send_usage(self, usage: Mapping[str, int]) -> None: ...

    def _save(self, checkpoint: object) -> None: ...

    async def _asave(self, checkpoint: object) -> None:
        self._save(checkpoint)


def as_checkpoint(state: object) -> Any:
    try:
        return as_output(state, MAX_CHECKPOINT)
    except ValueError as error:
        raise ValueError(f"cannot save the checkpoint: {error}; store it elsewhere, and save its address") from None


def describe(id: str, queue: str, keys: KeyValues, attempt: int) -> str:
    return f"queue={queue}, {pairs(keys)}, attempt={attempt}, job={id}"


def log_fields(id: str, queue: str, keys: KeyValues, attempt: int) -> dict[str, object]:
    return {"willow_queue": queue, "willow_item": id, "willow_key_values": keys, "willow_attempt": attempt}


def current_job() -> Job | None:
    """Returns the job for which a worker runs the calling code."""
    return CURRENT.get()


class JobLogFilter(logging.Filter):
    """Gives the format of a log handler `%(job)s`: queue, keys, attempt and id, or nothing outside a job."""

    def filter(self, record: logging.LogRecord) -> bool:
        job = CURRENT.get()
        vars(record).setdefault("job", f" [{job}]" if job else "")
        if job:
            vars(record).update(log_fields(job.id, job.queue, job.keys, job.attempt))
        return True
