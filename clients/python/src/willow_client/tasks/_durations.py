"""Durations are a `timedelta` or a string with a unit, never a bare number."""

import math
import re
from datetime import timedelta
from fractions import Fraction
from typing import TypeAlias

Duration: TypeAlias = timedelta | str
"""A `timedelta`, or a string such as `"250ms"`, `"30s"` or `"1h 30m"`."""

UNITS = {
    name: length
    for names, length in [
        ("ms msec millis", 1),
        ("s sec secs second seconds", 1000),
        ("m min mins minute minutes", 60_000),
        ("h hr hrs hour hours", 3_600_000),
        ("d day days", 86_400_000),
        ("w week weeks", 604_800_000),
    ]
    for name in names.split()
}
PART = re.compile(r"([0-9]+(?:\.[0-9]+)?) *([a-z]+) *")


def to_ms(duration: Duration, name: str) -> int:
    """Rounds up to milliseconds. `name` is the argument that an error names."""
    if isinstance(duration, timedelta):
        if duration < timedelta(0):
            raise ValueError(f"{name} is negative ({duration.total_seconds()} s); give a duration of zero or more")
        return -(-duration // timedelta(milliseconds=1))
    if not isinstance(duration, str):
        raise TypeError(f'{name}={duration!r} has no unit; give a timedelta, or a string such as "30s"')
    parts = PART.findall(duration)
    if not parts or PART.sub("", duration).strip() or any(unit not in UNITS for _, unit in parts):
        raise ValueError(f'{name}={duration!r} is not a duration; write it like "250ms", "30s", "5m", "2h" or "1d"')
    return math.ceil(sum(Fraction(number) * UNITS[unit] for number, unit in parts))


def to_seconds(duration: Duration, name: str) -> float:
    return to_ms(duration, name) / 1000


def to_timeout(timeout: Duration | None) -> float | None:
    return None if timeout is None else to_seconds(timeout, "timeout")
