"""Limits in code. The server makes rules of them."""

from collections.abc import Callable, Sequence

from .._leases.usage import UNIT
from ..types import DeclaredLimit
from ._durations import Duration, to_ms


class Limit:
    _window_ms: int | None = None
    _pace = False
    _burst: int | None = None

    def __init__(
        self,
        limit: int,
        *,
        per: str | Sequence[str] = (),
        cost: Callable[..., int] | None = None,
        unit: str | None = None,
        name: str | None = None,
        adaptive: bool = False,
    ) -> None:
        self._limit, self._adaptive = count(limit, "limit"), adaptive
        self._per = sorted(set(names(per)))
        self._cost, self._name = cost, name
        self._unit = unit or name or ("cost" if cost else None)
        if cost is not None and not callable(cost):
            raise TypeError(f"cost={cost!r} is not a function; give one that takes the arguments of the task")
        if self._unit and (self._unit == "weight" or not UNIT.fullmatch(self._unit)):
            raise ValueError(f"{self._unit!r} cannot be a unit; use 1 to 64 letters, digits or _-./, but not 'weight'")

    def _declared(self) -> DeclaredLimit:
        declared: DeclaredLimit = {"limit": self._limit}
        if self._window_ms:
            declared["per_ms"] = self._window_ms
        if self._per:
            declared["per"] = self._per
        if self._unit:
            declared["unit"] = self._unit
        if self._name:
            declared["name"] = self._name
        if self._adaptive:
            declared["adaptive"] = True
        if self._pace:
            declared["pace"] = True
        if self._burst:
            declared["burst"] = self._burst
        return declared

    def _identity(self, queue: str, task: str) -> tuple[object, ...]:
        """Within a queue, two limits with the same identity are one rule."""
        return queue, self._name, None if self._name else task, self._window_ms, self._unit, *self._per


class Concurrency(Limit):
    """At most `limit` jobs run at the same time, across all workers.

    With `per`, each value of these keys has its own limit. With `cost`, a function of the task's arguments, the limit
    counts costs in `unit` instead of jobs. With a `name`, all tasks that declare the limit share it, in any
    queue and app.

    With `adaptive`, `limit` is a ceiling. Each bucket finds its own limit below it, from `job.overloaded` and
    `job.down`.
    """


class Rate(Limit):
    """At most `limit` jobs start within any `window`, across all workers. The options are those of `Concurrency`.

    `pace` spreads the starts evenly over the window. `burst` implies it, and lets so many start at once; the default is
    1. An adaptive rate limit is always paced.
    """

    def __init__(
        self,
        limit: int,
        window: Duration,
        *,
        per: str | Sequence[str] = (),
        cost: Callable[..., int] | None = None,
        unit: str | None = None,
        name: str | None = None,
        adaptive: bool = False,
        pace: bool = False,
        burst: int | None = None,
    ) -> None:
        super().__init__(limit, per=per, cost=cost, unit=unit, name=name, adaptive=adaptive)
        self._pace = pace or burst is not None
        self._burst = None if burst is None else count(burst, "burst", minimum=1)
        self._window_ms = to_ms(window, "window")
        if not self._window_ms:
            raise ValueError("the window of a rate limit cannot be zero; give a longer one, or use Concurrency")


def names(given: str | Sequence[str]) -> list[str]:
    return [given] if isinstance(given, str) else list(given)


def count(value: object, name: str, minimum: int = 0) -> int:
    if not isinstance(value, int) or isinstance(value, bool) or value < minimum:
        raise ValueError(f"{name}={value!r} is not valid; give an integer of at least {minimum}")
    return value
