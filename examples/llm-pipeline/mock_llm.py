"""A mock LLM provider that enforces its limits by its own clock. It knows nothing about Willow.

    POST /summaries  {"tenant", "text", "attempt"} ──► {"summary", "tokens"}, or 429 with Retry-After
    GET /calls       the log of all calls

It prints its URL. One character is one token.
"""

import argparse
import asyncio
import contextlib
import hashlib
import json
import math
import random
import time
from collections import Counter, defaultdict, deque
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Literal

import provider

LATENCY = (0.01, 0.04)
"""The shortest and the longest call, in seconds."""

Outcome = Literal["answered", "abandoned", "hung", "overloaded", "over_concurrency", "over_tokens"]


@dataclass
class Call:
    """An entry of the log."""

    arrived: float
    tenant: str
    summary: str
    """Identifies the page."""
    attempt: int
    tokens: int
    outcome: Outcome = "abandoned"


@dataclass
class Response:
    status: HTTPStatus
    body: object
    headers: str = ""

    def encode(self) -> bytes:
        body = json.dumps(self.body)
        status = f"HTTP/1.1 {self.status.value} {self.status.phrase}"
        return f"{status}\r\n{self.headers}Content-Length: {len(body)}\r\n\r\n{body}".encode()


def summary_of(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


class Limits:
    """Exact concurrency limits, and an exact sliding window for the tokens of each tenant."""

    def __init__(self) -> None:
        self._running: Counter[str] = Counter()
        self._tokens: Counter[str] = Counter()
        self._windows: defaultdict[str, deque[Call]] = defaultdict(deque)

    def refusal(self, call: Call) -> tuple[Outcome, float] | None:
        """Returns the limit that the call exceeds, and the seconds after which to retry."""
        window = self._windows[call.tenant]
        while window and window[0].arrived <= call.arrived - provider.WINDOW:
            self._tokens[call.tenant] -= window.popleft().tokens
        if self._tokens[call.tenant] + call.tokens > provider.TENANT_TOKENS:
            oldest = window[0] if window else call
            return "over_tokens", oldest.arrived + provider.WINDOW - call.arrived
        is_account_full = self._running.total() >= provider.ACCOUNT_CONCURRENCY
        if is_account_full or self._running[call.tenant] >= provider.TENANT_CONCURRENCY:
            return "over_concurrency", 1
        return None

    def begin(self, call: Call) -> None:
        self._running[call.tenant] += 1
        self._tokens[call.tenant] += call.tokens
        self._windows[call.tenant].append(call)

    def end(self, call: Call) -> None:
        self._running[call.tenant] -= 1


class MockLlm:
    def __init__(self, unlucky_tenant: str, fault_every: int) -> None:
        self._unlucky_tenant, self._fault_every = unlucky_tenant, fault_every
        self._unlucky_calls = 0
        self._limits = Limits()
        self._log: list[Call] = []

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answers the requests of one connection."""
        with contextlib.closing(writer), contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
            while True:
                request, _, body = await provider.read_message(reader)
                if request.startswith("POST /summaries "):
                    response = await self._summarize(json.loads(body), reader)
                elif request.startswith("GET /calls "):
                    response = Response(HTTPStatus.OK, [vars(call) for call in self._log])
                else:
                    response = Response(HTTPStatus.NOT_FOUND, {"error": "use POST /summaries or GET /calls"})
                writer.write(response.encode())
                await writer.drain()

    async def _summarize(self, request: dict[str, Any], connection: asyncio.StreamReader) -> Response:
        text = request["text"]
        call = Call(time.monotonic(), request["tenant"], summary_of(text), request["attempt"], tokens=len(text))
        self._log.append(call)
        # Limits come first, so that an injected fault never hides a violation.
        if refusal := self._limits.refusal(call):
            return refuse(call, *refusal)
        fault = self._fault(call)
        if fault == "overloaded":
            return refuse(call, fault, 1)
        call.outcome = fault or call.outcome
        self._limits.begin(call)
        try:
            await generate(connection, None if fault == "hung" else random.uniform(*LATENCY))
        finally:
            self._limits.end(call)
        call.outcome = "answered"
        return Response(HTTPStatus.OK, {"summary": call.summary, "tokens": call.tokens})

    def _fault(self, call: Call) -> Outcome | None:
        """Of four faults, three are calls that hang, and one is an overload."""
        if call.tenant != self._unlucky_tenant:
            return None
        self._unlucky_calls += 1
        number, rest = divmod(self._unlucky_calls, self._fault_every)
        if rest:
            return None
        return "overloaded" if number % 4 == 2 else "hung"


def refuse(call: Call, outcome: Outcome, retry_after: float) -> Response:
    call.outcome = outcome
    return Response(HTTPStatus.TOO_MANY_REQUESTS, {"error": outcome}, f"Retry-After: {math.ceil(retry_after)}\r\n")


async def generate(connection: asyncio.StreamReader, seconds: float | None) -> None:
    """Takes this long, or for ever, unless the caller disconnects."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await connection.read()
        raise ConnectionResetError


async def main() -> None:
    parser = argparse.ArgumentParser(description="A mock LLM provider that enforces its own limits.")
    parser.add_argument("--unlucky-tenant", default="", help="the tenant that gets hung calls and overloads")
    parser.add_argument("--fault-every", type=int, default=500, help="the number of its calls per fault")
    options = parser.parse_args()
    server = await asyncio.start_server(MockLlm(options.unlucky_tenant, options.fault_every).serve, "127.0.0.1", 0)
    print(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main())
