"""Direct connections for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import time
from typing import Any, cast

import httpx

from ..runtime import CONNECT_TIMEOUT, Reply
from .happy_eyeballs import open_socket
from .messages import Origin, ResponseReader, raise_connect_error
from .pool import Connection, Pool, readable_check

READ_SIZE = 16 * 1024


class AsyncConnection(asyncio.BufferedProtocol, Connection):
    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._reader, self._buffer = ResponseReader(), memoryview(bytearray(READ_SIZE))
        self._response: asyncio.Future[Reply] | None = None
        self._is_open = False
        self._end = self._timer_end = 0.0
        self._timer: asyncio.TimerHandle | None = None
        """It outlives its request, so that a series of quick requests shares one timer."""

    async def exchange(self, message: bytes, end: float) -> Reply:
        if not self._is_open:
            raise httpx.ConnectError("the server closed the new connection")
        self._response, self._end = self._loop.create_future(), end
        self._transport.write(message)
        if self._timer is None or end < self._timer_end:
            self._start_timer()
        try:
            reply = await self._response
        finally:
            self._response = None
        # A server may respond before it has read the whole request.
        self.is_reusable = self._is_open and self._reader.is_reusable and not self._transport.get_write_buffer_size()
        return reply

    def _start_timer(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer_end = self._end
        self._timer = self._loop.call_later(self._end - time.monotonic(), self._check_deadline)

    def _check_deadline(self) -> None:
        self._timer = None
        if self._response is None:
            return
        if self._end > self._timer_end:
            self._start_timer()
        else:
            self._fail(TimeoutError())

    def _fail(self, error: Exception) -> None:
        if self._response and not self._response.done():
            self._response.set_exception(error)
        self.close()

    def is_stale(self) -> bool:
        # The event loop may have been blocked or stopped since the last request.
        return not self._is_open or self._transport.is_closing() or bool(self._is_readable())

    def close(self) -> None:
        if self._timer:
            self._timer.cancel()
        if self._is_open:
            self._is_open = False
            # The garbage collector can end a request whose event loop is closed.
            with contextlib.suppress(RuntimeError):
                self._transport.abort()

    def interrupt(self) -> None:
        self._fail(httpx.ReadError("the client was closed"))

    def disown(self) -> None:
        # Closing the transport would change the selector that both processes share. Left alone, it would read the
        # responses of the parent if this loop ran again. So its descriptor gets a socket that never has data.
        if self._is_open and not self._transport.is_closing():
            with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as silent:
                silent.setblocking(False)
                os.dup2(silent.fileno(), self._descriptor, inheritable=False)
        self._is_open = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._descriptor: int = transport.get_extra_info("socket").fileno()
        self._is_readable = readable_check(self._descriptor)
        self._is_open = True

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self._response is None or self._response.done():
            # No request waits for this. Some proxies send a 408 before they close an idle connection.
            self.close()
            return
        try:
            if reply := self._reader.feed(self._buffer[:nbytes]):
                self._response.set_result(reply)
        except (httpx.RemoteProtocolError, ValueError) as error:
            self._fail(error)

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_open = False
        if exc:
            self._fail(httpx.ReadError(str(exc) or type(exc).__name__))
        elif self._response and not self._response.done():
            try:
                self._response.set_result(self._reader.feed_eof())
            except httpx.RemoteProtocolError as error:
                self._fail(error)


class AsyncPool(Pool[AsyncConnection]):
    async def _connect(self, origin: Origin, limit: float) -> AsyncConnection:
        loop = asyncio.get_running_loop()
        options: dict[str, Any] = {"ssl": self._tls, "server_hostname": origin.host} if origin.has_tls else {}
        try:
            async with asyncio.timeout(min(limit, CONNECT_TIMEOUT)):
                if origin.host.replace(".", "").isdecimal():
                    options |= {"host": origin.host, "port": origin.port}
                else:
                    options["sock"] = await open_socket(origin.host, origin.port)
                return (await loop.create_connection(AsyncConnection, **options))[1]
        except OSError as error:
            raise_connect_error(error)
