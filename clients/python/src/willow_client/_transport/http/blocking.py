"""Direct connections for threads."""

from __future__ import annotations

import contextlib
import socket
import time

import httpx

from ..runtime import CONNECT_TIMEOUT, Reply
from .messages import Origin, ResponseReader, raise_connect_error
from .pool import Connection, Pool, readable_check

READ_SIZE = 64 * 1024

TIMEOUT_SLACK = 0.01
"""By how many seconds a timeout may be late. This saves the system call that changes it."""


class BlockingConnection(Connection):
    def __init__(self, connected: socket.socket) -> None:
        self._socket, self._reader = connected, ResponseReader()
        self._is_readable = readable_check(connected.fileno())
        self._timeout = 0.0

    async def exchange(self, message: bytes, end: float) -> Reply:
        is_sent, reply = True, None
        try:
            self._set_deadline(end)
            try:
                self._socket.sendall(message)
            except TimeoutError:
                raise
            except OSError:
                # A server may reject a large body and close the connection. Its response has the reason.
                is_sent = False
            while reply is None:
                self._set_deadline(end)
                data = self._socket.recv(READ_SIZE)
                reply = self._reader.feed(data) if data else self._reader.feed_eof()
        except TimeoutError:
            raise
        except OSError as error:
            raise httpx.ReadError(str(error)) from error
        self.is_reusable = is_sent and self._reader.is_reusable
        return reply

    def _set_deadline(self, end: float) -> None:
        left = end - time.monotonic()
        if left <= 0:
            raise TimeoutError
        if not left <= self._timeout <= left + TIMEOUT_SLACK:
            self._timeout = left + TIMEOUT_SLACK / 2
            self._socket.settimeout(self._timeout)

    def is_stale(self) -> bool:
        return bool(self._is_readable())

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._socket.close()

    def interrupt(self) -> None:
        # The method of `SSLSocket` would turn TLS off while another thread may be writing.
        with contextlib.suppress(OSError):
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def disown(self) -> None:
        self.close()


class BlockingPool(Pool[BlockingConnection]):
    async def _connect(self, origin: Origin, limit: float) -> BlockingConnection:
        try:
            connected = socket.create_connection((origin.host, origin.port), min(limit, CONNECT_TIMEOUT))
            try:
                connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if origin.has_tls:
                    connected = self._tls.wrap_socket(connected, server_hostname=origin.host)
                return BlockingConnection(connected)
            except BaseException:
                connected.close()
                raise
        except OSError as error:
            raise_connect_error(error)
