"""The defaults that a producer sends beside the data. clients/conformance/tasks/README.md has their format."""

import copy
import dataclasses
import json
from collections.abc import Hashable, Iterator, Mapping, Sequence
from typing import Any

from pydantic import BaseModel

from ._wire import unwrapped

MAX_TEXT = 64 * 1024
"""The server's bound for `defaults` and `equivalent_data`, in bytes."""

Path = tuple[str, ...]
Gaps = dict[Path, Any]
"""The fields that a caller has left out, with the producer's defaults."""


def describe(passed: object, complete: object, *, in_data: bool) -> str | None:
    """Returns what only `complete` has, as ASCII."""
    node = difference(passed, complete)
    return json.dumps(node | ({"in_data": True} if in_data else {}), separators=(",", ":")) if node else None


def with_whole(text: str | None, data: object) -> str | None:
    """Adds that the caller has left out the whole input, so that all the data is a default."""
    longer = json.dumps(json.loads(text or "{}") | {"whole": data}, separators=(",", ":"))
    return longer if len(longer) <= MAX_TEXT else text


def is_whole_default(data: object, text: str | None) -> bool:
    """A hook may have changed the data, which then counts as passed."""
    try:
        return text is not None and '"whole"' in text and bool(json.loads(text)["whole"] == data)
    except (ValueError, TypeError, KeyError):
        return False


def describe_smallest(passed: object, complete: object) -> str | None:
    """For data that has all its defaults: describes as many as fit. The largest count as passed."""
    if not isinstance(passed, dict) or not isinstance(complete, dict):
        return None
    given = dict(passed)
    for name in sorted(complete, key=lambda name: -len(json.dumps(complete[name]))):
        given[name] = complete[name]
        if len((text := describe(given, complete, in_data=True)) or "") <= MAX_TEXT:
            return text
    return None


def difference(passed: object, complete: object) -> dict[str, Any]:
    if passed == complete:
        return {}
    given, values = members(passed), {}
    parts: dict[str, dict[str, Any]] = {}
    for name, value in members(complete).items():
        if name not in given:
            values[name] = value
        elif inner := difference(given[name], value):
            parts.setdefault(json.dumps(inner), {"at": [], **inner})["at"].append(name)
    for part in parts.values():
        if isinstance(passed, list) and len(part["at"]) == len(passed):
            del part["at"]
    return {name: part for name, part in (("values", values), ("parts", list(parts.values()))) if part}


def separate(data: Any, text: str | None) -> tuple[Any, Gaps]:
    """Returns the data as the caller has passed it, and its gaps. Defaults in another format are ignored."""
    if not text:
        return data, {}
    passed, gaps = copy.deepcopy(data), Gaps()

    def visit(node: Any, value: Any, path: Path) -> None:
        for name, default in node.get("values", {}).items() if isinstance(value, dict) else ():
            if name not in value or (root.get("in_data") and value[name] == default):
                value.pop(name, None)
                gaps[*path, name] = default
        for part in node.get("parts", ()):
            for name in part["at"] if "at" in part else members(value):
                visit(part, member(value, name), (*path, name))

    try:
        root = json.loads(text)
        visit(root, passed, ())
    except (ValueError, TypeError, AttributeError):
        return data, {}
    return passed, gaps


def filled(data: Any, gaps: Gaps) -> Any:
    data = copy.deepcopy(data) if gaps else data
    for path, default in gaps.items():
        parent_of(data, path)[path[-1]] = default
    return data


def paths_for(data: object, location: Sequence[str | int]) -> Iterator[Path]:
    """Yields what the location of a Pydantic error may mean, the longest first. It also names members of unions."""
    name, *rest = map(str, location)
    if not rest:
        yield (name,)
        return
    if isinstance(inner := member(data, name), dict | list):
        yield from ((name, *path) for path in paths_for(inner, rest))
    elif isinstance(data, dict) and not name[:1].isupper() and name not in data.values():
        # It is neither a class nor a tag, so it may be an alias.
        return
    yield from paths_for(data, rest)


def parent_of(value: object, path: Path) -> Any:
    """Takes JSON or a decoded value."""
    for name in path[:-1]:
        value = member(unwrapped(value), name)
    return unwrapped(value)


def member(value: object, name: str) -> Any:
    if isinstance(value, list | tuple):
        return value[int(name)] if name.isdecimal() and int(name) < len(value) else None
    return value.get(name) if isinstance(value, dict) else getattr(value, "__dict__", {}).get(name)


def members(data: object) -> Mapping[str, Any]:
    if isinstance(data, list):
        return {str(at): part for at, part in enumerate(data)}
    return data if isinstance(data, dict) else {}


def is_mutable(value: Any) -> bool:
    """Whether a job can change any part of a value. Other defaults keep their identity, because they may be markers."""
    if isinstance(value, BaseModel):
        parts = [part for _, part in BaseModel.__iter__(value)]
        return not value.model_config.get("frozen") or any(map(is_mutable, parts))
    if dataclasses.is_dataclass(type(value)):
        parts = [getattr(value, field.name, None) for field in dataclasses.fields(value)]
        return not value.__dataclass_params__.frozen or any(map(is_mutable, parts))
    return any(map(is_mutable, value)) if isinstance(value, tuple | frozenset) else not isinstance(value, Hashable)


def can_copy(value: object) -> bool:
    """A private attribute can hold a lock or a connection."""
    try:
        copy.deepcopy(value)
    except Exception:
        return False
    return True
