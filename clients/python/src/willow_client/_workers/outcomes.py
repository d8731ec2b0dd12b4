"""What the function of a worker returns or raises to choose how its item is settled."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from .._calls.core import log
from .._leases.overload import Signal
from .failures import is_duration

TIMED_OUT = "timed out: the attempt exceeded its maximum runtime"


class Again:
    """Return this from the function of a worker if an item is done, and has to be done again after so many seconds."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds


class Retry(Exception):
    """Raise this in the function of a worker to choose when an item is tried again. For other errors, its backoff
    decides.
    """

    def __init__(self, seconds: float, reason: str = "") -> None:
        super().__init__(reason or "retry requested")
        self.seconds = seconds

    def __reduce__(self) -> tuple[Any, ...]:
        """Lets pickle make the error again, for example if another process does the work."""
        return type(self), (self.seconds, str(self)), vars(self)


class GiveUp(Exception):
    """Raise this in the function of a worker if an item can never succeed. It becomes a dead letter at once, with this
    reason.
    """


class Release(Exception):
    """Raise this in the function of a worker to return an item to its queue, without counting a failed attempt."""


class Snooze(Exception):
    """Raise this in the function of a worker to have an item delivered again after so many seconds. This costs no
    attempt, and the item keeps its position.

    With `pause_key`, such as `"tenant"`, all items of the queue with this item's value of that key pause for as long.
    """

    def __init__(self, seconds: float, *, pause_key: str | None = None) -> None:
        if not is_duration(seconds):
            raise ValueError(f"cannot snooze for {seconds!r}; give a finite number of seconds")
        super().__init__(seconds)
        self.seconds = seconds
        self.pause_key = pause_key


OUTCOMES = (GiveUp, Signal, Snooze, Release, Retry)
"""If an exception group has several of these, the first kind counts."""


def unwrapped(error: BaseException) -> BaseException:
    """Returns the outcome in an exception group or behind `raise … from`, or else the error itself."""
    found = list(causes(error, set()))
    outcome = next((cause for kind in OUTCOMES for cause in found if isinstance(cause, kind)), error)
    if outcome is not error and not all(isinstance(cause, (*OUTCOMES, BaseExceptionGroup)) for cause in found):
        log.warning("%r decides the outcome, although it came with another error", outcome, exc_info=error)
    return outcome


def causes(error: BaseException, seen: set[int]) -> Iterator[BaseException]:
    if id(error) in seen:
        return
    seen.add(id(error))
    yield error
    if isinstance(error, BaseExceptionGroup):
        for member in error.exceptions:
            yield from causes(member, seen)
    elif isinstance(error, Exception) and not isinstance(error, OUTCOMES) and error.__cause__:
        yield from causes(error.__cause__, seen)
