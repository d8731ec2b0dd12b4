"""Keeps idle connections for reuse."""

from __future__ import annotations

import functools
import select
import ssl
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable
from typing import Generic, TypeVar

from ..runtime import KEEPALIVE, MAX_IDLE, Reply
from .messages import Origin


class Connection(ABC):
    """Carries one request at a time."""

    idle_since = 0.0
    is_reusable = False

    @abstractmethod
    async def exchange(self, message: bytes, end: float) -> Reply:
        """Sends a request. The response must be complete at `end`, by `time.monotonic`."""

    @abstractmethod
    def is_stale(self) -> bool:
        """Returns whether the server has closed it, or has sent something, while it was idle."""

    @abstractmethod
    def close(self) -> None: ...

    @abstractmethod
    def interrupt(self) -> None:
        """Fails the request in flight."""

    @abstractmethod
    def disown(self) -> None:
        """Drops the copy of a forked process, without any effect on its parent."""


C = TypeVar("C", bound=Connection)


class Pool(ABC, Generic[C]):
    """The connections of one process or event loop. There is no maximum, because each waiting call occupies one.

    It uses atomic operations instead of a lock, because a signal handler may make a call during another one.
    """

    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._idle: defaultdict[Origin, list[C]] = defaultdict(list)
        self.is_closed = False
        self.connections: set[C] = set()

    @abstractmethod
    async def _connect(self, origin: Origin, limit: float) -> C: ...

    async def send(self, origin: Origin, message: bytes, limit: float) -> Reply:
        """Sends a request once. The response must arrive within `limit` seconds."""
        began, idle = time.monotonic(), self._idle[origin]
        connection = self._take(idle, began - KEEPALIVE)
        if connection is None:
            connection = await self._connect(origin, limit)
            self.connections.add(connection)
        try:
            reply = await connection.exchange(message, began + limit)
        except BaseException:
            # The response may still arrive, and must not reach another call.
            self._discard(connection)
            raise
        if connection.is_reusable and len(idle) < MAX_IDLE and not self.is_closed:
            connection.idle_since = time.monotonic()
            idle.append(connection)
        else:
            self._discard(connection)
        return reply

    def _take(self, idle: list[C], oldest: float) -> C | None:
        """Returns a usable connection that became idle after `oldest`, and closes the others that it meets."""
        while True:
            try:
                # The newest is first choice. But those that a burst has left behind must expire, too.
                connection = idle.pop(0 if idle[0].idle_since <= oldest else -1)
            except IndexError:
                return None
            if connection.idle_since > oldest and not connection.is_stale():
                return connection
            self._discard(connection)

    def _discard(self, connection: C) -> None:
        self.connections.discard(connection)
        connection.close()

    def close(self) -> None:
        self.is_closed = True
        for idle in list(self._idle.values()):
            self._take(idle, float("inf"))
        for connection in list(self.connections):
            connection.interrupt()

    def disown(self) -> None:
        """Leaves all connections to the parent of this process."""
        self.is_closed = True
        for connection in list(self.connections):
            connection.disown()


def readable_check(descriptor: int) -> Callable[[], object]:
    """Returns a function whose result is true if a socket is readable. It never blocks."""
    if not hasattr(select, "poll"):
        # Windows and eventlet. Elsewhere, `select` would fail for descriptors above 1023.
        return lambda: select.select([descriptor], [], [], 0)[0]
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return functools.partial(poll.poll, 0)
