"""Settles the items of a worker, and takes the next ones with the same calls."""

from __future__ import annotations

import json
import math
import threading
import uuid
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol, cast

from ._batches import MAX_DELAY, Batches, Bounds
from ._clock import now
from ._core import Core, log
from ._event import Event
from ._policy import (
    PREFETCH_HOLD,
    PREFETCH_MAX_ITEMS,
    PREFETCH_WINDOW,
    SETTLE_ITEM_BYTES,
    SETTLE_MAX_BYTES,
    SETTLE_MAX_ITEMS,
)
from ._retries import is_answer
from .errors import RefusedError, WillowError, refusal
from .types import Delivery, Settlement

if TYPE_CHECKING:
    from ._worker import Item

Taken = tuple[Delivery, float]
"""An item that nobody has begun to work on, and when its request was sent."""

SETTLE_PAUSE = 0.5
"""The pause between two tries to settle an item, in seconds."""

NEWER = {"output", "give_up"}
"""Parts of a settlement that older servers refuse."""

OVERLAP = 2
"""How many calls can be on their way before the next settlements are collected."""


class Owner(Protocol):
    """The run of a worker."""

    def forget(self, item: Item[Any]) -> None: ...
    def complain(self, error: Exception) -> None: ...
    def fail(self, error: Exception) -> None: ...


@dataclass(eq=False)
class Ending:
    """A settlement that has no answer yet."""

    settlement: Settlement
    item: Item[Any] | None
    """There is none if the work has never begun."""
    next: Taken | None = None
    answered: Event = field(default_factory=Event)


class Settling:
    """Places that end their items at the same moment share a call, which asks for as many items as they are.

    With `prefetch`, it asks for more, and these are ready for the next places that become free. Such a place does not
    wait for the answer to its settlement. The worker never holds more than `prefetch` items besides those of its
    places: the ready ones, those of settlements that no place waits for, and those that it has asked for.
    """

    def __init__(
        self, core: Core, queue: str, request: dict[str, Any], stopping: Event, owner: Owner, places: int, prefetch: int
    ) -> None:
        self._core, self._queue, self._request, self._stopping, self._owner = core, queue, request, stopping, owner
        self._places, self._prefetch = places, prefetch
        # Answers to calls that overlap can overtake each other, and a single place gets its items in order.
        overlap, delay = (1, math.inf) if places == 1 else (OVERLAP, MAX_DELAY)
        bounds = Bounds(SETTLE_MAX_ITEMS, SETTLE_MAX_BYTES, overlap, delay)
        self._batches: Batches[Ending] = Batches(core.runtime, bounds, self._send)
        self._lock = threading.Lock()
        self._ready: deque[tuple[Taken, float]] = deque()
        """Items that wait for a place, and since when."""
        self._unattended: set[Ending] = set()
        """Settlements that no place waits for."""
        self._asked_ahead = 0
        """How many items the calls on their way ask for, besides one for each settlement."""
        self._work_time = 0.0
        """How long work has taken lately, in seconds. It rises at once, and falls slowly."""
        self._answered = Event()
        """Wakes the places that rest."""
        self._woken = Event()
        """Wakes `release_late_items`."""

    async def settle(self, item: Item[Any], settlement: Settlement, took: float) -> Taken | None:
        """Ends the work on an item, which took so many seconds. Returns the next one, if there is one already."""
        ending = Ending(settlement, item)
        with self._lock:
            self._work_time = min(max(took, (3 * self._work_time + took) / 4), PREFETCH_HOLD)
            if next := self._take_ready():
                self._unattended.add(ending)
        await self._batches.add(ending, size(settlement), in_background=next is not None)
        if next:
            # Otherwise, work that never waits would keep the settlement from leaving.
            await self._core.runtime.let_others_run()
            return next
        if not ending.answered.is_set():
            await self._core.runtime.wait(ending.answered, None)
        return ending.next

    async def rest(self) -> Taken | None:
        """Returns an item that was taken ahead. If there is none, no settlement is left that could bring one."""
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

    async def release_late_items(self, done: Event) -> None:
        """Gives back what no place begins in time, so that other workers can have it."""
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

    def _take_ready(self) -> Taken | None:
        return self._ready.popleft()[0] if self._ready and not self._stopping.is_set() else None

    async def _release(self, latest: float) -> None:
        """Gives back the items that have been ready since this time, or for longer."""
        endings = []
        with self._lock:
            while self._ready and self._ready[0][1] <= latest:
                (delivery, _), _ = self._ready.popleft()
                release: Settlement = {
                    "item": delivery["item"],
                    "lease_token": delivery["lease_token"],
                    "action": "release",
                }
                endings.append(Ending(release, None))
                self._work_time = PREFETCH_HOLD
            self._unattended.update(endings)
        for ending in endings:
            await self._batches.add(ending, SETTLE_ITEM_BYTES, in_background=True)

    def _plan(self, endings: list[Ending]) -> tuple[int, int]:
        """Returns how many items to ask for, and how many more these are than the settlements."""
        if self._stopping.is_set():
            return 0, 0
        rounds = PREFETCH_WINDOW / max(self._work_time, 1e-6)
        allowed = min(self._prefetch, int(rounds * self._places)) if rounds >= 1 else 0
        with self._lock:
            own = len(self._unattended.intersection(endings))
            held = len(self._ready) + len(self._unattended) - own + self._asked_ahead
            wanted = min(len(endings) - own + max(allowed - held, 0), PREFETCH_MAX_ITEMS)
            more = max(wanted - len(endings), 0)
            self._asked_ahead += more
        return wanted, more

    async def _send(self, endings: list[Ending]) -> None:
        wanted, more = self._plan(endings)
        taken: list[Taken] = []
        is_refused = False
        try:
            taken = await self._insist(endings, wanted)
        except WillowError as error:
            # The cause may be one of the settlements, which must not fail the others.
            is_refused = len(endings) > 1 and not error.is_retryable
            for ending in [] if is_refused else endings:
                if ending.item and not ending.item._is_cancelled:
                    log.warning("the item %s is lost, so it will be redelivered: %s", ending.item.id, error)
        except Exception as error:
            self._owner.fail(error)
        finally:
            self._finish([] if is_refused else endings, taken, more)
        if is_refused:
            for ending in endings:
                await self._send([ending])

    def _finish(self, endings: list[Ending], taken: list[Taken], more: int) -> None:
        for ending in endings:
            if ending.item:
                self._owner.forget(ending.item)
        with self._lock:
            self._asked_ahead -= more
            time = now()
            self._ready.extend((next, time) for next in taken)
            for ending in endings:
                if ending in self._unattended:
                    self._unattended.remove(ending)
                else:
                    ending.next = self._take_ready()
            answered, self._answered = self._answered, Event()
        for ending in endings:
            ending.answered.set()
        answered.set()
        if self._ready:
            self._woken.set()

    async def _insist(self, endings: list[Ending], wanted: int) -> list[Taken]:
        """Sends settlements until a server answers, or until they no longer count. Returns the next items."""
        # With a request id of our own, a repeat gets the recorded answer, however late it comes.
        body: dict[str, Any] = {"items": [ending.settlement for ending in endings], "request_id": str(uuid.uuid4())}
        if wanted:
            body["next"] = self._request | ({"max_items": wanted} if wanted > 1 else {})
        while True:
            try:
                reply, sent = await self._core.lease("POST /v1/queues/{queue}/settle", self._queue, body=body)
                break
            except WillowError as error:
                if len(endings) == 1 and (plain := without_newer(body["items"][0], error, self._owner.complain)):
                    body |= {"items": [plain], "request_id": str(uuid.uuid4())}
                elif not error.is_retryable or not await self._pause(endings):
                    if wanted and not is_answer(error):
                        self._core.give_back(body["request_id"], has_own_id=True)
                    raise
        for ending, result in zip(endings, reply["results"], strict=False):
            # Nobody waits for the result of a cancelled item, and its delivery may have ended already.
            if ending.item and "error" in result and not ending.item._is_cancelled:
                log.warning("the result of the item %s came too late: %s", ending.item.id, refusal(result["error"]))
        return [(delivery, sent) for delivery in reply.get("next", [])]

    async def _pause(self, endings: list[Ending]) -> bool:
        """Waits before the next try. Returns whether there is one: a result counts as long as its lease lasts."""
        end = now() + SETTLE_PAUSE
        for item in (ending.item for ending in endings):
            if item and not (item.is_lost or await self._core.runtime.wait(item._lost, end - now()) or item.is_lost):
                return True
        return False


def size(settlement: Settlement) -> int:
    """Returns at least the bytes of a settlement in a request."""
    return len(json.dumps(settlement)) + 2 if "output" in settlement or "reason" in settlement else SETTLE_ITEM_BYTES


def without_newer(
    settlement: Settlement, error: WillowError, complain: Callable[[Exception], None]
) -> Settlement | None:
    """Returns what to send after a refusal, if the server does not know a part, or the output is nested too deeply. The
    work still counts.
    """
    if not isinstance(error, RefusedError) or error.is_retryable or not settlement.keys() & NEWER:
        return None
    if "output" in settlement:
        complain(error)
    return cast(Settlement, {name: value for name, value in settlement.items() if name not in NEWER})
