"""Direct connections of both clients, against servers that send prepared bytes."""

import asyncio
import contextlib
import functools
import http.client
import os
import socket
import socketserver
import threading
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from willow_client import AsyncClient, Client, NoAnswerError, ReplyError, RetryPolicy, ServerError, testing
from willow_client._transport.http.messages import ResponseReader

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n1\r\n4\r\n1\r\n2\r\n"
CLOSE = b"<close>"
"""At the end of a response, this closes the connection."""


def ok(number: int, headers: bytes = b"") -> bytes:
    return OK + headers + b"Content-Length: %d\r\n\r\n%d" % (len(str(number)), number)


class Scripted(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.responses: list[bytes] = []
        self.lines: list[str] = []
        self.headers: list[http.client.HTTPMessage] = []
        self.connections: list[socket.socket] = []
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    @property
    def were_direct(self) -> list[bool]:
        return [headers["User-Agent"] == "willow-python" for headers in self.headers]


class Handler(socketserver.StreamRequestHandler):
    server: Scripted

    def handle(self) -> None:
        self.server.connections.append(self.connection)
        with contextlib.suppress(OSError):
            while line := self.rfile.readline():
                headers = http.client.parse_headers(self.rfile)
                response = b"" if b"/silent" in line else self.server.responses.pop(0)
                self.server.headers.append(headers)
                self.server.lines.append(line.decode().removesuffix(" HTTP/1.1\r\n"))
                self.wfile.write(response.removesuffix(CLOSE))
                if response.endswith(CLOSE):
                    return
                self.rfile.read(int(headers.get("Content-Length", 0)))


class Caller:
    """Either client, without retries. The event loop runs only during a call."""

    def __init__(self, runner: asyncio.Runner | None, url: str) -> None:
        self._runner, self.url = runner, url
        self.options: dict[str, Any] = {"retry": RetryPolicy(attempts=1), "timeout": 3600}

    @functools.cached_property
    def client(self) -> Any:
        return (AsyncClient if self._runner else Client)(self.url, **self.options)

    def finish(self, result: Any) -> Any:
        return self._runner.run(result) if self._runner else result

    def get(self, name: str = "a", **fields: object) -> Any:
        return self.finish(self.client._with(**fields).queue(name).get())

    def close(self) -> None:
        self.finish(self.client.aclose() if self._runner else self.client.close())


@pytest.fixture
def scripted(monkeypatch: pytest.MonkeyPatch) -> Iterator[Scripted]:
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with Scripted() as server:
        yield server
        server.shutdown()


@pytest.fixture(params=["blocking", "async"])
def caller(request: pytest.FixtureRequest, scripted: Scripted) -> Iterator[Caller]:
    with asyncio.Runner() as runner:
        made = Caller(runner if request.param == "async" else None, scripted.url)
        yield made
        made.close()


RESPONSES = {
    "length": (ok(42), 1),
    "chunks": (CHUNKED + b"0\r\nTrailer: x\r\n\r\n", 1),
    "interim": (b"HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n" + ok(42), 1),
    "large": (OK + b"Content-Length: 300002\r\n\r\n4" + b"2".ljust(300_001), 1),
    "announced close": (ok(42, b"Connection: close\r\n"), 2),
    "until close": (b"HTTP/1.0 200 OK\r\n\r\n42" + CLOSE, 2),
    "surplus response": (ok(42) + ok(13), 2),
    "surplus bytes": (ok(42) + b"junk", 2),
}


@pytest.mark.parametrize(("response", "count"), RESPONSES.values(), ids=RESPONSES)
def test_a_connection_is_reused_if_that_is_safe(
    caller: Caller, scripted: Scripted, response: bytes, count: int
) -> None:
    scripted.responses = [response, ok(7)]
    assert [caller.get(), caller.get()] == [42, 7]
    assert len(scripted.connections) == count and scripted.were_direct == [True, True]


def test_a_response_can_arrive_byte_by_byte() -> None:
    reader = ResponseReader()
    for response in (ok(42), RESPONSES["chunks"][0], RESPONSES["interim"][0]):
        response = response.replace(OK, OK + b"Retry-After: 12\r\n")
        *early, reply = [reader.feed(bytes([byte])) for byte in response]
        assert not any(early) and reply and (reply.body, reply.header(b"retry-after")) == (b"42", "12")


BROKEN = {
    "nothing": (CLOSE, "without a complete response"),
    "truncated head": (OK + CLOSE, "without a complete response"),
    "truncated body": (ok(42)[:-1] + CLOSE, "without a complete response"),
    "truncated chunks": (CHUNKED + CLOSE, "without a complete response"),
    "other protocol": (b"-ERR unknown command\r\n", "not valid HTTP"),
    "endless head": (OK + b"X: y\r\n" * 20_000, "headers are too large"),
}


@pytest.mark.parametrize(("response", "message"), BROKEN.values(), ids=BROKEN)
def test_a_broken_response_fails_one_call(caller: Caller, scripted: Scripted, response: bytes, message: str) -> None:
    scripted.responses = [response, ok(7)]
    with pytest.raises(ServerError, match=message):
        caller.get()
    assert caller.get() == 7


def test_a_response_has_a_maximum_size(caller: Caller, scripted: Scripted, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("willow_client._transport.runtime.MAX_REPLY", 200_000)
    scripted.responses = [RESPONSES["large"][0]]
    with pytest.raises(ReplyError, match="too large"):
        caller.get()


def test_an_early_refusal_of_a_large_body_is_reported(caller: Caller, scripted: Scripted) -> None:
    # asyncio stops reading after a failed write, so there the outcome of a reset would depend on timing.
    end = CLOSE if isinstance(caller.client, Client) else b""
    scripted.responses = [b"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" + end]
    with pytest.raises(ReplyError, match="status 413"):
        caller.finish(caller.client.queue("a").enqueue(key_values={"a": 1}, data="x" * 8_000_000))


@pytest.mark.parametrize("cause", ["closed", "408", "expired"])
def test_a_stale_connection_costs_no_attempt(
    caller: Caller, scripted: Scripted, monkeypatch: pytest.MonkeyPatch, cause: str
) -> None:
    scripted.responses = [ok(1), ok(2)]
    caller.get()
    if cause == "closed":
        scripted.connections[0].shutdown(socket.SHUT_RDWR)
    elif cause == "408":
        scripted.connections[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        scripted.connections[0].sendall(b"HTTP/1.1 408 Timeout\r\nContent-Length: 0\r\n\r\n")
    else:
        monkeypatch.setattr("willow_client._transport.http.pool.KEEPALIVE", 0)
    assert caller.get() == 2 and len(scripted.connections) == 2


def test_a_timeout_discards_its_connection(caller: Caller, scripted: Scripted) -> None:
    scripted.responses = [ok(1), ok(2)]
    caller.get()
    with pytest.raises(NoAnswerError):
        caller.get("silent", timeout=0.02)
    assert caller.get() == 2 and len(scripted.connections) == 2


@pytest.mark.asyncio
async def test_a_cancelled_call_closes_its_connection(scripted: Scripted) -> None:
    async with AsyncClient(scripted.url, timeout=3600) as client:
        call = asyncio.create_task(client.queue("silent").get())
        await asyncio.to_thread(testing.wait_until, lambda: bool(scripted.lines), "the request")
        call.cancel()
        await asyncio.to_thread(testing.wait_until, lambda: scripted.connections[0].fileno() < 0, "the disconnect")


def test_a_closed_client_has_no_connections(caller: Caller, scripted: Scripted) -> None:
    scripted.responses = [ok(1)]
    caller.get()
    caller.close()
    testing.wait_until(lambda: scripted.connections[0].fileno() < 0, "the disconnect")
    with pytest.raises(RuntimeError, match="closed"):
        caller.get()


def test_failover_keeps_the_request_id(caller: Caller, scripted: Scripted) -> None:
    scripted.responses = [CLOSE, ok(7)]
    with socket.socket() as down:
        down.bind(("127.0.0.1", 0))
        caller.url = f"http://127.0.0.1:{down.getsockname()[1]},{scripted.url}/one,{scripted.url}/zwö/"
        caller.options = {"timeout": 600, "attempt_timeout": 600, "retry": RetryPolicy(patience=600)}
        assert caller.finish(caller.client.queues.create(name="a")) == 7
    assert scripted.lines == ["POST /one/v1/queues", "POST /zw%C3%B6/v1/queues"]
    first, second = (headers["Idempotency-Key"] for headers in scripted.headers)
    assert first and first == second


def test_line_breaks_never_reach_the_wire(caller: Caller, scripted: Scripted) -> None:
    scripted.responses = [ok(1)]
    with pytest.raises(ServerError, match="Willow-Client contains a line break"):
        caller.finish(caller.client._with(name="a\r\nb").queue("a").get())
    caller.get("a\r\n b")
    assert scripted.lines == ["GET /v1/queues/a%0D%0A%20b"]


@pytest.mark.parametrize("variable", ["HTTP_PROXY", "all_proxy"])
@pytest.mark.parametrize("is_exempt", [False, True])
def test_proxy_variables_apply(
    caller: Caller, scripted: Scripted, monkeypatch: pytest.MonkeyPatch, variable: str, is_exempt: bool
) -> None:
    monkeypatch.setenv(variable, scripted.url)
    monkeypatch.setenv("NO_PROXY", "127.0.0.1" if is_exempt else "")
    scripted.responses = [ok(1)]
    assert caller.get() == 1 and scripted.were_direct == [is_exempt]
    assert scripted.lines == [f"GET {'' if is_exempt else scripted.url}/v1/queues/a"]


def test_https_asks_a_proxy_for_a_tunnel(caller: Caller, scripted: Scripted, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HTTPS_PROXY", scripted.url)
    caller.url = scripted.url.replace("http", "https")
    scripted.responses = [b"HTTP/1.1 407 Login\r\nContent-Length: 0\r\n\r\n"]
    with pytest.raises(ServerError, match="407"):
        caller.get()
    assert scripted.lines == [scripted.url.replace("http://", "CONNECT ")]


def test_a_load_balancer_gets_its_cookie_back(caller: Caller, scripted: Scripted) -> None:
    scripted.responses = [ok(1, b"Set-Cookie: node=2; Path=/\r\n"), ok(2)]
    assert [caller.get(), caller.get()] == [1, 2]
    assert scripted.headers[1]["Cookie"] == "node=2"


def test_a_mock_of_httpx_gets_all_requests_while_it_is_active(caller: Caller, scripted: Scripted) -> None:
    scripted.responses = [ok(1), ok(3)]
    mock = httpx.MockTransport(lambda _: httpx.Response(200, json=2))
    assert caller.get() == 1
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(httpx.HTTPTransport, "handle_request", lambda _, sent: mock.handle_request(sent))
        patch.setattr(httpx.AsyncHTTPTransport, "handle_async_request", mock.handle_async_request)
        assert [caller.get(), caller.get(is_traced=False)] == [2, 2]
    assert caller.get() == 3 and scripted.were_direct == [True, True]
