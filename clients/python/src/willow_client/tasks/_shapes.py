"""Reads Pydantic's core schemas."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Sequence
from typing import Any, TypeAlias

Node: TypeAlias = dict[str, Any]

ANY: Node = {"type": "any"}

NOT_SCHEMAS = ("default", "metadata", "config", "expected", "members")
"""The fields of a core schema that hold values of the user."""

RECORDS = ("model-fields", "typed-dict", "dataclass-args")
ARRAYS = ("list", "set", "frozenset", "tuple", "generator", "deque")

INNER = {"json-or-python": "json_schema", "lax-or-strict": "lax_schema", "call": "arguments_schema"} | dict.fromkeys(
    "definitions default nullable custom-error model dataclass function-before function-after function-wrap".split(),
    "schema",
)
"""The schemas that only wrap another one, and the field that has it."""

MAX_ARRAY_DEPTH = 8
"""Ends the descent into a recursive list type."""

IRRELEVANT = {"cls", "cls_repr", "config", "default", "default_factory", "metadata", "ref", "serialization"}
"""The fields of a core schema that do not say which values are valid."""


class Shape:
    """The types that a value can have at one position of a JSON document."""

    def __init__(self, schemas: Sequence[Any], definitions: dict[str, Node] | None = None) -> None:
        self._definitions = {} if definitions is None else definitions
        self._nodes: list[Node] = []
        self._refs: set[str] = set()
        self._has_choices = self._allows_extra = False
        for schema in schemas:
            self._add(schema)

    def _add(self, node: Node) -> None:
        kind = node["type"]
        self._definitions.update({part["ref"]: part for part in node.get("definitions", ())})
        self._allows_extra |= "allow" in (
            node.get("extra_behavior"),
            node.get("config", {}).get("extra_fields_behavior"),
        )
        if kind == "definition-ref":
            if node["schema_ref"] not in self._refs:
                self._refs.add(node["schema_ref"])
                self._add(self._definitions.get(node["schema_ref"], ANY))
        elif kind in ("union", "tagged-union"):
            self._has_choices = True
            for choice in node["choices"].values() if kind == "tagged-union" else node["choices"]:
                self._add(choice[0] if isinstance(choice, tuple) else choice)
        elif kind == "chain":
            self._add(node["steps"][0])
        elif kind in INNER:
            self._add(node[INNER[kind]])
        else:
            self._nodes.append(node)

    def _shape(self, schemas: Sequence[Node]) -> Shape:
        return Shape(schemas, self._definitions)

    @property
    def is_any(self) -> bool:
        return any(node["type"] in ("any", "function-plain") for node in self._nodes)

    @property
    def is_union(self) -> bool:
        """Whether the reader chooses among several types, none of which is `Any`."""
        return self._has_choices and not self.is_any

    @property
    def is_open(self) -> bool:
        """Whether an object keeps the keys that `fields` does not name."""
        return self.is_any or self._allows_extra or any("keys_schema" in node for node in self._nodes)

    def fields(self) -> dict[str, Shape]:
        """Returns the fields of its records, under each name by which they are read."""
        found: dict[str, list[Node]] = {}
        for name, field in (pair for node in self._nodes for pair in record_fields(node).items()):
            for path in [[name], *alias_paths(field)]:
                found.setdefault(path[0], []).append(field["schema"] if len(path) == 1 else ANY)
        return {name: self._shape(schemas) for name, schemas in found.items()}

    def keys(self) -> Shape:
        return self._shape([node["keys_schema"] for node in self._nodes if "keys_schema" in node])

    def values(self) -> Shape:
        return self._shape([node["values_schema"] for node in self._nodes if "values_schema" in node])

    def items(self) -> Shape:
        return self._shape([item for node in self._nodes for item in array_items(node)])

    def through_arrays(self) -> Shape:
        """Returns this shape together with those of its items, at any depth."""
        whole, level = self._shape(self._nodes), self
        for _ in range(MAX_ARRAY_DEPTH):
            whole._allows_extra |= level._allows_extra
            if not (level := level.items())._nodes:
                break
            known = set(map(id, whole._nodes))
            whole._nodes += [node for node in level._nodes if id(node) not in known]
        return whole


def record_fields(node: Node) -> dict[str, Node]:
    if node["type"] not in RECORDS:
        return {}
    fields = node["fields"]
    return fields if isinstance(fields, dict) else {field["name"]: field for field in fields}


def alias_paths(field: Node) -> list[list[Any]]:
    alias = field.get("validation_alias")
    if not alias:
        return []
    return [[alias]] if isinstance(alias, str) else alias if isinstance(alias[0], list) else [alias]


def array_items(node: Node) -> list[Node]:
    if node["type"] in ("named-tuple", "arguments"):
        return [field["schema"] for field in node.get("fields") or node.get("arguments_schema", ())]
    items = node.get("items_schema", ANY) if node["type"] in ARRAYS else []
    return items if isinstance(items, list) else [items]


def is_node(part: object) -> bool:
    """Tells a schema from a dictionary of fields, one of which may be called `type`."""
    return isinstance(part, dict) and isinstance(part.get("type"), str)


def nodes(part: Any) -> Iterator[Node]:
    if is_node(part):
        yield part
        yield from nodes([value for key, value in part.items() if key not in NOT_SCHEMAS])
    elif isinstance(part, dict | list | tuple):
        for child in part.values() if isinstance(part, dict) else part:
            yield from nodes(child)


def has(schema: object, *kinds: str) -> bool:
    return any(node["type"] in kinds for node in nodes(schema))


def fingerprint(schema: object) -> str:
    """Returns a hash of the types. It is the same in each process, and ignores documentation and default values."""
    return hashlib.sha256(description(schema).encode(errors="backslashreplace")).hexdigest()[:16]


def description(part: Any) -> str:
    if isinstance(part, dict):
        kept = {key: value for key, value in part.items() if not (is_node(part) and key in IRRELEVANT)}
        return "{" + ",".join(sorted(f"{key}={description(value)}" for key, value in kept.items())) + "}"
    if isinstance(part, list | tuple):
        return "[" + ",".join(map(description, part)) + "]"
    if isinstance(part, set | frozenset):
        return description(sorted(map(description, part)))
    if callable(part):
        return str(getattr(part, "__name__", type(part).__name__))
    # References and the default `repr` contain memory addresses.
    return re.sub(r":\d{6,}| at 0x[0-9a-fA-F]+", "", repr(part))
