"""Spares a lock or hold that is released quickly the cost of a thread for its heartbeats."""

from __future__ import annotations

import contextlib
import threading
from asyncio import CancelledError
from typing import TYPE_CHECKING, Any

from .._transport.clock import now
from .._transport.runtime import Runtime

if TYPE_CHECKING:
    from .held import Held

PERIOD = 0.05
"""How long a lease stays without its own thread at most, in seconds."""

IDLE_PERIODS = 20
"""After so many periods without a new lease, the shared thread ends."""


class NewLeases:
    """The locks and holds of one blocking client that nothing renews yet. One thread starts their renewal."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        # A signal handler may take a lease while its thread has the lock.
        self._lock = threading.RLock()
        self._leases: list[Held[Any]] = []
        self._is_running = False

    def add(self, lease: Held[Any]) -> None:
        if lease._due < now() + 10 * PERIOD:
            lease._renew_in_background()
            return
        with self._lock:
            if not self._is_running:
                self._runtime.start(self._run(), must_end=False)
                self._is_running = True
            if self._leases and self._leases[-1]._stopped.is_set():
                # Otherwise, a loop of short locks keeps the garbage collector busy.
                self._leases.pop()
            self._leases.append(lease)

    async def _run(self) -> None:
        try:
            idle = 0
            while idle < IDLE_PERIODS:
                await self._runtime.sleep(PERIOD)
                with self._lock:
                    idle = 0 if self._leases else idle + 1
                    self._leases = [lease for lease in self._leases if not hand_over(lease)]
                    self._is_running = idle < IDLE_PERIODS
        except CancelledError:
            with self._lock:
                leases, self._leases, self._is_running = self._leases, [], False
            for lease in leases:
                lease._note_closed()
            for lease in leases:
                await lease._release_on_close()
            raise


def hand_over(lease: Held[Any]) -> bool:
    """Returns false if the lease needs a thread and cannot get one now, for example because the program is ending."""
    with contextlib.suppress(RuntimeError):
        if not lease._stopped.is_set():
            lease._renew_in_background()
        return True
    return False
