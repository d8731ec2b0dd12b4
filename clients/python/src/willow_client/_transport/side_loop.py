"""Sends heartbeats for an event loop that is too busy to send them in time.

A request takes 10 to 20 iterations of its event loop. From another thread, it takes two. The busy loop still starts
each heartbeat, so a program that hangs loses its leases.
"""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import Future
from typing import Any

from .runtime import T, Work


class SideLoop:
    """An event loop in a thread of its own, which exists as long as it has work. Only one other loop may use this."""

    def __init__(self) -> None:
        self._running: tuple[asyncio.AbstractEventLoop, asyncio.Event] | None = None
        """The loop, and what ends it."""
        self.pending: set[Future[Any]] = set()

    async def run(self, work: Work[T]) -> T:
        self._running = self._running or start()
        if self._running is None:
            return await work
        loop, done = self._running
        result = asyncio.run_coroutine_threadsafe(work, loop)
        self.pending.add(result)
        try:
            return await asyncio.wrap_future(result)
        finally:
            self.pending.remove(result)
            if not self.pending:
                self._running = None
                loop.call_soon_threadsafe(done.set)


def start() -> tuple[asyncio.AbstractEventLoop, asyncio.Event] | None:
    """Returns nothing if the process cannot have another thread or file."""

    def serve() -> None:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.run(done.wait())

    try:
        loop, done = asyncio.new_event_loop(), asyncio.Event()
    except OSError:
        return None
    try:
        threading.Thread(target=serve, name="willow-heartbeats", daemon=True).start()
    except RuntimeError:
        loop.close()
        return None
    return loop, done
