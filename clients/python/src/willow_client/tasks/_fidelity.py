"""Finds values that JSON would replace by others, although both are valid."""

import dataclasses
import math
from collections.abc import Mapping
from datetime import datetime, time, timedelta
from typing import Any

from pydantic import BaseModel, RootModel, Secret, SecretBytes, SecretStr

from ._shapes import Shape


def are_equal(sent: object, received: object) -> bool:
    try:
        return bool(sent == received)
    except Exception:
        # The comparison of arrays has no truth value.
        return False


def check_arrival(sent: Any, received: Any, shape: Shape) -> None:
    """Raises a `ValueError` if a part is lost, or is taken for another member of its union."""
    if are_equal(sent, received):
        return
    if isinstance(sent, Secret | SecretStr | SecretBytes) and isinstance(received, str) and set(received) == {"*"}:
        raise ValueError("a secret would arrive as asterisks; pass its name instead")
    if isinstance(sent, float) and not math.isfinite(sent) and received is None:
        raise ValueError(f"JSON has no {sent}; use None or a string")
    if isinstance(sent, str) and isinstance(received, bytes):
        raise ValueError("a string would be decoded as base64; use separate fields for str and bytes")
    if is_model(sent) and is_model(received) and not isinstance(sent, generic_origin(type(received))):
        raise ValueError(
            f"{type(sent).__name__} would arrive as {type(received).__name__}; "
            "give each member of the union a Literal field that tells them apart"
        )
    if shape.is_union and not isinstance(sent, generic_origin(type(received))):
        raise ValueError(
            f"a value of the type {type(sent).__name__} would arrive as {type(received).__name__}; "
            "use separate fields for these members of the union"
        )
    if isinstance(sent, datetime | time) and (sent.utcoffset() or timedelta(0)) % timedelta(minutes=1):
        raise ValueError(f"the UTC offset of {sent} has seconds, which RFC 3339 lacks; convert it to UTC")
    if isinstance(sent, set | frozenset) and isinstance(received, set | frozenset) and shape.items().is_union:
        check_members(sent, received, "member of a set")
    if isinstance(sent, Mapping) and isinstance(received, Mapping):
        if len(received) < len(sent) and len(set(map(str, sent))) < len(sent):
            raise ValueError("two keys of a dictionary would be the same string in JSON; use keys of one type")
        if shape.keys().is_union:
            check_members(set(sent), set(received), "key of a dictionary")
    check_parts(sent, received, shape)


def check_members(sent: set[Any] | frozenset[Any], received: set[Any] | frozenset[Any], what: str) -> None:
    if changed := sent - received:
        raise ValueError(f"the {what} {min(map(repr, changed))} would arrive as another type; use a single type")


def check_parts(sent: Any, received: Any, shape: Shape) -> None:
    if isinstance(sent, RootModel) and isinstance(received, RootModel):
        # The shape of a root model is that of its value.
        return check_arrival(sent.root, received.root, shape)
    arrived, fields = parts(received), shape.fields()
    other = shape.items() if isinstance(sent, list | tuple) else shape.values()
    for name, part in parts(sent).items():
        if name in arrived:
            check_arrival(part, arrived[name], fields.get(name, other))


def is_model(value: object) -> bool:
    return isinstance(value, BaseModel) or dataclasses.is_dataclass(value)


def generic_origin(kind: type) -> type:
    return getattr(kind, "__pydantic_generic_metadata__", {}).get("origin") or kind


def parts(value: Any) -> Mapping[Any, object]:
    if isinstance(value, BaseModel):
        excluded = {name for name, field in type(value).model_fields.items() if field.exclude}
        return {name: part for name, part in BaseModel.__iter__(value) if name not in excluded}
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    return value if isinstance(value, Mapping) else {}


def unordered(data: object) -> object:
    """Sorts the arrays of a JSON value, because a set can change its order on each trip."""
    if isinstance(data, list):
        return sorted(map(unordered, data), key=repr)
    return {name: unordered(part) for name, part in data.items()} if isinstance(data, dict) else data
