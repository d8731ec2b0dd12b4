"""Replaces Pydantic's JSON by the wire forms that all languages share: for bytes, durations and sets."""

import base64
import dataclasses
import json
import re
from collections import deque
from collections.abc import Callable, Mapping
from datetime import timedelta
from fractions import Fraction
from typing import Any, Literal, get_args, get_origin

from pydantic import BaseModel, RootModel
from pydantic_core import core_schema

from .._workers.outputs import in_order
from ._fidelity import are_equal
from ._shapes import NOT_SCHEMAS, Node, array_items, has, is_node

DEPTHS_IN_BASE64 = range(33, 65)
"""A request can have 64 levels of JSON, but the data in a reply only 32."""

DURATION = re.compile(
    r"([-+]?)P(?!$)(?:N+Y)?(?:N+M)?(?:N+W)?(?:N+D)?(?:T(?!$)(?:N+H)?(?:N+M)?(?:N+S)?)?".replace(
        "N+", r"([0-9]+(?:\.[0-9]+)?)"
    )
)
DURATION_SECONDS = (365 * 86_400, 30 * 86_400, 7 * 86_400, 86_400, 3600, 60, 1)
"""The length of each unit in `DURATION`. Years and months are those of Pydantic."""


def rewritten(part: Any, change: Callable[[Node], Node], keeps: Callable[[Node], bool] = lambda _: False) -> Any:
    """Copies a core schema, and changes its nodes from the inside out, except those below one that it `keeps`."""
    if isinstance(part, list | tuple):
        return type(part)(rewritten(child, change, keeps) for child in part)
    if not isinstance(part, dict) or (is_node(part) and keeps(part)):
        return part
    skipped = NOT_SCHEMAS if is_node(part) else ()
    copy = {key: value if key in skipped else rewritten(value, change, keeps) for key, value in part.items()}
    return change(copy) if is_node(part) else copy


def with_base64(schema: Any) -> Any:
    """Pydantic's own base64 has the URL alphabet, and each nested model would have to opt in."""

    def change(node: Node) -> Node:
        if node["type"] == "bytes":
            return parsed_by(from_base64, node) | {
                "serialization": core_schema.plain_serializer_function_ser_schema(to_base64)
            }
        if node["type"] == "call" and "serialization" not in node and has(node, "bytes"):
            # Pydantic 2.13 writes a NamedTuple without looking at the schemas of its fields.
            return node | {"serialization": core_schema.tuple_schema([*array_items(node["arguments_schema"])])}
        return node

    return rewritten(schema, change, has_own_base64)


def has_own_base64(node: Node) -> bool:
    """Whether these are bytes with a serializer, such as `pydantic.Base64Bytes`."""
    inner = node
    while inner["type"].startswith("function-") and "schema" in inner:
        inner = inner["schema"]
    return "serialization" in node and inner["type"] == "bytes"


def with_iso_durations(schema: Any) -> Any:
    """Pydantic would read a number as seconds, although it may be Go's nanoseconds."""
    return rewritten(
        schema, lambda node: parsed_by(from_iso, node) if node["type"] == "timedelta" else node, has_own_durations
    )


def has_own_durations(node: Node) -> bool:
    config, serializer = node.get("config", {}), node.get("serialization", {}).get("function")
    is_numeric = config.get("ser_json_timedelta") == "float" or config.get("ser_json_temporal", "iso8601") != "iso8601"
    return is_numeric or (serializer is not None and not str(serializer.__module__).startswith("pydantic"))


def with_absent_as_none(schema: Any) -> Any:
    """Other languages leave out an optional field that has no value."""

    def change(node: Node) -> Node:
        if node["type"].endswith("-field") and node["schema"]["type"] == "nullable" and node.get("required", True):
            optional = {"required": False} if node["type"] == "typed-dict-field" else {}
            return node | optional | {"schema": core_schema.with_default_schema(node["schema"], default=None)}
        return node

    return rewritten(schema, change)


def parsed_by(parse: Callable[[object], object], node: Node) -> Node:
    inner = {key: value for key, value in node.items() if key != "ref"}
    return dict(core_schema.no_info_before_validator_function(parse, inner, ref=node.get("ref")))


def to_base64(value: bytes) -> str:
    return base64.b64encode(value).decode()


def from_base64(value: object) -> object:
    return base64.b64decode(value, validate=True) if isinstance(value, str) else value


def to_iso(duration: timedelta) -> str:
    sign, length = "-" if duration < timedelta(0) else "", abs(duration)
    seconds = f"{length.seconds % 60}.{length.microseconds:06}".rstrip("0").rstrip(".")
    parts = [(str(length.seconds // 3600), "H"), (str(length.seconds // 60 % 60), "M"), (seconds, "S")]
    time = "".join(number + unit for number, unit in parts if number != "0")
    days = f"{length.days}D" if length.days else ""
    return f"{sign}P{days}" + (f"T{time or '0S'}" if time or not days else "")


def from_iso(value: object) -> object:
    # Pydantic also reads the form `01:30:00`, which is unambiguous.
    if isinstance(value, timedelta) or (isinstance(value, str) and ":" in value):
        return value
    if not (isinstance(value, str) and (match := DURATION.fullmatch(value))):
        raise ValueError(f'{value!r} is not a duration; send an ISO 8601 string, such as "PT30S"')
    sign, *numbers = match.groups()
    seconds = sum(Fraction(number or 0) * unit for number, unit in zip(numbers, DURATION_SECONDS, strict=True))
    try:
        return timedelta(microseconds=round(seconds * 1_000_000) * (-1 if sign == "-" else 1))
    except OverflowError:
        raise ValueError(f"the duration {value} is too long for a timedelta") from None


def normalized(value: Any, data: Any) -> Any:
    """Sorts the sets in `data`, the JSON of `value`, and writes its durations without years."""
    value = unwrapped(value)
    if isinstance(value, timedelta) and isinstance(data, str) and DURATION.fullmatch(data) and from_iso(data) == value:
        return to_iso(value)
    for position, part in children(value, data).items():
        if not isinstance(part, str | int | float | None):
            data[position] = normalized(part, data[position])
    return in_order(data) if isinstance(value, set | frozenset) and isinstance(data, list) else data


def without_defaults(value: Any, data: Any, *, is_thorough: bool) -> Any:
    """Copies `data`, the JSON of `value`, without the fields that merely have their constant default.

    Only `is_thorough` leaves out what a reader may need: the tag of a union, and the fields of a dataclass, which does
    not record whether they were set.
    """
    value = unwrapped(value)
    # The JSON of a set is no longer in the order of its members.
    if isinstance(value, set | frozenset) or not (parts := children(value, data)):
        return data
    copy = data.copy()
    for position, part in parts.items():
        if isinstance(data[position], dict | list):
            copy[position] = without_defaults(part, data[position], is_thorough=is_thorough)
    for name, default in defaults(value, is_thorough).items():
        if name in parts and is_default(parts[name], default):
            del copy[name]
    return copy


def is_default(value: object, default: object) -> bool:
    return are_equal(value, default) and has_same_kinds(value, default, is_nested=False)


def has_same_kinds(value: Any, default: Any, *, is_nested: bool = True) -> bool:
    """Takes equal values. For Python, `True`, 1 and 1.0 are equal, but their JSON is not."""
    if isinstance(value, BaseModel) or dataclasses.is_dataclass(value):
        value, default = getattr(value, "__dict__", {}), getattr(default, "__dict__", {})
    if isinstance(value, Mapping) and isinstance(default, Mapping):
        return all(has_same_kinds(part, default[key]) for key, part in value.items() if key in default)
    if isinstance(value, list | tuple | deque) and isinstance(default, list | tuple | deque):
        return all(map(has_same_kinds, value, default))
    # The default of a float is often written as an integer.
    kinds = (bool, float) if is_nested else (bool,)
    return all(isinstance(value, kind) == isinstance(default, kind) for kind in kinds)


def defaults(value: object, is_thorough: bool) -> dict[str, object]:
    if isinstance(value, BaseModel):
        return {
            wire_name(value, name): field.default
            for name, field in type(value).model_fields.items()
            if name not in value.model_fields_set and field.default_factory is None
            if is_thorough or not (get_origin(field.annotation) is Literal and len(get_args(field.annotation)) == 1)
        }
    if is_thorough and dataclasses.is_dataclass(value):
        return {field.name: field.default for field in dataclasses.fields(value)}
    return {}


def children(value: Any, data: Any) -> Mapping[Any, object]:
    """Returns the parts of a value, by their position in its JSON."""
    if isinstance(data, list):
        is_parallel = isinstance(value, list | tuple | set | frozenset | deque) and len(value) == len(data)
        return dict(enumerate(value)) if is_parallel else {}
    if not isinstance(data, dict):
        return {}
    if isinstance(value, BaseModel):
        parts = {wire_name(value, name): part for name, part in BaseModel.__iter__(value)}
    elif dataclasses.is_dataclass(value):
        parts = {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    elif isinstance(value, Mapping):
        is_renamed = len(value) == len(data) and value.keys() != data.keys()
        parts = dict(zip(data, value.values(), strict=True) if is_renamed else value)
    else:
        return {}
    return {name: part for name, part in parts.items() if name in data}


def wire_name(model: BaseModel, name: str) -> str:
    field = type(model).model_fields.get(name) if model.model_config.get("serialize_by_alias") else None
    return (field and field.serialization_alias) or name


def unwrapped(value: object) -> object:
    return unwrapped(value.root) if isinstance(value, RootModel) else value


def data_of(job: Mapping[str, Any]) -> Any:
    """Returns the JSON of a delivery or a job, or `None`. The server replies with deeply nested JSON in base64."""
    if "data_base64" not in job or job["content_type"] != "application/json":
        return job.get("data")
    try:
        data = json.loads(base64.b64decode(job["data_base64"]))
        return data if depth_of(data) in DEPTHS_IN_BASE64 else None
    except (ValueError, RecursionError):
        return None


def depth_of(data: object) -> int:
    if not isinstance(data, dict | list):
        return 0
    return 1 + max(map(depth_of, data.values() if isinstance(data, dict) else data), default=0)
