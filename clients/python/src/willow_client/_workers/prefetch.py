"""Gives the slots of a worker their next items, and holds the prefetched ones."""

from __future__ import annotations

import math
import threading
from collections import deque
from typing import Any

from .._calls.batcher import MAX_DELAY, Batcher, Bounds
from .._calls.core import Core
from .._policy import (
    PREFETCH_HOLD,
    PREFETCH_MAX_ITEMS,
    PREFETCH_WINDOW,
    SETTLE_ITEM_BYTES,
    SETTLE_MAX_BYTES,
    SETTLE_MAX_ITEMS,
)
from .._transport.clock import now
from .._transport.event import Event
from ..errors import WillowError
from ..types import Delivery, Settlement
from .item import Item
from .settling import Dequeued, PendingSettlement, SettleContext, Settler, size, unstarted

MAX_IN_FLIGHT = 2
"""How many calls can be in flight before the next settlements are collected."""


class Prefetcher:
    """Slots that end their items at the same moment share a call, which asks for as many items as they are.

    With `prefetch`, it asks for more, and these are ready for the next slots that become free. Such a slot does not
    wait for the response to its settlement. The worker never holds more than `prefetch` items besides those of its
    slots: the ready ones, those of settlements that no slot waits for, and those that it has asked for.
    """

    def __init__(
        self,
        core: Core,
        queue: str,
        request: dict[str, Any],
        stopping: Event,
        owner: SettleContext,
        slots: int,
        prefetch: int,
    ) -> None:
        self._core, self._stopping, self._owner = core, stopping, owner
        self.settler = Settler(core, queue, request | {"prefetch": True} if prefetch else request, owner)
        self._slots, self._prefetch = slots, prefetch
        # Responses to calls that overlap can overtake each other, and a single slot gets its items in order.
        max_in_flight, delay = (1, math.inf) if slots == 1 else (MAX_IN_FLIGHT, MAX_DELAY)
        bounds = Bounds(SETTLE_MAX_ITEMS, SETTLE_MAX_BYTES, max_in_flight, delay)
        # Signals never interrupt the thread of a slot.
        self._batcher = Batcher[PendingSettlement](
            core.runtime, bounds, self._send, is_interruptible=core.runtime.is_asyncio
        )
        self._lock = threading.Lock()
        self._ready: deque[tuple[Dequeued, float]] = deque()
        """Items that wait for a slot, and since when."""
        self._unattended: set[PendingSettlement] = set()
        """Settlements that no slot waits for."""
        self._prefetching = 0
        """How many items the calls in flight ask for, besides one for each settlement."""
        self._work_time = 0.0
        """How long work has taken lately, in seconds. It rises at once, and falls slowly."""
        self._answered = Event()
        """Wakes the slots that wait in `next_prefetched`."""
        self._woken = Event()
        """Wakes `release_late_items`."""

    async def finish(self, item: Item[Any], settlement: Settlement, took: float) -> Dequeued | None:
        """Ends the work on an item, which took so many seconds. Returns the next one, if there is one already."""
        pending = PendingSettlement(settlement, item)
        with self._lock:
            self._work_time = min(max(took, (3 * self._work_time + took) / 4), PREFETCH_HOLD)
            if next := self._take_ready():
                self._unattended.add(pending)
        await self._batcher.add(pending, size(settlement), in_background=next is not None)
        if next:
            # Otherwise, work that never waits would keep the settlement from leaving.
            await self._core.runtime.yield_to_loop()
            return next
        if not pending.answered.is_set():
            await self._core.runtime.wait(pending.answered, None)
        return pending.next

    async def next_prefetched(self) -> Dequeued | None:
        """Returns an item that was prefetched. If there is none, no settlement is left that could bring one."""
        while True:
            answered = self._answered
            if self._stopping.is_set():
                await self._release(math.inf)
            with self._lock:
                if (next := self._take_ready()) or not (self._unattended or self._ready):
                    return next
                if self._ready:
                    # The worker has just been stopped.
                    continue
            await self._core.runtime.wait(answered, None)

    async def release_unstarted(self, deliveries: list[Delivery]) -> None:
        """Returns the items that a dequeue has brought after the worker was stopped."""
        await self.settler.settle([PendingSettlement(unstarted(delivery), None) for delivery in deliveries], 0)

    async def release_late_items(self, done: Event) -> None:
        """Gives back what no slot starts in time, so that other workers can have it."""
        runtime = self._core.runtime
        with done.waking(lambda: self._woken.set()):
            while True:
                woken = self._woken = Event()
                if done.is_set():
                    return
                await self._release(math.inf if self._stopping.is_set() else now() - PREFETCH_HOLD)
                with self._lock:
                    oldest = self._ready[0][1] if self._ready else None
                if oldest is None:
                    await runtime.wait(woken, None)
                else:
                    await runtime.wait(self._stopping, oldest + PREFETCH_HOLD - now())

    def _take_ready(self) -> Dequeued | None:
        return self._ready.popleft()[0] if self._ready and not self._stopping.is_set() else None

    async def _release(self, latest: float) -> None:
        """Gives back the items that have been ready since this time, or for longer."""
        batch = []
        with self._lock:
            while self._ready and self._ready[0][1] <= latest:
                (delivery, _), _ = self._ready.popleft()
                batch.append(PendingSettlement(unstarted(delivery), None))
                self._work_time = PREFETCH_HOLD
            self._unattended.update(batch)
        for pending in batch:
            await self._batcher.add(pending, SETTLE_ITEM_BYTES, in_background=True)

    def _plan(self, batch: list[PendingSettlement]) -> tuple[int, int]:
        """Returns how many items to ask for, and how many more these are than the settlements."""
        if self._stopping.is_set():
            return 0, 0
        rounds = PREFETCH_WINDOW / max(self._work_time, 1e-6)
        allowed = min(self._prefetch, int(rounds * self._slots)) if rounds >= 1 else 0
        with self._lock:
            own = len(self._unattended.intersection(batch))
            held = len(self._ready) + len(self._unattended) - own + self._prefetching
            wanted = min(len(batch) - own + max(allowed - held, 0), PREFETCH_MAX_ITEMS)
            more = max(wanted - len(batch), 0)
            self._prefetching += more
        return wanted, more

    async def _send(self, batch: list[PendingSettlement]) -> None:
        wanted, more = self._plan(batch)
        dequeued: list[Dequeued] = []
        is_refused = False
        try:
            dequeued = await self.settler.settle(batch, wanted)
        except WillowError as error:
            # The cause may be one of the settlements, which must not fail the others.
            is_refused = len(batch) > 1 and not error.is_retryable
            for pending in [] if is_refused else batch:
                if pending.item and not pending.item._is_cancelled:
                    pending.item._warn_lost(error)
        except Exception as error:
            self._owner.fail(error)
        finally:
            self._finish([] if is_refused else batch, dequeued, more)
        if is_refused:
            for pending in batch:
                await self._send([pending])

    def _finish(self, batch: list[PendingSettlement], dequeued: list[Dequeued], more: int) -> None:
        for pending in batch:
            if pending.item:
                self._owner.forget(pending.item)
        with self._lock:
            self._prefetching -= more
            time = now()
            self._ready.extend((next, time) for next in dequeued)
            for pending in batch:
                if pending in self._unattended:
                    self._unattended.remove(pending)
                else:
                    pending.next = self._take_ready()
            answered, self._answered = self._answered, Event()
        for pending in batch:
            pending.answered.set()
        answered.set()
        if self._ready:
            self._woken.set()
