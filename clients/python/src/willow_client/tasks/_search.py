"""Selects the jobs of a task."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, TypedDict

from ..types import JobState, Query, Value
from ._durations import Duration, to_ms
from ._settings import check_names


class JobFilter(TypedDict, total=False):
    keys: Mapping[str, Value]
    """Key values that the jobs have, such as `{"tenant": "acme"}`."""
    state: JobState | Sequence[JobState]
    since: Duration | datetime
    """The earliest enqueue: so long ago, or a time with a time zone."""
    until: Duration | datetime
    """The latest enqueue."""


def query_for(names: Sequence[str], wanted: JobFilter) -> Query:
    check_names(wanted, JobFilter)
    where: dict[str, Any] = {}
    for key, value in wanted.get("keys", {}).items():
        # Without the condition, the caller would get the jobs of all tenants.
        if value is None:
            raise ValueError(f"the key {key!r} is None; give a value, or leave it out")
        where[key] = {"eq": value}
    where["task"] = {"in": list(names)}
    if state := wanted.get("state"):
        where["_willow_state"] = {"in": [state] if isinstance(state, str) else list(state)}
    bounds = [("lte", wanted.get("since"), "since"), ("gte", wanted.get("until"), "until")]
    if ages := {test: age_ms(time, name) for test, time, name in bounds if time is not None}:
        where["_willow_age_ms"] = ages
    return {"where": where}


def age_ms(time: Duration | datetime, name: str) -> int:
    if not isinstance(time, datetime):
        return to_ms(time, name)
    if time.utcoffset() is None:
        raise ValueError(f"{name}={time!r} has no time zone; give one, such as datetime.now(UTC)")
    return round((datetime.now(UTC) - time).total_seconds() * 1000)
