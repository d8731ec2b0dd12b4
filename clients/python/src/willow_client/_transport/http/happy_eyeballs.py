"""Connects to the first address of a host that responds (RFC 8305). asyncio can do this itself, but uvloop cannot."""

from __future__ import annotations

import asyncio
import itertools
import socket
from typing import Any

NEXT_ADDRESS_DELAY = 0.25
"""After how many seconds the next address of a host is tried in parallel."""


async def open_socket(host: str, port: int) -> socket.socket:
    addresses = interleaved(await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM))
    attempts: set[asyncio.Task[socket.socket]] = set()
    errors: list[str] = []
    try:
        while addresses or attempts:
            if addresses:
                attempts.add(asyncio.create_task(connect(*addresses.pop(0))))
            delay = NEXT_ADDRESS_DELAY if addresses else None
            for attempt in (await asyncio.wait(attempts, timeout=delay, return_when=asyncio.FIRST_COMPLETED))[0]:
                attempts.remove(attempt)
                try:
                    return attempt.result()
                except OSError as error:
                    errors.append(str(error))
        raise OSError("; ".join(dict.fromkeys(errors)) or f"{host} has no address")
    finally:
        for attempt in attempts:
            if not attempt.cancel() and not attempt.cancelled() and not attempt.exception():
                attempt.result().close()


def interleaved(addresses: list[Any]) -> list[Any]:
    """Alternates between IPv6 and IPv4, so that a broken route of one family costs a single delay."""
    families: dict[int, list[Any]] = {}
    for address in addresses:
        families.setdefault(address[0], []).append(address)
    return [address for turn in itertools.zip_longest(*families.values()) for address in turn if address]


async def connect(family: int, kind: int, protocol: int, _name: str, address: Any) -> socket.socket:
    opened = socket.socket(family, kind, protocol)
    try:
        opened.setblocking(False)
        await asyncio.get_running_loop().sock_connect(opened, address)
    except BaseException:
        opened.close()
        raise
    return opened
