"""Watches the long-running items of a worker: starts their renewal, and detects a cancellation at once."""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Callable
from typing import Any

from .._calls.core import Call, Core, log
from .._calls.methods import milliseconds
from .._calls.retries import Failure
from .._leases.lease import CLOSED, lost
from .._transport.clock import now
from .._transport.event import Event
from ..errors import RefusedError
from .item import Item

WATCH = "POST /v1/queues/{queue}/deliveries/watch"

WATCH_DELAY = 0.03
"""Work that ends within this time costs no call, and no thread or task for its lease. In seconds."""

PAUSE = 0.05
"""The shortest time between two calls, in seconds."""

FAILURE_PAUSE = 2.0
"""The pause after a call has failed, in seconds. Heartbeats still tell of cancelled items."""

WAIT = 20.0
"""How long a call waits, in seconds."""

MAX_ITEMS = 1000
"""How many items one call can watch."""


class Watch:
    """When more items must be watched, a new call replaces the old one.

    A thread cannot be interrupted while it waits for a response. There, the new call has only the new items, and ends
    together with the old one. Then one call takes over for both.
    """

    def __init__(self, core: Core, queue: str) -> None:
        self._core, self._queue = core, queue
        self._lock = threading.Lock()
        self._unrenewed: dict[Item[Any], float] = {}
        """Items that nothing renews yet, with the time when this has to begin. The oldest is first."""
        self._running: set[Item[Any]] = set()
        """Items whose function runs, and of which no server has said that they have ended."""
        self._unwatched: set[Item[Any]] = set()
        """Those of them that are being renewed, and are in no call."""
        self._cancels: list[Callable[[], object]] = []
        self._next_call = self._calls_end = 0.0
        self._changed = Event()
        self._has_ended = False

    def add(self, item: Item[Any]) -> None:
        """The work on an item begins."""
        with self._lock:
            is_first, has_ended = not self._unrenewed, self._has_ended
            self._unrenewed[item] = now() + WATCH_DELAY
            self._running.add(item)
        if has_ended or item._due < now() + 10 * WATCH_DELAY:
            item._renew_in_background()
        if is_first:
            self._changed.set()

    def end_work(self, item: Item[Any]) -> None:
        """Its function has returned. From now on, the end of the delivery is expected."""
        with self._lock:
            self._running.discard(item)
            self._unwatched.discard(item)

    def remove(self, item: Item[Any]) -> None:
        """The item is settled or lost."""
        self.end_work(item)
        with self._lock:
            self._unrenewed.pop(item, None)

    async def run(self, done: Event) -> None:
        try:
            with done.waking(lambda: self._changed.set()):
                while True:
                    changed = self._changed = Event()
                    if done.is_set():
                        break
                    await self._core.runtime.wait(changed, self._step())
        except asyncio.CancelledError:
            for item in self._end():
                item._interrupt(lost(CLOSED))
            raise
        finally:
            # The work may outlive a run that was interrupted.
            for item in self._end():
                item._renew_in_background()

    def _end(self) -> list[Item[Any]]:
        """Returns the items that nothing renews."""
        self._cancel_calls()
        with self._lock:
            self._has_ended = True
            unrenewed, self._unrenewed = self._unrenewed, {}
        return list(unrenewed)

    def _step(self) -> float | None:
        """Does what is due. Returns the time until the next step, in seconds."""
        with self._lock:
            time = now()
            overdue = [item for item, due in self._unrenewed.items() if due <= time]
            for item in overdue:
                del self._unrenewed[item]
            self._unwatched |= self._running.intersection(overdue)
        for item in overdue:
            item._renew_in_background()
        if self._unwatched and time >= self._next_call:
            self._begin_calls()
        with self._lock:
            times = [self._next_call] if self._unwatched else []
            if self._unrenewed:
                times.append(next(iter(self._unrenewed.values())))
        return max(min(times) - now(), 0) if times else None

    def _begin_calls(self) -> None:
        url, time = self._core.servers.current, now()
        if self._core.support.is_unsupported(url, WATCH):
            self._next_call = time + FAILURE_PAUSE
            return
        self._next_call = time + PAUSE
        replaces = self._cancel_calls()
        if replaces or self._calls_end < time + 1:
            self._calls_end = time + WAIT
        with self._lock:
            items = list(self._running - self._unrenewed.keys() if replaces else self._unwatched)
            self._unwatched.clear()
        for start in range(0, len(items), MAX_ITEMS):
            call = self._watch(url, items[start : start + MAX_ITEMS], self._calls_end - time)
            if cancel := self._core.runtime.detach(call):
                self._cancels.append(cancel)

    def _cancel_calls(self) -> bool:
        cancels, self._cancels = self._cancels, []
        for cancel in cancels:
            cancel()
        return bool(cancels)

    async def _watch(self, url: str, items: list[Item[Any]], wait: float) -> None:
        ended: list[Item[Any]] = []
        cancelled: set[str] = set()
        try:
            ids, cancelled = await self._ask(url, items, wait)
            ended = [item for item in items if item.id in ids]
        except Exception as failure:
            error = failure.error if isinstance(failure, Failure) else failure
            log.debug("could not watch the items of the queue %s: %s", self._queue, error)
            self._next_call = now() + FAILURE_PAUSE
            if isinstance(error, RefusedError) and error.problem.get("status") in (404, 405):
                self._core.support.note_unsupported(url, WATCH)
        with self._lock:
            ended = [item for item in ended if item in self._running]
            self._running.difference_update(ended)
            self._unwatched |= self._running.intersection(items)
        for item in ended:
            if item.id in cancelled:
                item._note_cancelled()
            else:
                # The response to the heartbeat says what has happened.
                item._renew_now()
        self._changed.set()

    async def _ask(self, url: str, items: list[Item[Any]], wait: float) -> tuple[set[str], set[str]]:
        """Returns the items whose deliveries have ended, and those of them that are cancelled."""
        deliveries = [{"item": item.id, "lease_token": item.delivery["lease_token"]} for item in items]
        body = json.dumps({"items": deliveries, "wait_ms": milliseconds(wait)}).encode()
        reply = await self._core.attempt(url, Call(WATCH, (self._queue,)), body, wait + self._core.attempt_timeout)
        answer = json.loads(reply.body)
        return set(answer["ended"]), set(answer.get("cancelled", ()))
