"""What the function of a worker can return without having done its work: an awaitable, a generator or an exception."""

import asyncio
import concurrent.futures
import functools
import inspect
from collections.abc import Callable

from .failures import reason


def check_function(function: Callable[..., object], *, has_event_loop: bool) -> None:
    """Rejects a function that does not fit its worker, before it costs any item an attempt."""
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError("a worker cannot use a generator function, because a call does not run it; remove `yield`")
    if has_event_loop and not is_async(function):
        raise TypeError(
            "a worker of an AsyncClient needs an async function; define it with `async def`, or use a Client"
        )
    if not has_event_loop and inspect.iscoroutinefunction(function):
        raise TypeError("a worker of a Client needs a normal function; for an async function, use an AsyncClient")


def is_async(function: Callable[..., object]) -> bool:
    """Also recognizes callable objects, partials, and decorators that use `functools.wraps`."""
    if inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__):
        return True
    inner = function.func if isinstance(function, functools.partial) else getattr(function, "__wrapped__", None)
    return inner is not None and is_async(inner)


def is_pending(result: object) -> bool:
    """Returns whether this stands for a result that has to be awaited."""
    return inspect.isawaitable(result) or isinstance(result, concurrent.futures.Future)


async def awaited(result: object) -> object:
    """Awaits a result until it is a plain value. An async function can return a coroutine, too."""
    while True:
        if isinstance(result, concurrent.futures.Future):
            result = asyncio.wrap_future(result)
        if not inspect.isawaitable(result):
            return result
        result = await result


def result_error(result: object) -> TypeError | None:
    """Returns the error for a result which shows that the work has failed or has not run."""
    if isinstance(result, BaseException):
        error = TypeError(f"the function returned an exception; raise it instead: {reason(result)}")
        error.__cause__ = result
        return error
    if isinstance(result, type) and issubclass(result, BaseException):
        return TypeError(f"the function returned the class {result.__name__}; write `raise {result.__name__}(…)`")
    if (inspect.isgenerator(result) and result.gi_frame) or (inspect.isasyncgen(result) and result.ag_frame):
        return TypeError(
            "the function returned a generator, which a worker does not run; remove `yield`, or consume it"
        )
    if isinstance(result, map):
        return TypeError("the function returned a lazy map, which a worker does not run; use a loop or list(…)")
    if close_unstarted(result):
        return TypeError("the function returned coroutines that never ran; await them, for example with asyncio.gather")
    return None


def close_unstarted(result: object) -> bool:
    """Closes the coroutines in a collection that never ran, and returns whether there were any."""
    parts = result.values() if isinstance(result, dict) else result if isinstance(result, list | tuple | set) else ()
    coroutines = [part for part in parts if inspect.iscoroutine(part)]
    unstarted = [part for part in coroutines if inspect.getcoroutinestate(part) == inspect.CORO_CREATED]
    for coroutine in unstarted:
        coroutine.close()
    return bool(unstarted)
