"""Lets a heartbeat succeed on an event loop whose iterations are slow, if it cannot move to another thread."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import types
from collections.abc import AsyncIterator, Callable, Generator, Iterator
from typing import Any, cast

from .clock import now
from .runtime import T, Work

TIMEOUT_TICKS = 8
"""A tick of a slow loop takes two iterations. So a request gets at least 16, which is enough for a new connection."""

MAX_SKIPPED_YIELDS = 32
"""Code that yields more often in a row is polling for the result of another task, which then has to run."""


@contextlib.contextmanager
def ticking(period: float, on_tick: Callable[[float], None]) -> Iterator[None]:
    """Calls a function after each period, with the seconds by which the call is late. An overdue tick runs on exit."""
    loop = asyncio.get_running_loop()
    due: float
    timer: asyncio.TimerHandle

    def tick() -> None:
        nonlocal due, timer
        lag = now() - due
        due, timer = now() + period, loop.call_later(period, tick)
        on_tick(lag)

    due, timer = now() + period, loop.call_later(period, tick)
    try:
        yield
    finally:
        timer.cancel()
        if now() > due:
            on_tick(now() - due)


@contextlib.asynccontextmanager
async def timeout_unless_blocked(seconds: float, at_most: float) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, but time in which the event loop is blocked counts only toward `at_most`."""
    ticks = itertools.count(1)

    def on_tick(_: float) -> None:
        if next(ticks) == TIMEOUT_TICKS and not timeout.expired():
            timeout.reschedule(0)

    async with asyncio.timeout(at_most) as timeout:
        with ticking(seconds / TIMEOUT_TICKS, on_tick):
            yield


@types.coroutine
def eagerly(work: Work[T]) -> Generator[Any, None, T]:
    """Awaits a coroutine, but resumes it immediately where it only yields to other tasks, as in `asyncio.sleep(0)`.

    httpx does that at every lock, read and write, and each time costs an iteration of the event loop.
    """
    skipped = 0
    try:
        awaited = work.send(None)
        while True:
            if awaited is None and skipped < MAX_SKIPPED_YIELDS:
                skipped += 1
                awaited = work.send(None)
                continue
            if awaited is not None:
                skipped = 0
            thrown: BaseException | None = None
            try:
                yield awaited
            except GeneratorExit:
                work.close()
                raise
            except BaseException as error:
                thrown = error
            awaited = work.send(None) if thrown is None else work.throw(thrown)
    except StopIteration as end:
        return cast(T, end.value)
