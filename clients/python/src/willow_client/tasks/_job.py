"""The job that a running task sees: in a worker, in a child process, or in a direct call."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, NoReturn

from .._calls.core import log
from .._explain import pairs
from .._leases.overload import Down, Overloaded, Signal, checked
from .._leases.usage import with_usage
from .._workers.item import MAX_CHECKPOINT
from .._workers.outcomes import OUTCOMES, GiveUp, Retry, Snooze, unwrapped
from .._workers.outputs import as_output
from ..types import KeyValues
from ._durations import Duration, to_seconds
from ._failure import Failure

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
    priority: int = 0
    age_ms: int = 0
    is_last: bool = False
    data: Any = None
    fields: Sequence[str] | None = None
    """The fields that the producer has passed, if it says so."""
    defaults: str | None = None
    """Those of the producer."""
    other_fields: Sequence[str] = ()
    """The fields that only other versions of the task know."""
    outputs: list[object] | None = None
    """The results of the map, if this is its merge."""
    failure: Failure | None = None
    outcome: Exception | None = None
    """How the attempt ends, if it has no input to run with."""


class Decline(Exception):
    """This worker cannot read the input, but one of another version may. `schema` is set if the input is invalid."""

    def __init__(self, reason: str, schema: str | None) -> None:
        super().__init__(reason, schema)
        self.reason, self.schema = reason, schema

    def __str__(self) -> str:
        return self.reason


class Job:
    """The running attempt. A task gets it if its first parameter has this type."""

    def __init__(self, attempt: Attempt) -> None:
        self._attempt = attempt
        self._units: list[str] | None = None
        """The units of the task's cost functions, once the task is known."""
        self._outcome: Exception | None = None
        """What `snooze`, `retry`, `give_up` or a signal has raised last."""
        self.id = attempt.id
        self.task = attempt.task
        self.queue = attempt.queue
        self.keys = attempt.keys
        self.attempt = attempt.number
        """Counts from 1."""
        self.is_last_attempt = attempt.is_last
        """Whether the job becomes a dead letter if this attempt fails."""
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
        self._end(Snooze(to_seconds(duration, "duration"), pause_key=pause))

    def overloaded(self, retry_after: Duration | None = None, *, limit: str | None = None) -> NoReturn:
        """Snoozes the job, and lowers its adaptive limits: the downstream service has refused it for lack of capacity.

        `retry_after` is the delay that the service has asked for. `limit` selects one shared limit or rule by its name.
        """
        self._end(Overloaded(None if retry_after is None else to_seconds(retry_after, "retry_after"), limit=limit))

    def down(self, retry_after: Duration | None = None, *, limit: str | None = None) -> NoReturn:
        """Like `overloaded`, for a service that is unavailable. Five of these in a row open the circuit breaker."""
        self._end(Down(None if retry_after is None else to_seconds(retry_after, "retry_after"), limit=limit))

    def signal(self, signal: Signal | None) -> None:
        """Ends this attempt with the result of `signal_from`, as `overloaded` and `down` do. For `None`, it returns."""
        if signal := checked(signal):
            self._end(signal)

    def retry(self, delay: Duration, reason: str = "") -> NoReturn:
        """Fails this attempt, with a delay instead of the backoff."""
        self._end(Retry(to_seconds(delay, "delay"), reason))

    def give_up(self, reason: str) -> NoReturn:
        """Makes the job a dead letter at once. Unlike `raise GiveUp(…)`, this holds even if the task catches it."""
        self._end(GiveUp(reason))

    def _end(self, outcome: Exception) -> NoReturn:
        self._outcome = outcome
        raise outcome

    @contextlib.contextmanager
    def _keeping_outcome(self) -> Iterator[None]:
        """Raises the outcome that the block has chosen, even if it has caught or wrapped that."""
        try:
            yield
        except Exception as error:
            found = unwrapped(error)
            if self._outcome and not isinstance(found, OUTCOMES):
                log.warning("%r decides the outcome, although another error followed", self._outcome, exc_info=error)
            if (outcome := self._outcome or found) is error:
                raise
            raise outcome from None
        if self._outcome:
            raise self._outcome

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
