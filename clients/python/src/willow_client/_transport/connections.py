"""Lets a client of httpx go on without the connections of another process or event loop.

If two processes use one connection, each may read the response to the other one. httpx has no calls for this, so a new
version may not allow it. Then, these functions say so.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, TypeAlias

import httpx

if TYPE_CHECKING:
    import httpcore

Pool: TypeAlias = "httpcore.ConnectionPool | httpcore.AsyncConnectionPool"


def pools(http: httpx.Client | httpx.AsyncClient) -> list[Pool]:
    """Returns the connection pools of a client, also those of transports inside others."""
    import httpcore

    found: list[Pool] = []
    transports: list[object] = [http._transport, *http._mounts.values()]
    for transport in transports:
        for part in getattr(transport, "__dict__", {}).values():
            if isinstance(part, httpcore.ConnectionPool | httpcore.AsyncConnectionPool) and part not in found:
                found.append(part)
            elif isinstance(part, httpx.BaseTransport | httpx.AsyncBaseTransport) and part not in transports:
                transports.append(part)
    return found


def forget(http: httpx.Client | httpx.AsyncClient) -> bool:
    """Lets a client open new connections. Returns whether this worked."""
    try:
        for pool in pools(http):
            # This closes only the copies of this process. An event loop would also change the selector that it shares
            # with its copy in the parent process, so its connections stay open.
            for connection in pool.connections:
                if close := getattr(connection, "close", None):
                    close()
            inside: Any = pool
            inside._connections.clear()
            inside._requests[:] = [request for request in inside._requests if not request.is_queued()]
            # Another thread may have had the lock during the fork.
            inside._optional_thread_lock = type(inside._optional_thread_lock)()
    except Exception:
        return False
    return True


async def close(http: httpx.AsyncClient) -> None:
    """Closes the connections of a client, which can then open new ones."""
    with contextlib.suppress(ImportError, AttributeError):
        for pool in pools(http):
            await pool.aclose()  # type: ignore[union-attr]
