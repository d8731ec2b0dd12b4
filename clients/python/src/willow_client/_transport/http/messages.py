"""Encodes requests and collects responses, without I/O. Errors have the types of httpx, as on the other route."""

from __future__ import annotations

from typing import NoReturn

import httptools
import httpx

from ..runtime import Reply, Request, check_size

MAX_HEAD = 100 * 1024
"""How many bytes a response can have before its body."""


class Origin:
    """The address of a server, parsed once."""

    def __init__(self, url: httpx.URL) -> None:
        self.has_tls = url.scheme == "https"
        self.host = url.raw_host.decode()
        self.port = url.port if url.port is not None else 443 if self.has_tls else 80
        self._prefix = url.raw_path.decode().rstrip("/")
        self._headers = f"Host: {url.netloc.decode()}\r\nUser-Agent: willow-python\r\nAccept-Encoding: identity\r\n"

    def encode(self, request: Request) -> bytes:
        """Returns the whole request, so that one write can send it."""
        head = f"{request.method} {self._prefix}{request.target} HTTP/1.1\r\n{self._headers}"
        for name, value in request.headers.items():
            if "\r" in value or "\n" in value or "\0" in value:
                raise httpx.LocalProtocolError(f"the header {name} contains a line break or NUL; remove it")
            head += f"{name}: {value}\r\n"
        if request.body or request.method != "GET":
            head += f"Content-Length: {len(request.body)}\r\n"
        return f"{head}\r\n".encode("ascii") + request.body


class ResponseReader:
    """Reads the responses of one connection. The parser calls the `on_` methods."""

    def __init__(self) -> None:
        self._headers: list[tuple[bytes, bytes]] = []
        self._parts: list[bytes] = []
        self._status = self._size = 0
        self._reply: Reply | None = None
        self.is_reusable = False
        """Whether the connection can carry another request after the last response."""
        self.on_body = self._parts.append
        self._parser = httptools.HttpResponseParser(self)

    def feed(self, data: bytes | memoryview) -> Reply | None:
        """Returns the response once it is complete."""
        self._size += len(data)
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            self.is_reusable = False
            if self._reply is None:
                raise httpx.RemoteProtocolError(
                    f"the response is not valid HTTP ({error}); check the port, and whether the server needs https://"
                ) from error
        if self._size > MAX_HEAD:
            check_size(self._size)
            if self._reply is None and self._status < 200:
                raise httpx.RemoteProtocolError("the response headers are too large")
        reply, self._reply = self._reply, None
        if reply is not None:
            self._size = 0
        return reply

    def feed_eof(self) -> Reply:
        """Returns a response that ends with its connection (RFC 9112, 6.3). Any other one is truncated."""
        self.is_reusable = False
        has_length = any(name.lower() in (b"content-length", b"transfer-encoding") for name, _ in self._headers)
        if self._status < 200 or has_length:
            raise httpx.RemoteProtocolError("the server closed the connection without a complete response")
        return Reply(self._status, self._headers, b"".join(self._parts))

    def on_message_begin(self) -> None:
        # The next request would take a surplus response for its own.
        self.is_reusable = False

    def on_header(self, name: bytes, value: bytes) -> None:
        self._headers.append((name, value))

    def on_headers_complete(self) -> None:
        self._status = self._parser.get_status_code()

    def on_message_complete(self) -> None:
        if self._status >= 200 and self._reply is None:
            self._reply = Reply(self._status, self._headers, b"".join(self._parts))
            self.is_reusable = self._parser.should_keep_alive()
        self._status, self._headers = 0, []
        self._parts.clear()


def raise_connect_error(error: OSError) -> NoReturn:
    """These types tell the retry policy that nothing was sent."""
    if isinstance(error, TimeoutError):
        raise httpx.ConnectTimeout("connecting timed out") from error
    raise httpx.ConnectError(str(error) or type(error).__name__) from error
