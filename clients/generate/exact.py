"""Reverses what `crates/server/src/openapi/portable.rs` changes in the document for third-party generators."""

from typing import Any

from records import Schema

ANY_JSON = [{"$ref": "#/components/schemas/AnyJson"}]


def restore(schemas: dict[str, Schema]) -> None:
    """Gives the schemas their exact names, formats and choices again."""
    del schemas["AnyJson"]
    for name in [name for name, schema in schemas.items() if "x-willow-alias" in schema]:
        schema = schemas.pop(name)
        schemas[schema.pop("x-willow-alias")] = schema
    restore_inside(schemas)


def restore_inside(value: Any) -> None:
    if isinstance(value, list):
        for item in value:
            restore_inside(item)
    elif isinstance(value, dict):
        if "x-willow-format" in value:
            value["format"] = value.pop("x-willow-format")
        if value.get("allOf") == ANY_JSON:
            del value["allOf"]
        if len(value.get("allOf", [])) == 1:
            value.update(value.pop("allOf")[0])
        if "anyOf" in value:
            value["anyOf"] = [choice for choice in value["anyOf"] if choice.get("not") != {}]
        restore_inside(list(value.values()))
