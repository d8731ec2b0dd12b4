"""An event for threads, event loops and signal handlers."""

from __future__ import annotations

from collections.abc import Callable


class Event:
    """Something that happens once. Any thread can say so, and also a signal handler.

    It has no lock, because a signal can interrupt the holder of a lock, and a fork can copy one while it is locked.
    """

    def __init__(self) -> None:
        self._is_set = False
        self._wakers: set[Callable[[], object]] = set()

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        # Those who wait add their function before they look at this. So no waiter is missed.
        self._is_set = True
        for wake in list(self._wakers):
            wake()

    def waking(self, wake: Callable[[], object]) -> Subscription:
        """During a `with` block, calls a function when the event happens, in any thread, and perhaps twice."""
        return Subscription(self._wakers, wake)


class Subscription:
    """Every wait needs one, and a class costs a third of `contextlib.contextmanager`."""

    def __init__(self, wakers: set[Callable[[], object]], wake: Callable[[], object]) -> None:
        self._wakers, self._wake = wakers, wake

    def __enter__(self) -> None:
        self._wakers.add(self._wake)

    def __exit__(self, *_: object) -> None:
        self._wakers.discard(self._wake)
