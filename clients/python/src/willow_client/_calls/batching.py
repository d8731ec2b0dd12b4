"""Sends small calls that are ready at the same moment in one `POST /v1/calls`.

This is below the retries: a batch carries one attempt of each call, and each call gets what it would have got alone.

Only calls about the same queue, or about none, share a request. A request is as slow as its slowest call, and a queue
can have nodes of its own. If these are down, they must not hold up the calls of other queues, or of locks.
"""

from __future__ import annotations

import json
import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import httpx

from .._policy import BATCH_MAX_BYTES, BATCH_MAX_CALL_BYTES, BATCH_MAX_CALLS, BATCH_PAUSE
from .._transport.clock import now
from .._transport.event import Event
from .._transport.runtime import Reply, Request, Runtime
from .batcher import MAX_DELAY, Batcher, Bounds

BATCH_PATH = "/v1/calls"
BATCH = f"POST {BATCH_PATH}"

MAX_IN_FLIGHT = 2
"""How many calls of threads can be in flight before the next ones are collected."""

CALL_FIELDS = {"Idempotency-Key": "request_id", "traceparent": "traceparent"}
"""The headers that each call of a batch has for itself, with their names there."""

REFUSALS = (400, 403, 404, 405, 413)
"""With these statuses, a server or a proxy has rejected the whole batch and executed none of its calls."""


class ServerSupport:
    """Remembers the routes and batch sizes that a server rejects, because it is older or because of a proxy."""

    def __init__(self) -> None:
        self._until: dict[tuple[str, str], float] = {}
        self._max_bytes: dict[str, int] = {}

    def note_unsupported(self, url: str, operation: str) -> None:
        self._until[url, operation] = now() + BATCH_PAUSE

    def is_unsupported(self, url: str, operation: str) -> bool:
        return bool(self._until) and now() < self._until.get((url, operation), 0)

    def max_bytes(self, url: str) -> int:
        """Returns the size limit of batches for this server."""
        return self._max_bytes.get(url, BATCH_MAX_BYTES)

    def note_reply(self, url: str, reply: Reply, size: int) -> None:
        """Adapts to the response to a batch of `size` bytes, as clients/POLICY.md specifies."""
        if reply.status == 413 and size > BATCH_MAX_CALL_BYTES:
            self._max_bytes[url] = min(self.max_bytes(url), max(size // 2, BATCH_MAX_CALL_BYTES))
        elif reply.status in (405, 413) or (reply.status in REFUSALS and code(reply) in (None, "ROUTE_NOT_FOUND")):
            self.note_unsupported(url, BATCH)


@dataclass(eq=False)
class Attempt:
    """One attempt of a call that may go in a batch."""

    request: Request
    """How it goes alone."""
    part: bytes
    """How it goes in a batch."""
    batch_target: str
    """Where batches of its space go."""
    end: float
    """When its caller gives up."""
    outcome: Reply | Exception | None = None
    """If there is none at the end, the call has to go alone."""
    ended: Event = field(default_factory=Event)


class CallBatcher:
    """The batches of one client, in one process or event loop."""

    def __init__(self, runtime: Runtime, support: ServerSupport) -> None:
        self._runtime, self._support = runtime, support
        bounds = Bounds(BATCH_MAX_CALLS, BATCH_MAX_BYTES, math.inf if runtime.is_asyncio else MAX_IN_FLIGHT, MAX_DELAY)
        self._batcher: Batcher[Attempt] = Batcher(runtime, bounds, self._send)

    async def send(self, request: Request, path: str, limit: float) -> Reply:
        """Like `Runtime.send`. The path is without the space."""
        space = request.target.removesuffix(path)
        key = request.server, space, queue_of(path), request.headers.get("Willow-Client")
        try:
            if not self._runtime.has_ready_tasks() and self._batcher.begin_alone(key, id(request)):
                reply = await self._runtime.send(request, limit)
                self._batcher.end_request(key, id(request))
                return reply
        except BaseException:
            # Unlike `finally`, this covers a Ctrl-C during `end_request`.
            self._batcher.end_request(key, id(request))
            raise
        attempt = Attempt(request, part(request, path), space + BATCH_PATH, now() + limit)
        try:
            max_size = self._support.max_bytes(request.server) - len(b'{"calls":[]}')
            await self._batcher.add(attempt, len(attempt.part) + 1, key, max_size=max_size)
            if not (attempt.ended.is_set() or await self._runtime.wait(attempt.ended, attempt.end - now())):
                raise TimeoutError
        finally:
            # If its batch has not left yet, it leaves without this call.
            attempt.ended.set()
        if isinstance(attempt.outcome, Exception):
            raise attempt.outcome
        return attempt.outcome or await self._runtime.send(attempt.request, max(attempt.end - now(), 0.001))

    async def _send(self, attempts: list[Attempt]) -> None:
        attempts = [attempt for attempt in attempts if not attempt.ended.is_set()]
        if not attempts:
            return
        outcomes: Sequence[Reply | Exception | None] = [httpx.ReadError("the call was interrupted")] * len(attempts)
        try:
            outcomes = await self._exchange(attempts)
        except Exception as error:
            outcomes = [error] * len(attempts)
        finally:
            for attempt, outcome in zip(attempts, outcomes, strict=True):
                attempt.outcome = outcome
                attempt.ended.set()

    async def _exchange(self, attempts: list[Attempt]) -> Sequence[Reply | None]:
        newest, limit = attempts[-1], max(max(attempt.end for attempt in attempts) - now(), 0.001)
        if len(attempts) == 1:
            return [await self._runtime.send(newest.request, limit)]
        headers = {name: value for name, value in newest.request.headers.items() if name not in CALL_FIELDS}
        body = b'{"calls":[%b]}' % b",".join(attempt.part for attempt in attempts)
        server, target = newest.request.server, newest.batch_target
        reply = await self._runtime.send(Request("POST", server, target, headers, body), limit)
        if 200 <= reply.status < 300:
            return [alone(reply, *answer) for answer in answers(reply.body, len(attempts))]
        if reply.status not in REFUSALS:
            return [reply] * len(attempts)
        # Nothing was done. The cause may be the batch, or one of its calls.
        self._support.note_reply(server, reply, len(body))
        return [None] * len(attempts)


def queue_of(path: str) -> str:
    """Returns the queue that a call is about, or nothing. The path is without the space."""
    return path.split("/")[3] if path.startswith("/v1/queues/") else ""


def part(request: Request, path: str) -> bytes:
    """Returns a call as an element of `calls`. Its encoded path and its hexadecimal ids need no escapes."""
    headers = request.headers
    fields = "".join([f',"{name}":"{headers[header]}"' for header, name in CALL_FIELDS.items() if header in headers])
    return b'{"path":"%b","body":%b%b}' % (path.encode(), request.body, fields.encode())


def answers(body: bytes, count: int) -> list[tuple[int, Any]]:
    """Returns status and body for each call of a batch."""
    try:
        found = [(int(answer["status"]), answer.get("body")) for answer in json.loads(body)["answers"]]
    except (ValueError, TypeError, KeyError):
        found = []
    if len(found) != count:
        raise ValueError("unexpected answer; check that this is a Willow server of the same version")
    return found


def alone(batch: Reply, status: int, body: Any) -> Reply | None:
    """Returns a response as if it had come alone. There is none if the server does not allow the call in a batch."""
    if status == 400 and isinstance(body, dict) and body.get("field") == "calls":
        return None
    return Reply(status, batch.headers, json.dumps(body).encode())


def code(reply: Reply) -> object:
    """Returns the code of a refusal, if it comes from Willow."""
    try:
        return json.loads(reply.body)["code"]
    except (ValueError, TypeError, KeyError):
        return None
