"""Collects what is ready at the same moment, so that one request can carry it."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Generic, TypeVar

from .._transport.clock import now
from .._transport.event import Event
from .._transport.runtime import Runtime, Work

M = TypeVar("M")

MAX_DELAY = 0.002
"""How long a batch waits for requests that are in flight, in seconds."""


@dataclass(frozen=True)
class Bounds:
    members: int
    """The most members of a batch."""
    size: int
    """The most bytes of a batch."""
    max_in_flight: float
    """If so many requests with its key are in flight, a batch waits for one of them, and collects more meanwhile."""
    delay: float
    """How long it waits at most, in seconds."""


@dataclass(eq=False)
class Batch(Generic[M]):
    key: Hashable
    members: list[M] = field(default_factory=list)
    size: int = 0
    has_sender: bool = False


class Batcher(Generic[M]):
    """Gives `send` the members that have come together.

    A member that is alone is sent at once, by its caller. A batch is sent in the background, so that it does not depend
    on any of its callers, who may be interrupted. If they cannot be (`is_interruptible`), the first caller sends it.
    """

    def __init__(
        self, runtime: Runtime, bounds: Bounds, send: Callable[[list[M]], Work[None]], *, is_interruptible: bool = True
    ) -> None:
        self._is_interruptible = is_interruptible
        self._runtime, self._bounds, self._send = runtime, bounds, send
        # A signal handler may make a call while its thread has the lock.
        self._lock = threading.RLock()
        self._open: dict[Hashable, Batch[M]] = {}
        self._in_flight: dict[Hashable, set[object]] = {}
        """Unlike a count, a set lets a caller that was interrupted end its request again."""
        self._answered: Event | None = None
        """Exists while a batch waits for a request in flight."""

    async def add(
        self, member: M, size: int, key: Hashable = None, *, in_background: bool = False, max_size: float = math.inf
    ) -> None:
        """Sends a member, or arranges for this. Only members with the same key share a batch."""
        batch: Batch[M] = Batch(key)
        try:
            if self._join(member, size, batch, min(max_size, self._bounds.size)):
                await self._lead(batch, member, in_background)
        except BaseException:
            # A signal handler can raise anywhere. An open batch without a sender would swallow all later members.
            if batch.has_sender:
                self.end_request(key, batch)
            elif batch.members or self._open.get(key) is batch:
                await self._hand_over(batch)
            raise

    async def _lead(self, batch: Batch[M], member: M, in_background: bool) -> None:
        """Sees that the batch which this member has opened is sent."""
        if not in_background:
            if not self._is_interruptible:
                return await self._deliver_soon(batch)
            try:
                await self._runtime.yield_to_loop()
            except BaseException:
                batch.members.remove(member)
                raise
            with self._lock:
                is_alone = len(batch.members) == 1 and self._close(batch)
            if is_alone:
                return await self._deliver(batch)
        await self._hand_over(batch)

    def _join(self, member: M, size: int, new: Batch[M], max_size: float) -> bool:
        """Returns whether it has opened the new batch. Then the caller must see that it is sent."""
        with self._lock:
            batch = self._open.get(new.key)
            if not batch or len(batch.members) >= self._bounds.members or batch.size + size > max_size:
                batch = self._open[new.key] = new
            batch.members.append(member)
            batch.size += size
            return batch is new

    def _close(self, batch: Batch[M], *, is_late: bool = False) -> bool:
        """Returns whether a batch may leave now. Then it takes no more members."""
        with self._lock:
            in_flight = len(self._in_flight.get(batch.key, ()))
            if in_flight >= self._bounds.max_in_flight and not is_late:
                return False
            if self._open.get(batch.key) is batch:
                del self._open[batch.key]
            self._in_flight.setdefault(batch.key, set()).add(batch)
            return True

    async def _hand_over(self, batch: Batch[M]) -> None:
        # Without a bound, there is nothing to wait for. And a task that is cancelled before it begins closes nothing.
        is_closed = self._bounds.max_in_flight == math.inf and self._close(batch)
        send = self._deliver if is_closed else self._deliver_soon
        try:
            self._runtime.start(send(batch), must_end=True)
        except RuntimeError:
            # No thread can begin while the program ends.
            await send(batch)

    async def _deliver_soon(self, batch: Batch[M]) -> None:
        latest = now() + self._bounds.delay
        while True:
            with self._lock:
                answered = self._answered = self._answered or Event()
            left = latest - now()
            if self._close(batch, is_late=left <= 0):
                return await self._deliver(batch)
            await self._runtime.wait(answered, None if left == math.inf else left)

    async def _deliver(self, batch: Batch[M]) -> None:
        try:
            with self._lock:
                is_sent, batch.has_sender = batch.has_sender, True
            if batch.members and not is_sent:
                await self._send(batch.members)
        finally:
            self.end_request(batch.key, batch)

    def begin_alone(self, key: Hashable, request: object) -> bool:
        """Returns whether a caller may send its request itself, now. Then it must call `end_request` afterwards."""
        with self._lock:
            if key in self._in_flight or key in self._open:
                return False
            self._in_flight[key] = {request}
            return True

    def end_request(self, key: Hashable, request: object) -> None:
        with self._lock:
            if requests := self._in_flight.get(key):
                requests.discard(request)
            if not requests:
                self._in_flight.pop(key, None)
            answered, self._answered = self._answered, None
        if answered:
            answered.set()


def chunked(parts: Iterable[M], size: Callable[[M], int], max_count: int, max_size: int) -> Iterator[list[M]]:
    """Splits what is known in advance into batches. A part that is too large for any batch goes alone."""
    chunk: list[M] = []
    total = 0
    for part in parts:
        length = size(part)
        if chunk and (len(chunk) == max_count or total + length > max_size):
            yield chunk
            chunk, total = [], 0
        chunk.append(part)
        total += length
    if chunk:
        yield chunk
