"""Servers that are not Willow."""

import json
import math
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import httpx
import pytest

from willow_client import Client, RetryPolicy
from willow_client._transport.clock import now

Answer = Callable[[httpx.Request], httpx.Response]
QUICK = RetryPolicy(first_delay=0.001, max_delay=0.01)


def refuses(code: str, status: int, **facts: Any) -> Answer:
    problem = {"code": code, "status": status, "detail": "", "retryable": True} | facts
    return lambda _: httpx.Response(status, json=problem)


def answers(body: Any) -> Answer:
    return lambda _: httpx.Response(200, json=body)


def fails(error: type[httpx.TransportError]) -> Answer:
    def fail(request: httpx.Request) -> httpx.Response:
        raise error("it failed", request=request)

    return fail


class Fake:
    """Servers that give these answers, one after the other. The last one stays."""

    def __init__(self, *answers: Answer) -> None:
        self.answers = list(answers)
        self.seen: list[httpx.Request] = []

    def __call__(self, request: httpx.Request) -> httpx.Response:
        self.seen.append(request)
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        return answer(request)

    def client(self, servers: str = "http://a", **options: Any) -> Client:
        return Client(servers, http=httpx.Client(transport=httpx.MockTransport(self)), **{"retry": QUICK, **options})

    @property
    def keys(self) -> set[str | None]:
        return {request.headers.get("Idempotency-Key") for request in self.seen}


class LockServer:
    """Grants a lock for a short time, and renews it until it has another answer for heartbeats."""

    def __init__(self, lease_ms: int) -> None:
        self.lease_ms = lease_ms
        self.heartbeat = answers({"expires_in_ms": lease_ms})

    def __call__(self, request: httpx.Request) -> httpx.Response:
        if request.url.path == "/v1/locks":
            return httpx.Response(
                200, json={"session": "s", "expires_in_ms": self.lease_ms, "locks": [{"lock": "l", "token": 7}]}
            )
        return self.heartbeat(request) if request.url.path.endswith("heartbeat") else httpx.Response(200, json={})


class Clock:
    """The clock of the client. It goes on by itself, and can be moved forward, as if the computer had slept."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.slept = 0.0
        self._real, self._stopped_at = time.clock_gettime, 0
        monkeypatch.setattr(time, "clock_gettime", lambda clock: (self._stopped_at or self._real(clock)) + self.slept)
        monkeypatch.setattr("willow_client._leases.lease.POLL_PAUSE", 0.01)

    def stop(self) -> None:
        """From now on, only `slept` moves the clock."""
        self._stopped_at = math.ceil(now() - self.slept)


class ConnectionServer(ThreadingHTTPServer):
    """Answers each request with the number of its connection. It has a network."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), ConnectionHandler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()


class ConnectionHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        body = json.dumps({"connection": self.client_address[1], "client": self.headers["Willow-Client"]}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None: ...
