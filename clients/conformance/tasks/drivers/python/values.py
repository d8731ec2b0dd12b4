"""Converts between native values and their descriptions, without the client's codec."""

from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID

from pydantic import BaseModel

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class Values(BaseModel, defer_build=True):
    text: str
    integer: int
    blob: bytes
    tags: set[str]
    waits: list[timedelta]
    counts: dict[str, int]
    number: float | None = None
    at: datetime | None = None
    wait: timedelta | None = None
    day: date | None = None
    uuid: UUID | None = None
    decimal: Decimal | None = None


def duration_of(parts: list[int]) -> timedelta:
    return timedelta(seconds=parts[0], microseconds=parts[1] // 1000)


def timestamp_of(parts: list[int]) -> datetime:
    return (EPOCH + duration_of(parts)).astimezone(timezone(timedelta(seconds=parts[2])))


def parts_of(duration: timedelta) -> list[int]:
    return [duration.days * 86_400 + duration.seconds, duration.microseconds * 1000]


CONVERSIONS: dict[str, tuple[Callable[[Any], object], Callable[[Any], object]]] = {
    "text": (lambda points: "".join(map(chr, points)), lambda text: list(map(ord, text))),
    "integer": (int, str),
    "blob": (bytes.fromhex, bytes.hex),
    "tags": (set, list),
    "waits": (lambda waits: list(map(duration_of, waits)), lambda waits: list(map(parts_of, waits))),
    "counts": (dict, lambda counts: list(counts.items())),
    "number": (float, repr),
    "at": (timestamp_of, lambda at: parts_of(at - EPOCH)),
    "wait": (duration_of, parts_of),
    "day": (date.fromisoformat, date.isoformat),
    "uuid": (UUID, str),
    "decimal": (Decimal, str),
}
"""For each field, the functions from and to its description."""


def from_description(description: dict[str, Any]) -> Values:
    fields = {name: None if part is None else CONVERSIONS[name][0](part) for name, part in description.items()}
    return Values.model_validate(fields)


def describe(values: Values) -> dict[str, object]:
    return {name: CONVERSIONS[name][1](value) for name, value in values if value is not None}
