"""Inspects the function of a task, and rebuilds the calls of it."""

import dis
import inspect
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

if sys.version_info >= (3, 14):
    from annotationlib import Format

    UNEVALUATED: dict[str, Any] = {"annotation_format": Format.FORWARDREF}
else:
    UNEVALUATED: dict[str, Any] = {}

Passed = tuple[list[Any], dict[str, Any]]
"""Positional and keyword arguments."""


def signature_of(function: Callable[..., object], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Tolerates annotations whose names are imported only for type checkers."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, **UNEVALUATED)


def wrapper_signature(function: Callable[..., object]) -> inspect.Signature | None:
    """Returns what the outermost decorator accepts, if there is one."""
    if not hasattr(function, "__wrapped__"):
        return None
    try:
        return signature_of(function, follow_wrapped=False)
    except ValueError:
        # A wrapper that is written in C, such as that of `functools.cache`.
        return signature_of(lambda *args, **kwargs: None)


def accepts(signature: inspect.Signature, args: Sequence[object], kwargs: Mapping[str, object]) -> bool:
    try:
        signature.bind(*args, **kwargs)
    except TypeError:
        return False
    return True


def keywords_in(signature: inspect.Signature, kwargs: Mapping[str, object]) -> list[str]:
    """Returns the keyword arguments that could also have been passed by position."""
    known = signature.parameters
    return [name for name in kwargs if name in known and known[name].kind is inspect.Parameter.POSITIONAL_OR_KEYWORD]


def as_passed(signature: inspect.Signature, values: Mapping[str, Any], keywords: Collection[str]) -> Passed:
    """Passes the values by position up to the first that is missing or among the `keywords`, and then by name."""
    parameters = list(signature.parameters.values())
    # The job of another version can have a gap before a value that cannot be passed by name.
    nameless = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.VAR_POSITIONAL)
    last = max((at for at, each in enumerate(parameters) if each.kind in nameless and each.name in values), default=-1)
    args: list[Any] = []
    kwargs: dict[str, Any] = {}
    for at, each in enumerate(parameters):
        if each.kind is each.VAR_POSITIONAL:
            args += values.get(each.name, ())
        elif each.kind is each.VAR_KEYWORD:
            kwargs |= values.get(each.name, {})
        elif at <= last:
            args.append(values.get(each.name, each.default))
        elif each.name in values:
            if each.kind is each.POSITIONAL_OR_KEYWORD and len(args) == at and each.name not in keywords:
                args.append(values[each.name])
            else:
                kwargs[each.name] = values[each.name]
    return args, {name: kwargs[name] for name in keywords if name in kwargs} | kwargs


def is_stub(function: Callable[..., object]) -> bool:
    """Whether the body uses none of its parameters, like that of a task which another program runs."""
    inner = inspect.unwrap(function)
    code = getattr(inner, "__code__", None)
    if code is None or not {"locals", "vars"}.isdisjoint(code.co_names):
        return False
    used = set(code.co_cellvars)
    for instruction in dis.get_instructions(code):
        if instruction.opcode in dis.haslocal:
            # Since Python 3.13, one instruction can name two variables.
            used.update(instruction.argval if isinstance(instruction.argval, tuple) else [instruction.argval])
    arguments = inspect.getargs(code)
    return used.isdisjoint([*arguments.args, arguments.varargs, arguments.varkw])
