"""Shows people the fields of a request, and not the name of its type.

`help`, Jupyter and other tools ask for the signature of a method. Type checkers read the code instead, where a method
has `**request: Unpack[EnqueueRequest]`.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, TypeVar, cast

from .. import types


class BareAnnotation(str):
    """A type as people write it, without quotes around it."""

    __repr__ = str.__str__


class Omitted:
    """Stands for the value of an argument that the caller omits."""

    def __repr__(self) -> str:
        return "..."


OMITTED = Omitted()


F = TypeVar("F", bound=Callable[..., Any])


def with_fields(method: F) -> F:
    """Gives a method the signature for people."""
    cast(Any, method).__signature__ = signature(method)
    return method


def signature(method: Callable[..., Any]) -> inspect.Signature:
    found = inspect.signature(method)
    names = cast(Any, method).__globals__
    parameters = [part for parameter in found.parameters.values() for part in fields(parameter, names)]
    return found.replace(parameters=parameters, return_annotation=bare_annotation(found.return_annotation))


def fields(parameter: inspect.Parameter, names: Mapping[str, Any]) -> Iterator[inspect.Parameter]:
    """Returns the fields in `**request: Unpack[t.EnqueueRequest]`, or else the parameter itself."""
    name = re.fullmatch(r"Unpack\[(t\.)?(\w+)\]", str(parameter.annotation))
    if not name or parameter.kind != inspect.Parameter.VAR_KEYWORD:
        yield parameter.replace(annotation=bare_annotation(parameter.annotation))
        return
    record = getattr(types, name[2]) if name[1] else names[name[2]]
    optional = []
    for field, annotation in record.__annotations__.items():
        kind = getattr(annotation, "__forward_arg__", str(annotation))
        inner = re.fullmatch(r"NotRequired\[(.*)\]", kind)
        is_optional = inner is not None or not record.__total__
        made = inspect.Parameter(
            field,
            inspect.Parameter.KEYWORD_ONLY,
            default=OMITTED if is_optional else inspect.Parameter.empty,
            annotation=BareAnnotation(inner[1] if inner else kind),
        )
        if is_optional:
            optional.append(made)
        else:
            yield made
    yield from optional


def bare_annotation(annotation: Any) -> Any:
    return BareAnnotation(re.sub(r"\bt\.", "", annotation)) if isinstance(annotation, str) else annotation
