"""Signals from the responses and exceptions of real HTTP libraries."""

import asyncio
import errno
import pickle
import socket
import threading
import urllib.request
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import aiohttp
import httpx
import pytest
import requests

from willow_client import Down, Overloaded, ServerError, Signal, signal_from

Get = Callable[[str, bool], object]
"""Takes a URL, and whether to raise for an error status."""


class Status(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(int(self.path[1:]))
        self.send_header("retry-after", "7")
        self.send_header("content-length", "0")
        self.end_headers()


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), Status) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def with_httpx(url: str, raises: bool) -> object:
    response = httpx.get(url, trust_env=False, verify=False, timeout=60)
    return response.raise_for_status() if raises else response


def with_async_httpx(url: str, raises: bool) -> object:
    async def get() -> httpx.Response:
        async with httpx.AsyncClient(trust_env=False, verify=False, timeout=60) as client:
            return await client.get(url)

    response = asyncio.run(get())
    return response.raise_for_status() if raises else response


def with_requests(url: str, raises: bool) -> object:
    with requests.Session() as session:
        session.trust_env = False
        response = session.get(url)
    if raises:
        response.raise_for_status()
    return response


def with_aiohttp(url: str, raises: bool) -> object:
    async def get() -> object:
        async with aiohttp.ClientSession(raise_for_status=raises) as session, session.get(url) as response:
            return response

    return asyncio.run(get())


def with_urllib(url: str, _: bool) -> object:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
        return response


def described(signal: Signal | None) -> object:
    return signal and (type(signal), signal.retry_after)


@pytest.mark.parametrize("get", [with_httpx, with_async_httpx, with_requests, with_aiohttp, with_urllib])
def test_libraries(get: Get, url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def derive(url: str, raises: bool = False) -> object:
        try:
            return described(signal_from(get(url, raises)))
        except TypeError:
            raise
        except Exception as error:
            return described(signal_from(error))

    for raises in (False, True):
        found = [derive(f"{url}/{status}", raises) for status in (200, 429, 500, 502, 503, 504)]
        assert found == [None, (Overloaded, 7), None, (Down, 7), (Overloaded, 7), (Down, 7)]
    with socket.socket() as reserved:
        # It does not listen, so connections are refused.
        reserved.bind(("127.0.0.1", 0))
        assert derive(f"http://127.0.0.1:{reserved.getsockname()[1]}") == (Down, None)

    def fail(*_: object, **__: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    assert derive("http://partner.invalid") == (Down, None)


def test_retry_after() -> None:
    def delay(text: str) -> float | None:
        signal = signal_from(429, {"Retry-After": text})
        assert signal
        return signal.retry_after

    assert [delay(text) for text in ("30", " 0.25 ", "9" * 400)] == [30, 0.25, 3600]
    nonsense = [
        "",
        "0",
        "-1",
        "soon",
        "nan",
        "inf",
        "1e3",
        "Sun, 06 Nov 1994 08:49:37 GMT",
        "Sun, 36 Nov 2994 08:49:37",
    ]
    assert [delay(text) for text in nonsense] == [None] * len(nonsense)
    later = datetime.now(UTC) + timedelta(minutes=30)
    for text in (format_datetime(later, usegmt=True), later.ctime()):
        assert 900 < (delay(text) or 0) <= 1800


def test_only_unavailable_services_are_down() -> None:
    unreachable, wrapped, bug, own = OSError(errno.EHOSTUNREACH, ""), RuntimeError(), KeyError(), ServerError("")
    wrapped.__cause__ = own.__cause__ = bug.__context__ = unreachable
    for error in (unreachable, wrapped, ExceptionGroup("", [ValueError(), wrapped])):
        assert isinstance(signal_from(error), Down)
    assert [signal_from(error) for error in (bug, own, TimeoutError(), ConnectionResetError())] == [None] * 4


def test_a_signal_is_checked_and_can_be_pickled() -> None:
    copy = pickle.loads(pickle.dumps(signal_from(503, [("retry-after", "2")], limit="partner")))
    assert (type(copy), copy.retry_after, copy.limit) == (Overloaded, 2, "partner")
    invalid: list[Any] = [-1, float("nan"), "30s"]
    for retry_after in invalid:
        with pytest.raises(ValueError, match="give a number of seconds"):
            Down(retry_after)
    with pytest.raises(ValueError, match="give the name of a rule"):
        Down(limit="x" * 257)
    with pytest.raises(TypeError, match="a str has no HTTP status"):
        signal_from("429")
