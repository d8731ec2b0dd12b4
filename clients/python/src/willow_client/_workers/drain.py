"""Says when workers that run until their queues are empty have nothing left to do."""

from __future__ import annotations

import threading

from .._transport.event import Event
from .._transport.runtime import Runtime

POLL_PAUSE = 0.5
"""How often to look for items of a queue while others work, in seconds."""

NOT_YET = -1
"""Stands for the look of those that leave the first one to another."""


class DrainTracker:
    """Everything that can take an item at the same time, of one worker or of several.

        look ──► an item: another one looks, too, and this one works
          └────► nothing: idle ──► all are idle, and each queue was empty after the last work: the end
                            └────► others still work, which may add items or free capacity under a limit: look again

    While no slot is busy, those that are idle stay so. Otherwise, many of them would never be idle at the same time.
    """

    def __init__(self, count: int) -> None:
        self._lock = threading.Lock()
        self._count = count
        self._working = 0
        self._ended = 0
        """How much work has ended."""
        self._idle: dict[object, list[Event]] = {}
        """What wakes those that are idle, for each worker."""
        self._was_empty: dict[object, int] = {}
        """How much work had ended when its queue was certainly empty, for each worker."""
        self._is_drained = False

    @property
    def ended(self) -> int:
        """How much work has ended. Ask for this before you look for items."""
        return self._ended

    def find(self, worker: object) -> None:
        """Tells that a look has found an item. There may be more."""
        with self._lock:
            self._wake(worker, 1)

    def begin_work(self) -> None:
        with self._lock:
            self._working += 1

    def end_work(self) -> None:
        with self._lock:
            self._working -= 1
            self._ended += 1

    def stop(self, worker: object) -> None:
        """Wakes those of a worker after its event `stopping` was set."""
        with self._lock:
            self._wake(worker, self._count)

    def leave(self) -> None:
        """One of them ends, and the others no longer wait for it."""
        with self._lock:
            self._count -= 1
            self._decide()

    async def wait_until_drained(self, worker: object, ended: int, runtime: Runtime, stopping: Event) -> bool:
        """Waits after a look that has found nothing. Returns whether this is the end. Otherwise, look again."""
        woken = Event()
        with self._lock:
            self._was_empty[worker] = max(ended, self._was_empty.get(worker, NOT_YET))
            idle = self._idle.setdefault(worker, [])
            idle.append(woken)
            self._decide()
            # All together look once in each pause.
            pause = POLL_PAUSE * len(idle)
        try:
            while not (stopping.is_set() or await runtime.wait(woken, pause) or self._working):
                pass
            return self._is_drained
        finally:
            with self._lock:
                if woken in idle:
                    idle.remove(woken)

    def _decide(self) -> None:
        idle = [worker for worker, waiting in self._idle.items() if waiting]
        if sum(len(self._idle[worker]) for worker in idle) < self._count:
            return
        unknown = [worker for worker in idle if self._was_empty[worker] < self._ended]
        self._is_drained = not unknown
        for worker in unknown or idle:
            self._wake(worker, 1 if unknown else self._count)

    def _wake(self, worker: object, most: int) -> None:
        idle = self._idle.get(worker, [])
        for _ in range(min(most, len(idle))):
            idle.pop().set()
