"""Limits in code, and the rules that stand for them. The clients of all languages name these rules alike."""

import hashlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .._client import ANY
from .._leases.usage import UNIT
from ..types import CreateRuleRequest, Value
from ._durations import Duration, to_ms

MAX_STEM = 99
"""Leaves room for the longest limit in the 128 bytes of a name."""

DEFAULT = ".default-"
"""Precedes the declared limit in the name of a rule. A rule with another limit was changed by an operator."""


@dataclass
class DeclaredRule:
    stem: str
    """The part of the name that does not depend on the limit."""
    limit: int
    key_values: dict[str, Value]
    unit: str | None
    window_ms: int | None

    @property
    def name(self) -> str:
        return f"{self.stem}{DEFAULT}{self.limit}"

    def matches(self, name: str) -> bool:
        """Whether this is its name, with any limit."""
        return name.rpartition(DEFAULT)[0] == self.stem

    def request(self) -> CreateRuleRequest:
        request: CreateRuleRequest = {"name": self.name, "key_values": self.key_values, "limit": self.limit}
        if self.unit:
            request["unit"] = self.unit
        if self.window_ms:
            request["per_ms"] = self.window_ms
        return request


class Limit:
    _window_ms: int | None = None

    def __init__(
        self,
        limit: int,
        *,
        per: str | Sequence[str] = (),
        cost: Callable[..., int] | None = None,
        unit: str | None = None,
        name: str | None = None,
    ) -> None:
        self._limit = count(limit, "limit")
        self._per = sorted(set(names(per)))
        self._cost, self._name = cost, name
        self._unit = unit or name or ("cost" if cost else None)
        if cost is not None and not callable(cost):
            raise TypeError(f"cost={cost!r} is not a function; give one that takes the arguments of the task")
        if self._unit and (self._unit == "weight" or not UNIT.fullmatch(self._unit)):
            raise ValueError(f"{self._unit!r} cannot be a unit; use 1 to 64 letters, digits or _-./, but not 'weight'")

    def _rule(self, queue: str, task: str) -> DeclaredRule:
        kind = f"rate-{self._window_ms}ms" if self._window_ms else "concurrency"
        parts = [queue, self._name or task, kind, self._unit, "per-" + "-".join(self._per) if self._per else None]
        key_values: dict[str, Value] = {"_willow_queue_name": queue, **dict.fromkeys(self._per, ANY)}
        if not self._name:
            key_values["task"] = task
        stem = cut(".".join(filter(None, parts)))
        return DeclaredRule(stem, self._limit, key_values, self._unit, self._window_ms)


class Concurrency(Limit):
    """At most `limit` jobs run at the same time, across all workers.

    With `per`, each value of these keys has its own limit. With `cost`, a function of the task's arguments, the limit
    counts costs in `unit` instead of jobs. With a `name`, all tasks of a queue that declare the limit share it.
    """


class Rate(Limit):
    """At most `limit` jobs start within any `window`, across all workers. The options are those of `Concurrency`."""

    def __init__(
        self,
        limit: int,
        window: Duration,
        *,
        per: str | Sequence[str] = (),
        cost: Callable[..., int] | None = None,
        unit: str | None = None,
        name: str | None = None,
    ) -> None:
        super().__init__(limit, per=per, cost=cost, unit=unit, name=name)
        self._window_ms = to_ms(window, "window")
        if not self._window_ms:
            raise ValueError("the window of a rate limit cannot be zero; give a longer one, or use Concurrency")


def cut(stem: str) -> str:
    encoded = stem.encode()
    if len(encoded) <= MAX_STEM:
        return stem
    suffix = "-" + hashlib.sha256(encoded).hexdigest()[:8]
    return encoded[: MAX_STEM - len(suffix)].decode(errors="ignore") + suffix


def names(given: str | Sequence[str]) -> list[str]:
    return [given] if isinstance(given, str) else list(given)


def count(value: object, name: str, minimum: int = 0) -> int:
    if not isinstance(value, int) or isinstance(value, bool) or value < minimum:
        raise ValueError(f"{name}={value!r} is not valid; give an integer of at least {minimum}")
    return value
