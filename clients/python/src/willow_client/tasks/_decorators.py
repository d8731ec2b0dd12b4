"""Looks through the decorators of a task."""

import asyncio
import contextlib
import copy
import functools
import inspect
from collections.abc import Callable, Collection, Iterator
from types import CellType, CodeType, FunctionType, ModuleType
from typing import Any

from .._workers.returns import is_async
from ._functions import signature_of

LOOP_MODULES = {"anyio", "asyncio", "uvloop"}
"""Their function `run` starts an event loop."""

LOOP_NAMES = {"async_to_sync", "AsyncToSync", "run_until_complete"}

HELPER_DEPTH = 2
"""How many levels of functions below a wrapper are searched for the start of an event loop."""


def needs_loop(function: Callable[..., object]) -> bool:
    """Whether the task is async. A sync wrapper of an async function passes the coroutine on, or runs it itself.

    The first may need a running event loop, and the second fails in one. Only their code tells before the call.
    """
    if not is_async(function):
        return False
    layer: Any = function
    while layer is not None and not inspect.iscoroutinefunction(layer):
        inner = layer.func if isinstance(layer, functools.partial) else getattr(layer, "__wrapped__", None)
        if inner is not None and starts_loop(layer, HELPER_DEPTH):
            return False
        layer = inner
    return True


def starts_loop(wrapper: object, depth: int) -> bool:
    function = wrapper if isinstance(wrapper, FunctionType) else type(wrapper).__call__
    if not isinstance(function, FunctionType) or inspect.iscoroutinefunction(function):
        return False
    names = set(names_in(function.__code__))
    used = [function.__globals__.get(name) for name in names] + [content(cell) for cell in function.__closure__ or ()]
    modules = [each for each in used if type(each) is ModuleType]
    used += [vars(module).get(name) for module in modules for name in names]
    # The names have the modules that the function imports itself.
    has_module = not LOOP_MODULES.isdisjoint([*names, *(module.__name__ for module in modules)])
    has_runner = any(type(each) is asyncio.Runner for each in used)
    if names & LOOP_NAMES or ("run" in names and (has_module or has_runner)):
        return True
    helpers = [each for each in used if type(each) is FunctionType]
    if any(each.__name__ == "run" and str(each.__module__).partition(".")[0] in LOOP_MODULES for each in helpers):
        return True
    return depth > 0 and any(starts_loop(each, depth - 1) for each in helpers)


def names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from names_in(constant)


def content(cell: CellType) -> object:
    with contextlib.suppress(ValueError):
        return cell.cell_contents
    return None


def with_own_defaults(function: Callable[..., Any], names: Collection[str]) -> Callable[..., Any]:
    """Returns the decorated function, but such that each call gets copies of the defaults of these parameters.

    The decorators must not see the copies, so they are added below the last one. That takes a copy of each wrapper,
    which shares all its variables except the function that it calls. A wrapper that is no closure is left as it is.
    """
    if (inner := getattr(function, "__wrapped__", None)) is None:
        return copying_defaults(function, names)
    if not isinstance(function, FunctionType):
        return function
    stand_in = StandIn(inner, with_own_defaults(inner, names))
    cells = tuple(redirected(cell, inner, stand_in) for cell in function.__closure__ or ())
    wrapper = FunctionType(function.__code__, function.__globals__, function.__name__, function.__defaults__, cells)
    wrapper.__kwdefaults__ = function.__kwdefaults__
    return wrapper


def redirected(cell: CellType, function: object, stand_in: "StandIn") -> CellType:
    held = content(cell)
    if held is not function and type(held) is functools.partial and held.func is function:
        partial = functools.partial(parts_of(stand_in)[1], *held.args, **held.keywords)
        return CellType(StandIn(held, partial))
    return CellType(stand_in) if held is function else cell


def copying_defaults(function: Callable[..., Any], names: Collection[str]) -> Callable[..., Any]:
    signature = signature_of(function)
    defaults = {
        name: each.default
        for name, each in signature.parameters.items()
        if name in names and each.default is not each.empty
    }

    def call(*args: object, **kwargs: object) -> Any:
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        # A decorator may have read a default from the signature, and passed it on.
        bound.arguments |= {name: copy.deepcopy(its) for name, its in defaults.items() if bound.arguments[name] is its}
        return function(*bound.args, **bound.kwargs)

    return call


class StandIn:
    """Is `function` in all but its calls, because a decorator may inspect it, set its attributes or use it as a key."""

    def __init__(self, function: Callable[..., Any], call: Callable[..., Any]) -> None:
        object.__setattr__(self, "parts", (function, call))

    def __call__(self, /, *args: object, **kwargs: object) -> Any:
        return parts_of(self)[1](*args, **kwargs)

    def __getattribute__(self, name: str) -> Any:
        return getattr(parts_of(self)[0], name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(parts_of(self)[0], name, value)

    def __eq__(self, other: object) -> bool:
        return other is self or other == parts_of(self)[0]

    def __hash__(self) -> int:
        return hash(parts_of(self)[0])

    def __repr__(self) -> str:
        return repr(parts_of(self)[0])


def parts_of(stand_in: StandIn) -> tuple[Callable[..., Any], Callable[..., Any]]:
    function, call = object.__getattribute__(stand_in, "parts")
    return function, call
