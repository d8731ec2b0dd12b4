"""Converts typed values to plain JSON and back, with Pydantic."""

import base64
import json
from collections.abc import Iterator
from typing import Any

from pydantic import BaseModel, TypeAdapter, ValidationError
from pydantic_core import SchemaSerializer, SchemaValidator, core_schema

from ..errors import WillowError
from ._fidelity import are_equal, check_arrival, unordered

NOT_SCHEMAS = ("default", "metadata", "config", "expected", "members")
"""The fields of a core schema that hold values of the user."""


class InvalidInputError(WillowError, ValueError):
    """The arguments of a job do not fit its task."""


class InvalidResultError(WillowError, ValueError):
    """The result of a job does not fit the return type of its task."""


class Codec:
    """The wire format of one type. Its methods raise `error`, with a message that starts with `subject`."""

    def __init__(self, annotation: Any, subject: str, error: type[ValueError]) -> None:
        self._subject, self._error = subject, error
        self._adapter: TypeAdapter[Any] = TypeAdapter(annotation)
        self._adapter.rebuild()
        self._decoder = self._adapter.validator
        schema = self._adapter.core_schema
        check_lossless(schema, subject)
        options: dict[str, Any] = {}
        if has_bytes(schema):
            if any(node["type"] in ("model", "dataclass") for node in nodes(schema)):
                # Pydantic would reuse the compiled schema of the class, and has no public way to prevent that.
                options["_use_prebuilt"] = False
            # Pydantic's own base64 has the URL alphabet, and each nested model would have to opt in.
            schema = with_base64(schema)
            self._decoder = SchemaValidator(schema, **options)
        # By default, a NaN of the type `Any` would become null instead of being refused.
        self._encoder = SchemaSerializer(schema, {"ser_json_inf_nan": "constants"}, **options)

    def encode(self, value: object) -> tuple[Any, Any]:
        """Returns the JSON value, and what a reader decodes from it."""
        try:
            valid = self._adapter.validate_python(value, by_name=True)
            data = self._dump(valid)
            # Pydantic trusts instances of models and dataclasses, so only this checks their fields.
            received = self._load(data)
            if not are_equal(valid, received):
                check_arrival(valid, received)
                self._check_stable(data)
        except ValueError as error:
            raise self._invalid(error) from error
        return data, received

    def decode(self, data: object) -> Any:
        try:
            return self._load(data)
        except ValueError as error:
            raise self._invalid(error) from error

    def _dump(self, value: object) -> Any:
        return self._encoder.to_python(value, mode="json", round_trip=True, warnings="error")

    def _load(self, data: object) -> Any:
        # Strict models accept a string for a date only in JSON mode.
        return self._decoder.validate_json(json.dumps(data, allow_nan=False), by_name=True)

    def _check_stable(self, data: object) -> None:
        """The first trip may normalize a value. If the second one changes it again, both have corrupted it."""
        once = self._dump(self._load(data))
        if once == data or are_equal(self._load(data), self._load(once)):
            return
        if unordered(once) != unordered(self._dump(self._load(once))):
            raise ValueError(
                "it changes each time it is encoded and decoded; make its validators idempotent, "
                "and the inverse of its serializers"
            )

    def _invalid(self, error: ValueError) -> ValueError:
        if isinstance(error, ValidationError):
            faults = [f"{'.'.join(map(str, fault['loc']))}: {fault['msg']}" for fault in error.errors()]
            reason = "; ".join(fault.removeprefix(": ") for fault in faults)
        else:
            reason = " ".join(str(error).split())
        return self._error(f"invalid {self._subject}: {reason}")


def check_lossless(schema: object, subject: str) -> None:
    """Rejects the types whose values would change on their way without an error."""
    for node in nodes(schema):
        if getattr(node.get("function"), "__name__", "").startswith("_serialize_secret"):
            raise TypeError(f"the {subject} has a secret, which Pydantic encodes as asterisks; pass its name instead")
        if node.get("custom_init") and has_bytes(node):
            name = node["cls"].__name__
            raise TypeError(f"the {subject}: {name}.__init__ would get its bytes undecoded; use model_post_init")
        if node["type"] == "model" and node["cls"].model_config.get("serialize_by_alias"):
            check_aliases(node["cls"], subject)


def check_aliases(model: type[BaseModel], subject: str) -> None:
    for name, field in model.model_fields.items():
        readable = getattr(field.validation_alias, "choices", [field.validation_alias])
        if field.serialization_alias not in (None, name, *readable):
            raise TypeError(
                f"the {subject}: {model.__name__}.{name} is written as {field.serialization_alias!r}, "
                "but not read by that name; use alias= instead of serialization_alias="
            )


def is_node(part: object) -> bool:
    """Tells a schema from a dictionary of fields, one of which may be called `type`."""
    return isinstance(part, dict) and isinstance(part.get("type"), str)


def nodes(part: Any) -> Iterator[dict[str, Any]]:
    if is_node(part):
        yield part
        yield from nodes([value for key, value in part.items() if key not in NOT_SCHEMAS])
    elif isinstance(part, dict | list | tuple):
        for child in part.values() if isinstance(part, dict) else part:
            yield from nodes(child)


def has_bytes(schema: object) -> bool:
    return any(node["type"] == "bytes" for node in nodes(schema))


def with_base64(part: Any) -> Any:
    """Copies a core schema, so that its bytes are standard, padded base64."""
    if isinstance(part, list | tuple):
        return type(part)(map(with_base64, part))
    if not is_node(part):
        return {key: with_base64(value) for key, value in part.items()} if isinstance(part, dict) else part
    if has_own_encoding(part):
        return part
    if part["type"] != "bytes":
        return {key: value if key in NOT_SCHEMAS else with_base64(value) for key, value in part.items()}
    inner = {key: value for key, value in part.items() if key != "ref"}
    encoder = core_schema.plain_serializer_function_ser_schema(to_base64)
    return core_schema.no_info_before_validator_function(from_base64, inner, ref=part.get("ref"), serialization=encoder)


def has_own_encoding(node: dict[str, Any]) -> bool:
    """Whether these are bytes with a serializer, such as `pydantic.Base64Bytes`."""
    inner = node
    while inner["type"].startswith("function-") and "schema" in inner:
        inner = inner["schema"]
    return "serialization" in node and inner["type"] == "bytes"


def to_base64(value: bytes) -> str:
    return base64.b64encode(value).decode()


def from_base64(value: object) -> object:
    return base64.b64decode(value, validate=True) if isinstance(value, str) else value
