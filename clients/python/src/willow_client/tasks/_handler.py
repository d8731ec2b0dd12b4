"""The HTTP endpoint for pushed jobs, with its adapters for ASGI, WSGI and AWS Lambda."""

from __future__ import annotations

import asyncio
import base64
import functools
import os
import threading
from collections.abc import Awaitable, Callable, Mapping, MutableMapping, Sequence
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, TypeAlias

from .._calls.core import log
from .._transport.runtime import run
from ._execution import check_runnable
from ._push import PushRun, Response, Unregistered, parse_delivery, text_response
from ._runner import select
from ._webhooks import keys_of, why_unverified

if TYPE_CHECKING:
    from ._app import App
    from ._task import Task

Message: TypeAlias = MutableMapping[str, Any]

MAX_BODY = 32 * 1024 * 1024
"""How many bytes of a request are read before its signature is verified."""

STARTING_LOOP = threading.Lock()


class Handler:
    """Runs the jobs that `willow item work QUEUE --url URL --tasks` posts. The object itself is an ASGI app."""

    def __init__(self, app: App, secrets: str | Sequence[str] | None, unsigned: bool) -> None:
        self._app, self._keys = app, keys_of(secrets or ())
        if unsigned and self._keys:
            raise ValueError("give either secrets or unsigned=True, not both")
        if not (unsigned or self._keys):
            raise ValueError(
                "the handler has no secret, so anyone could run its tasks; pass the content of the worker's "
                "--secret-file, or unsigned=True if something else authenticates its requests"
            )
        self._run_of = functools.lru_cache(4)(lambda client: PushRun(client, self._registration))

    @functools.cached_property
    def _registration(self) -> Unregistered:
        """Made on first use, so that it has the tasks that are declared after the handler."""
        tasks = select(self._app, {})
        for task in tasks:
            check_runnable(task)
        return Unregistered(self._app, tasks, "", {"tasks": []})

    def handle(self, body: bytes, headers: Mapping[str, str]) -> Response:
        """Verifies a request, runs its job, and returns the response. `body` must have the bytes as they were sent.

        A sync task runs in the calling thread. Async tasks share an event loop in a background thread.
        """
        if isinstance(job := self._accept(body, headers), Response):
            return job
        delivery, task = job
        if not (task and task._is_async):
            return run(self._run_of(self._app.client).respond(delivery, task))
        with STARTING_LOOP:
            loop = background_loop(os.getpid())
        return asyncio.run_coroutine_threadsafe(self._run_of(self._app.async_client).respond(*job), loop).result()

    async def ahandle(self, body: bytes, headers: Mapping[str, str]) -> Response:
        """Like `handle`. An async task runs in the running event loop, and a sync task in a thread."""
        job = self._accept(body, headers)
        return job if isinstance(job, Response) else await self._run_of(self._app.async_client).respond(*job)

    def _accept(
        self, body: bytes, headers: Mapping[str, str]
    ) -> tuple[dict[str, Any], Task[..., Any] | None] | Response:
        """Returns the delivery and its task, or a refusal."""
        if not isinstance(body, bytes | bytearray):
            raise TypeError(f"the body is a {type(body).__name__}; pass the raw bytes of the request")
        if len(body) > MAX_BODY:
            return refusal(413, f"the body has more than {MAX_BODY} bytes")
        headers = {name.lower(): value for name, value in headers.items()}
        if self._keys and (why := why_unverified(self._keys, body, headers)):
            return refusal(401, why)
        try:
            delivery = parse_delivery(body)
        except (ValueError, RecursionError) as error:
            return refusal(400, f"the body is not a delivery of `willow item work --url`: {error}")
        return delivery, self._registration.routes.get((delivery["queue"], str(delivery["key_values"].get("task"))))

    async def __call__(
        self, scope: Message, receive: Callable[[], Awaitable[Message]], send: Callable[[Message], Awaitable[None]]
    ) -> None:
        """The ASGI app. If the worker aborts its request, the job is interrupted."""
        if scope["type"] == "lifespan":
            for phase in ("startup", "shutdown"):
                await receive()
                await send({"type": f"lifespan.{phase}.complete"})
        elif scope["type"] == "http":
            response = wrong_method(scope["method"]) or await self._until_disconnect(scope, receive)
            if response:
                headers = [(name.lower().encode(), value.encode()) for name, value in response.headers.items()]
                await send({"type": "http.response.start", "status": response.status, "headers": headers})
                await send({"type": "http.response.body", "body": response.body})

    async def _until_disconnect(self, scope: Message, receive: Callable[[], Awaitable[Message]]) -> Response | None:
        body, has_more = bytearray(), True
        while has_more and len(body) <= MAX_BODY:
            if (message := await receive())["type"] == "http.disconnect":
                return None
            body += message.get("body", b"")
            has_more = message.get("more_body", False)
        headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in scope["headers"]}
        # After the body, the only message is the disconnect.
        work, disconnect = asyncio.ensure_future(self.ahandle(bytes(body), headers)), asyncio.ensure_future(receive())
        try:
            await asyncio.wait([work, disconnect], return_when=asyncio.FIRST_COMPLETED)
            return work.result() if work.done() else None
        finally:
            work.cancel()
            disconnect.cancel()

    def wsgi(self, environ: Mapping[str, Any], start_response: Callable[..., object]) -> list[bytes]:
        """The WSGI app."""
        length = str(environ.get("CONTENT_LENGTH", ""))
        size = int(length) if length.isdecimal() else MAX_BODY + 1 if environ.get("wsgi.input_terminated") else 0
        body = environ["wsgi.input"].read(min(size, MAX_BODY + 1))
        headers = {name[5:].replace("_", "-"): value for name, value in environ.items() if name.startswith("HTTP_")}
        response = wrong_method(environ["REQUEST_METHOD"]) or self.handle(body, headers)
        start_response(f"{response.status} {HTTPStatus(response.status).phrase}", list(response.headers.items()))
        return [response.body]

    def aws_lambda(self, event: Mapping[str, Any], context: object = None) -> dict[str, Any]:
        """The entry point of an AWS Lambda function behind a function URL or API Gateway."""
        text = event.get("body") or ""
        body = base64.b64decode(text) if event.get("isBase64Encoded") else text.encode()
        response = self.handle(body, event.get("headers") or {})
        return {"statusCode": response.status, "headers": response.headers, "body": response.body.decode()}


@functools.cache
def background_loop(process: int) -> asyncio.AbstractEventLoop:
    """One for each process, because the connection pools of tasks belong to their loop."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name="willow handler", daemon=True).start()
    return loop


def wrong_method(method: str) -> Response | None:
    return None if method == "POST" else text_response(405, "this endpoint takes jobs by POST", {"Allow": "POST"})


def refusal(status: int, reason: str) -> Response:
    log.warning("the handler has refused a request: %s", reason)
    return text_response(status, reason)
