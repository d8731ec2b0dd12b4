"""Sends calls: to several servers, again if that is safe, and with the same request id."""

from __future__ import annotations

import base64
import contextlib
import copy
import functools
import ipaddress
import json
import logging
import os
import re
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypedDict
from urllib.parse import quote, urlencode, urlsplit

import httpx

from .._explain import Asked, query_warnings
from .._names import process
from .._policy import BATCH_MAX_CALL_BYTES, BATCHED
from .._transport.clock import now
from .._transport.event import Event
from .._transport.http.tracing import traceparent
from .._transport.runtime import Reply, Request, Runtime
from ..errors import NoAnswerError, QueryError, RefusedError, ReplyError, ServerError, WillowError
from ..types import IN_SPACE, Query
from . import wait_context
from .batching import BATCH, CallBatcher, ServerSupport
from .partitions import REFRESH_TIMEOUT, LeaderMap, Routing, hash_of_call
from .retries import Attempts, Failure, RetryPolicy, is_definite_refusal, refused, should_fail_over

log = logging.getLogger("willow")

MAX_TEXTS = 256
"""How many texts of queries a client remembers. Programs have few, unless they write values into them."""

MAX_ROUTINGS = 1024
"""For how many spaces a client remembers the partitions."""

TOKEN_RELOAD_INTERVAL = 1.0
"""How long a token from a file is used before the file is read again, in seconds."""

WAIT_PART = 25
"""How long a call waits until the server says that it still waits, in seconds. Then the client sends it again.
Many proxies end a call that has no response after 30 s or 60 s.
"""

GET_RESULT = "GET /v1/queues/{queue}/items/{item}/result"
"""The operation that waits for the result of an item."""

STILL_WAITING = 202
"""The status of this response."""


UNKNOWN_CA = re.compile("local issuer|self.signed")
"""How ssl says that it does not know who has signed a certificate."""

OWNED = ("POST /v1/locks", "POST /v1/sessions")
"""Calls that begin a session. By default, it has the name of this process."""

ENQUEUES = ("POST /v1/queues/{queue}/items", "POST /v1/queues/{queue}/items/batch")
"""Calls whose items store the trace of the caller."""

CONVERTED = frozenset(["query", "next", "data", "item", "items"])
"""The fields that `with_queries` and `with_base64` look at."""

DECODER = json.JSONDecoder()
ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False)


class Options(TypedDict, total=False):
    """The options of both clients."""

    token: str
    """Proves who you are. It needs https, except on this machine."""
    token_file: str | Path
    """A file with the token. If it changes, new calls use the new token."""
    name: str
    """Only for clients that retry each other's requests: the server keeps the request ids of each name apart."""
    timeout: float
    """How long a call may take in all, in seconds, besides the time that it asks the server to wait. The default is 30.
    """
    attempt_timeout: float
    """How long one of several servers may take, before the client asks the next one. The default is 10."""
    retry: RetryPolicy
    """When calls are retried."""


@dataclass(slots=True)
class Call:
    """A request that can be sent any number of times."""

    operation: str
    """Method and path, as in the OpenAPI document."""
    arguments: tuple[object, ...] = ()
    """They replace the parts of the path in braces."""
    body: Any = None
    parameters: dict[str, str | None] = field(default_factory=dict)
    key: str = ""
    """The request id that the client has made."""
    has_own_id: bool = False
    """The caller chose the request id, and may retry the call from elsewhere."""
    if_revision: int | None = None
    is_grant: bool = False
    """The call may be granted something, which must be given back if the response is lost."""
    has_unknown_outcome: bool = False
    """The outcome of an attempt is unknown. A later refusal does not tell, for example that of a quota."""
    is_stream: bool = False
    last_event_id: str = ""
    sent: float = 0
    """When it was sent the last time, by the clock for leases."""
    stopping: Event | None = None
    """After this, it is not sent again."""
    wait: float = field(init=False, default=0)
    """How long the call asks the server to wait, in seconds."""

    def __post_init__(self) -> None:
        body = self.body
        if isinstance(body, dict) and ("wait_ms" in body or "batch_wait_ms" in body):
            self.wait = (float(body.get("wait_ms", 0)) + float(body.get("batch_wait_ms") or 0)) / 1000

    def path(self) -> str:
        return path_of(self.operation, *map(str, self.arguments)) if self.arguments else path_of(self.operation)

    def query(self) -> str:
        return urlencode({name: value for name, value in self.parameters.items() if value is not None})

    def fits_batch(self, body: bytes) -> bool:
        """Whether it is small, never waits, and has nothing that a batch cannot carry."""
        is_plain = self.if_revision is None and not (self.parameters and self.query())
        return self.operation in BATCHED and 0 < len(body) <= BATCH_MAX_CALL_BYTES and is_plain and not self.wait

    def asked(self) -> Asked:
        """What an error may say about the call."""
        names = dict(zip(re.findall(r"{(\w+)}", self.operation), map(str, self.arguments), strict=False))
        locks = self.body.get("locks", [self.body]) if self.operation == "POST /v1/locks" else []
        locks = [lock["key_values"] for lock in locks if "key_values" in lock]
        return Asked(self.operation, names, locks, self.wait > 0, self.has_own_id)


@functools.lru_cache(maxsize=256)
def path_of(operation: str, *arguments: str) -> str:
    path = operation.split(" ")[1]
    for argument in arguments:
        before, rest = path.split("{", 1)
        path = before + quote(argument, safe="") + rest.split("}", 1)[1]
    return path


class Token:
    """The token of the client, or of a file that may change."""

    def __init__(self, token: str | None, file: str | Path | None) -> None:
        self._file = Path(file) if file else None
        self._made = now()
        self._header = bearer(self._file.read_text("utf-8-sig") if self._file else token or "")

    @property
    def is_file(self) -> bool:
        return self._file is not None

    def header(self) -> str:
        if self._file and now() - self._made >= TOKEN_RELOAD_INTERVAL:
            self._made = now()
            # If this fails, another process may be replacing the file.
            with contextlib.suppress(OSError, ValueError):
                self._header = bearer(self._file.read_text("utf-8-sig"))
        return self._header


def bearer(token: str) -> str:
    token = token.strip()
    if not token or not token.isascii() or not token.isprintable() or " " in token:
        raise ValueError("the token is not valid: it must be one word of visible ASCII characters")
    return f"Bearer {token}"


CLUSTER_ID = re.compile(r"([0-9a-f-]{13})[0-9a-f-]{23}")
"""All restores of a cluster share the first part."""


class Servers:
    """The servers of a cluster. All calls use one until it fails."""

    def __init__(self, urls: str, has_token: bool) -> None:
        self.urls = [url.strip().rstrip("/") for url in urls.split(",") if url.strip()]
        self.index = 0
        self.failed: set[str] = set()
        """They are skipped as leaders of partitions, until they answer a probe."""
        self.cluster = ""
        """The newest restored cluster that has responded. Older ones refuse a request that names it."""
        for url in self.urls:
            check_url(url, has_token)
        if not self.urls:
            raise ValueError("there is no server address; write it as https://host:port")

    @property
    def current(self) -> str:
        return self.urls[self.index]

    def leave(self, url: str) -> bool:
        """Goes on to the next server, unless another call has already done so. Returns whether there is one."""
        if self.urls[self.index] == url:
            self.index = (self.index + 1) % len(self.urls)
        return len(self.urls) > 1

    def note_cluster(self, cluster: str) -> None:
        """Takes the header `Willow-Cluster`, unless it is of an earlier restore: see clients/POLICY.md."""
        match = CLUSTER_ID.fullmatch(cluster)
        if match and (cluster > self.cluster or not self.cluster.startswith(match[1])):
            self.cluster = cluster


def check_url(url: str, has_token: bool) -> None:
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.query or parts.username:
        raise ValueError(f"the server address {url!r} is not valid; write it as https://host:port")
    if has_token and parts.scheme == "http" and not is_loopback(parts.hostname):
        raise ValueError(f"others could read the token on its way to {url}; write the address with https://")


def is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        # These names always mean this machine (RFC 6761, 6.3).
        return host.rsplit(".", 1)[-1].lower() == "localhost"


class Core:
    """Everything that a client shares with its parts."""

    def __init__(
        self,
        servers: str,
        runtime: Runtime,
        *,
        token: str | None = None,
        token_file: str | Path | None = None,
        name: str | None = None,
        timeout: float = 30,
        attempt_timeout: float = 10,
        retry: RetryPolicy | None = None,
    ) -> None:
        self.runtime = runtime
        self.token = Token(token, token_file) if token or token_file else None
        self.servers = Servers(servers, self.token is not None)
        self.name = name
        self.random_name = str(uuid.uuid4())
        self.timeout = timeout
        self.attempt_timeout = attempt_timeout
        self.retry = retry or RetryPolicy()
        self.space = ""
        self.is_stale = False
        self.is_traced = True
        self.uses_side_loop = False
        self.lease_end: float | None = None
        self.texts: dict[str, Query] = {}
        self.noted: set[str] = set()
        self.support = ServerSupport()
        self.routings: dict[str, Routing] = {}

    def changed(self, **fields: Any) -> Core:
        """Returns a copy with other fields, and with the same connections."""
        other = copy.copy(self)
        vars(other).update(fields)
        return other

    def untraced(self) -> Core:
        """Returns a copy for polling, heartbeats and settlements, each of which would otherwise start a trace."""
        return self.changed(is_traced=False)

    async def read(self, operation: str, *arguments: object, body: Any = None, **parameters: str | None) -> Any:
        """Reads something in a space."""
        parameters["consistency"] = "stale" if self.is_stale else None
        return await self.call(Call(operation, arguments, body, parameters))

    async def repeatable(
        self, operation: str, *arguments: object, body: Any = None, **parameters: str | int | None
    ) -> Any:
        """Sends a call that is safe to retry, so it needs no request id."""
        texts = {name: None if value is None else str(value) for name, value in parameters.items()}
        return await self.call(Call(operation, arguments, body, texts))

    async def change(
        self,
        operation: str,
        *arguments: object,
        body: Any = None,
        if_revision: int | None = None,
        **parameters: str | None,
    ) -> Any:
        """Makes a change. The server recognizes a retry by its request id, and gives the recorded response."""
        return await self.call(
            Call(operation, arguments, body, parameters, new_id(body), "request_id" in (body or {}), if_revision)
        )

    async def grant(self, operation: str, *arguments: object, body: Any) -> Any:
        """Makes a change that the server may grant, perhaps after a wait."""
        # Another process may retry a request id of the caller, but only with the same body.
        if operation in OWNED and not {"owner", "session", "request_id"} & body.keys():
            body = body | {"owner": process()}
        return (await self.lease(operation, *arguments, body=body))[0]

    async def lease(
        self, operation: str, *arguments: object, body: Any, stopping: Event | None = None
    ) -> tuple[Any, float]:
        """Like `grant`. It also returns when the request was sent that got the response: a lease is counted from then.
        After `stopping`, it is not sent again.
        """
        own = "request_id" in (body or {})
        call = Call(operation, arguments, body, key=new_id(body), has_own_id=own, is_grant=True, stopping=stopping)
        return await self.call(call), call.sent

    async def call(self, call: Call) -> Any:
        if needs_conversion(call.body):
            call.body = with_base64(await self.with_queries(call.body))
        try:
            reply = await self.send(call)
            try:
                return DECODER.decode(reply.body.decode())
            except ValueError as error:
                raise ReplyError(
                    f"unexpected answer: {error}; check that this is a Willow server of the same version"
                ) from error
        except BaseException as error:
            if call.is_grant and not call.has_own_id and (call.has_unknown_outcome or not is_definite_refusal(error)):
                self.cancel_grant(call.key)
            raise

    def cancel_grant(self, key: str, *, has_own_id: bool = False) -> None:
        """Ends a call that will not be retried, and gives back what it was granted."""
        self.in_background(self.send(Call("POST /v1/requests/cancel", body={"request_id": key}, has_own_id=has_own_id)))

    def in_background(self, work: Any) -> None:
        async def quietly() -> None:
            try:
                await work
            except Exception as error:
                log.debug("could not release a grant; its lease will expire: %s", error)

        self.runtime.start(quietly(), must_end=True)

    async def with_queries(self, body: Any) -> Any:
        """Replaces the texts of queries by what a server reads in them."""
        if isinstance(body, str):
            return await self.parse(body) if body else None
        if isinstance(body, dict) and ("query" in body or "next" in body):
            return body | {name: await self.with_queries(body[name]) for name in ("query", "next") if name in body}
        return body

    async def parse(self, text: str) -> Query:
        if text not in self.texts:
            reply = await self.repeatable("POST /v1/query/parse", body={"text": text})
            if mistake := reply.get("mistake"):
                raise QueryError(
                    f"the query {text!r}: line {mistake['line']}, column {mistake['column']}: {mistake['reason']}"
                )
            if len(self.texts) >= MAX_TEXTS:
                self.texts.clear()
            self.texts[text] = reply["query"]
        return self.texts[text]

    def log_query_warnings(self, what: str, reply: Mapping[str, Any]) -> None:
        """Logs once what may be wrong with a query that finds nothing."""
        for warning in query_warnings(reply):
            self.warn_once(f"{what}: {warning}")

    def warn_once(self, text: str) -> None:
        if text not in self.noted and len(self.noted) < MAX_TEXTS:
            self.noted.add(text)
            log.warning("%s", text)

    async def send(self, call: Call) -> Reply:
        """Sends a call until it succeeds, fails with an error that a retry cannot fix, or has used all attempts.

        A call can wait for days. It is then sent again and again, and keeps its position. The cluster recognizes
        it by its request id and its body, also at another server.
        """
        if self.uses_side_loop:
            return await self.runtime.on_side_loop(self.changed(uses_side_loop=False).send(call))
        began, total = now(), self.timeout + call.wait
        attempts: Attempts | None = None
        body = b"" if call.body is None else ENCODER.encode(call.body).encode()
        # The last error of a server that received the call. It says more than that another server is down.
        received: WillowError | None = None
        while True:
            call.sent = now()
            limit = min(self.limit(call), total - (call.sent - began))
            url = self.leader_for(call) or self.servers.current
            try:
                reply = await self.attempt(url, call, body, max(limit, 0.001))
                if not call.wait or reply.status != STILL_WAITING:
                    return reply
                call.has_unknown_outcome = False
                attempts = attempts or Attempts(self.retry, len(self.servers.urls), call.wait, began)
                if pause := attempts.still_waiting(now() - call.sent):
                    await self.runtime.sleep(pause)
            except Failure as failure:
                fails_over = should_fail_over(failure) and self.leave(url)
                attempts = attempts or Attempts(self.retry, len(self.servers.urls), call.wait, began)
                next = attempts.failed(failure, now() - call.sent, fails_over)
                call.has_unknown_outcome |= not (failure.is_unsent or is_definite_refusal(failure.error))
                stopping = call.stopping or Event()
                if next is None or now() - began + next >= total or await self.runtime.wait(stopping, next):
                    raise (received if received and failure.is_unsent else failure.error) from None
                if not failure.is_unsent:
                    received = failure.error
                if attempts.should_warn():
                    log.warning("a waiting request keeps failing; retrying: %s", failure.error)

    def leave(self, url: str) -> bool:
        """Avoids a server that has failed. Returns whether there is another one."""
        self.servers.failed.add(url)
        if routing := self.routings.get(self.space):
            routing.refresh_soon()
        return self.servers.leave(url)

    def leader_for(self, call: Call) -> str | None:
        """Returns the leader of the call's partition, if it is known and works. Starts a refresh if one is due."""
        if len(self.servers.urls) == 1 or self.space in ("", "default", "-"):
            return None
        if not (routing := self.routings.get(self.space)):
            if len(self.routings) >= MAX_ROUTINGS:
                self.routings.clear()
            routing = self.routings[self.space] = Routing()
        if routing.claim_refresh():
            # No thread can start while the interpreter exits.
            with contextlib.suppress(RuntimeError):
                self.runtime.start(self.changed(is_traced=False, lease_end=None).refresh(routing), must_end=False)
        if not (map := routing.map):
            return None
        leader = map.leader(hash_of_call(map.key, call.operation, call.arguments, call.body, call.key))
        return None if leader in self.servers.failed else leader

    async def refresh(self, routing: Routing) -> None:
        url, call = self.servers.current, Call("GET /v1/partitions", parameters={"consistency": "stale"})
        try:
            reply = json.loads((await self.attempt(url, call, b"", REFRESH_TIMEOUT)).body)
            if "key" not in reply:
                routing.clear()
                return
            routing.map = LeaderMap(reply, self.servers.urls)
        except Exception as error:
            if isinstance(error, Failure) and should_fail_over(error):
                self.leave(url)
            else:
                routing.clear()
            return
        for url in list(self.servers.failed):
            with contextlib.suppress(Exception):
                await self.attempt(url, call, b"", REFRESH_TIMEOUT)
                self.servers.failed.discard(url)

    def limit(self, call: Call) -> float:
        """Returns how long one attempt may take, in seconds."""
        if len(self.servers.urls) == 1 and call.wait <= WAIT_PART:
            return self.timeout + call.wait
        return self.attempt_timeout + min(call.wait, WAIT_PART)

    async def attempt(self, url: str, call: Call, body: bytes, limit: float) -> Reply:
        """Sends a call once."""
        try:
            reply = await self.transmit(url, call, body, limit)
        except (httpx.ConnectError, httpx.ConnectTimeout, httpx.ProxyError) as error:
            advice = "; if the server has a CA of its own, give ca_file=…" if UNKNOWN_CA.search(str(error)) else ""
            raise Failure(ServerError(f"{url}: {error}{advice}"), is_unsent=True) from error
        except (httpx.TimeoutException, TimeoutError) as error:
            raise Failure(NoAnswerError(f"{url} did not answer in time; the call may have taken effect")) from error
        except (httpx.TransportError, httpx.DecodingError) as error:
            raise Failure(ServerError(f"{url}: {error}")) from error
        except ValueError as error:
            raise Failure(ReplyError(f"{url}: {error}")) from error
        if cluster := reply.header(b"willow-cluster"):
            self.servers.note_cluster(cluster)
        if 200 <= reply.status < 300:
            return reply
        failure = refused(url, reply)
        if isinstance(failure.error, RefusedError):
            failure.error._asked = call.asked()
        raise failure

    def can_batch(self) -> bool:
        return not self.support.is_unsupported(self.servers.current, BATCH) and self.runtime.hides_requests()

    async def transmit(self, url: str, call: Call, body: bytes, limit: float) -> Reply:
        """Sends a call alone, or with others that are ready at the same moment."""
        path = call.path()
        request = self.request(url, path, call, body)
        if not (call.fits_batch(body) and self.can_batch()):
            reply = await self.runtime.send(request, limit)
            if call.operation == BATCH:
                # A round of heartbeats.
                self.support.note_reply(url, reply, len(body))
            return reply
        return await self.runtime.local(CallBatcher, self.runtime, self.support).send(request, path, limit)

    def in_space(self, path: str) -> str:
        if self.space and path.startswith(IN_SPACE):
            return f"/v1/spaces/{quote(self.space, safe='')}{path}"
        return path

    def request(self, url: str, path: str, call: Call, body: bytes) -> Request:
        headers = {"Content-Type": "application/json"} if body else {}
        if call.key:
            headers["Idempotency-Key"] = call.key
        if call.if_revision is not None:
            headers["If-Match"] = f'"{call.if_revision}"'
        if call.last_event_id:
            headers["Last-Event-ID"] = call.last_event_id
        if call.wait:
            headers["Prefer"] = f"wait={WAIT_PART}"
        if self.name or not call.has_own_id:
            # The server keeps the request ids of each name apart. A forked process is another client.
            headers["Willow-Client"] = self.name or f"{self.random_name}-{os.getpid()}"
        if (call.wait or call.operation == GET_RESULT) and (within := self.within(call)):
            headers["Willow-Within"] = within
        if self.servers.cluster:
            headers["Willow-Cluster"] = self.servers.cluster
        if self.token:
            headers["Authorization"] = self.token.header()
        if call.operation in ENQUEUES and (parent := traceparent()):
            headers["traceparent"] = parent
        target = self.in_space(path)
        if call.parameters and (query := call.query()):
            target += f"?{query}"
        method = call.operation.partition(" ")[0]
        return Request(method, url, target, headers, body, call.is_stream, self.lease_end, self.is_traced)

    def within(self, call: Call) -> str:
        """Returns what the caller does not give back before this call has ended."""
        if call.operation == "POST /v1/limiter/counters/increment":
            return wait_context.header(self.space, self.servers.urls, call.body.get("key_values") or {})
        if call.operation in ("POST /v1/locks", GET_RESULT):
            return wait_context.header(self.space, self.servers.urls, {})
        return ""


def needs_conversion(body: Any) -> bool:
    """Returns whether a body may contain the text of a query, or bytes."""
    return not isinstance(body, dict) or not CONVERTED.isdisjoint(body)


def with_base64(body: Any) -> Any:
    """Replaces bytes as the data of items, because JSON has none."""
    if not isinstance(body, dict):
        return body
    if isinstance(data := body.get("data"), (bytes, bytearray, memoryview)):
        if body.get("data_base64") is not None:
            raise TypeError("give either data=… or data_base64=…, not both")
        body = {name: value for name, value in body.items() if name != "data"}
        body["data_base64"] = base64.b64encode(data).decode()
    if "item" in body:
        body = body | {"item": with_base64(body["item"])}
    if isinstance(items := body.get("items"), list):
        body = body | {"items": [with_base64(item) for item in items]}
    return body


def new_id(body: Any) -> str:
    """Returns a request id, unless the body has one."""
    return "" if body and "request_id" in body else random_id()


def random_id() -> str:
    return os.urandom(16).hex()
