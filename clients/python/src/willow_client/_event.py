"""An event for threads, event loops and signal handlers."""

import contextlib
from collections.abc import Callable, Iterator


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

    @contextlib.contextmanager
    def waking(self, wake: Callable[[], object]) -> Iterator[None]:
        """Calls a function when the event happens, in any thread, and perhaps twice."""
        self._wakers.add(wake)
        try:
            yield
        finally:
            self._wakers.discard(wake)
