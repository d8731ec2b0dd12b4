"""Turns what the function of a worker has returned into JSON."""

import dataclasses
import json
from datetime import date, time
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any
from uuid import UUID

MAX_OUTPUT = 1024 * 1024
"""How many bytes of JSON a function can return for the producer."""


def as_output(result: object, max_bytes: int = MAX_OUTPUT) -> Any:
    """Returns a copy that has only the types of JSON. The function may have kept the original, and change it later."""
    text = json.dumps(simplified(result), ensure_ascii=False, allow_nan=False)
    size = len(text.encode())
    if size > max_bytes:
        raise ValueError(f"it has {size} bytes, and at most {max_bytes} are possible")
    return json.loads(text)


def simplified(value: Any) -> Any:
    """Replaces the usual types that JSON lacks, also in the keys of dictionaries. `json.dumps` rejects the others."""
    match value:
        case Enum():
            return simplified(value.value)
        case None | str() | int() | float() | type():
            return value
        case dict():
            return simplified_dict(value)
        case list() | tuple():
            return [simplified(part) for part in value]
        case set() | frozenset():
            return in_order([simplified(part) for part in value])
        case date() | time():
            return value.isoformat()
        case UUID() | Decimal() | PurePath():
            return str(value)
        case bytes() | bytearray() | memoryview():
            # The producer could not tell base64 from text.
            raise TypeError("bytes are not JSON; return text, such as base64.b64encode(data).decode()")
    if dataclasses.is_dataclass(value):
        return {field.name: simplified(getattr(value, field.name)) for field in dataclasses.fields(value)}
    # Pydantic applies the serializers of a model itself.
    if hasattr(type(value), "__pydantic_serializer__"):
        return value.model_dump(mode="json")
    return value


def simplified_dict(value: dict[Any, Any]) -> dict[Any, Any]:
    simple = {key if isinstance(key, tuple) else simplified(key): simplified(part) for key, part in value.items()}
    if len(simple) < len(value):
        raise ValueError("two keys of a dictionary are the same in JSON")
    return simple


def in_order(parts: list[Any]) -> list[Any]:
    """Equal sets give equal results."""
    try:
        return sorted(parts)
    except TypeError:
        return sorted(parts, key=repr)
