"""Converts typed values to plain JSON and back, with Pydantic."""

import contextlib
import functools
import json
from typing import Any, NamedTuple

from pydantic import BaseModel, TypeAdapter, ValidationError
from pydantic_core import SchemaSerializer, SchemaValidator

from ..errors import WillowError
from ._fidelity import are_equal, check_arrival, unordered
from ._shapes import Node, Shape, alias_paths, fingerprint, has, nodes, record_fields
from ._wire import normalized, with_absent_as_none, with_base64, with_iso_durations, without_defaults

RECOMPILED: dict[str, Any] = {"_use_prebuilt": False}
"""Pydantic would reuse the compiled schema of each class, and has no public way to prevent that."""

Location = tuple[str | int, ...]


class InvalidInputError(WillowError, ValueError):
    """The arguments of a job do not fit its task."""


class InvalidResultError(WillowError, ValueError):
    """The result of a job does not fit the return type of its task."""


class Input(NamedTuple):
    """An encoded input. The first three are JSON."""

    complete: Any
    sent: Any
    """Without the defaults that a reader restores."""
    passed: Any
    """Without all defaults."""
    received: Any


class Codec:
    """The wire format of one type. Its methods raise `error`, with a message that starts with `subject`."""

    def __init__(self, annotation: Any, subject: str, error: type[ValueError]) -> None:
        self._subject, self._error = subject, error
        self._adapter: TypeAdapter[Any] = TypeAdapter(annotation)
        self._adapter.rebuild()
        schema = self._adapter.core_schema
        check_lossless(schema, subject)
        self.shape = Shape([schema])
        self._has_defaults = has(schema, "default")
        self._needs_normalizing = has(schema, "set", "frozenset", "timedelta", "any")
        has_bytes, has_durations = has(schema, "bytes"), has(schema, "timedelta")
        written = with_base64(schema) if has_bytes else schema
        self._read = with_iso_durations(written) if has_durations else written
        self._decoder = (
            SchemaValidator(self._read, **RECOMPILED) if self._read is not schema else self._adapter.validator
        )
        # By default, a NaN of the type `Any` would become null instead of being refused.
        self._encoder = SchemaSerializer(
            written, {"ser_json_inf_nan": "constants"}, **(RECOMPILED if has_bytes else {})
        )

    @functools.cached_property
    def fingerprint(self) -> str:
        return fingerprint(self._adapter.core_schema)

    def encode(self, value: object) -> tuple[Any, Any]:
        """Returns the JSON value, and what a reader decodes from it."""
        return self._encode(value)[1:]

    def encode_input(self, value: object) -> Input:
        valid, complete, received = self._encode(value)
        if not self._has_defaults:
            return Input(complete, complete, complete, received)
        passed = without_defaults(valid, complete, is_thorough=True)
        if passed != complete and (short := without_defaults(valid, complete, is_thorough=False)) != complete:
            # Without its defaults, a value can be mistaken for another member of its union.
            with contextlib.suppress(ValueError):
                if are_equal(self._load(short), received):
                    return Input(complete, short, passed, received)
        return Input(complete, complete, passed, received)

    def _encode(self, value: object) -> tuple[Any, Any, Any]:
        try:
            valid = self._adapter.validate_python(value, by_name=True)
            data = self._dump(valid)
            # Pydantic trusts instances of models and dataclasses, so only this checks their fields.
            received = self._load(data)
            if not are_equal(valid, received):
                check_arrival(valid, received, self.shape)
                self._check_stable(data)
        except ValueError as error:
            raise self._invalid(error) from error
        return valid, data, received

    def decode(self, data: object) -> Any:
        try:
            try:
                return self._load(data)
            except ValidationError as error:
                if not any(fault["type"] == "missing" for fault in error.errors()):
                    raise
            return self._lenient_decoder.validate_json(json.dumps(data), by_name=True)
        except ValueError as error:
            raise self._invalid(error) from error

    def missing(self, data: object) -> list[list[Location]]:
        """Returns the locations of the required fields that the data lacks, under each name by which they are read."""
        try:
            self._load(data)
        except ValueError as error:
            faults = error.errors() if isinstance(error, ValidationError) else []
            return [self._synonyms(fault["loc"]) for fault in faults if fault["type"] == "missing" and fault["loc"]]
        return []

    def _synonyms(self, location: Location) -> list[Location]:
        """Pydantic reports a missing field by its first alias, and the fields around it as the data names them."""
        found = [location]
        for first, *others in self._aliases:
            if location[-len(first) :] == first:
                found += [location[: -len(first)] + other for other in others]
        return found

    @functools.cached_property
    def _aliases(self) -> list[list[Location]]:
        """For each field that has aliases: these, and then its name."""
        fields = [pair for node in nodes(self._adapter.core_schema) for pair in record_fields(node).items()]
        return [[*map(tuple, paths), (name,)] for name, field in fields if (paths := alias_paths(field))]

    @functools.cached_property
    def _lenient_decoder(self) -> SchemaValidator:
        return SchemaValidator(with_absent_as_none(self._read), **RECOMPILED)

    def _dump(self, value: object) -> Any:
        data = self._encoder.to_python(value, mode="json", round_trip=True, warnings="error")
        return normalized(value, data) if self._needs_normalizing else data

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
        if node.get("custom_init") and has(node, "bytes"):
            name = node["cls"].__name__
            raise TypeError(f"the {subject}: {name}.__init__ would get its bytes undecoded; use model_post_init")
        if node["type"] == "model" and node["cls"].model_config.get("serialize_by_alias"):
            check_aliases(node["cls"], subject)
        if node["type"] in ("model", "dataclass", "typed-dict") and not is_by_alias(node):
            check_names(node, subject)


def is_by_alias(node: Node) -> bool:
    return bool(node.get("config", {}).get("serialize_by_alias"))


def check_aliases(model: type[BaseModel], subject: str) -> None:
    for name, field in model.model_fields.items():
        readable = getattr(field.validation_alias, "choices", [field.validation_alias])
        if field.serialization_alias not in (None, name, *readable):
            raise TypeError(
                f"the {subject}: {model.__name__}.{name} is written as {field.serialization_alias!r}, "
                "but not read by that name; use alias= instead of serialization_alias="
            )


def check_names(record: Node, subject: str) -> None:
    """This record is written by name, but Pydantic reads an alias first."""
    record = record.get("schema", record)
    while record["type"].startswith("function-") and "schema" in record:
        record = record["schema"]
    fields = {} if is_by_alias(record) else record_fields(record)
    for name, field in fields.items():
        aliases = [path[0] for path in alias_paths(field) if len(path) == 1]
        first = next((alias for alias in aliases if alias in fields), name)
        if first != name:
            raise TypeError(
                f"the {subject}: the field {name} would get the value of the field {first}, which is its alias; "
                "set serialize_by_alias=True in the config of the class"
            )
