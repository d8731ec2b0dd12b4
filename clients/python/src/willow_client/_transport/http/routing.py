"""Decides whether a request uses a direct connection or httpx.

httpx costs about ten times the CPU time, so it gets only what needs it: forward proxies, cookies, event streams, and
the requests that a tracer or a mock expects to see there.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import httpx

from ..runtime import Reply, Request
from .messages import Origin
from .pool import Pool

HTTPX = {"httpx", "httpcore"}

TRACERS = {"opentelemetry", "sentry_sdk"}
"""Packages that only observe. Any other one that patches httpx may respond in place of the server."""


class Router:
    """Stands in front of an httpx client that this library has made."""

    def __init__(self, http: httpx.Client | httpx.AsyncClient, pool: Pool[Any]) -> None:
        self._http, self.pool = http, pool
        self.patches = Patches(http)
        self._origins: dict[str, Origin | None] = {}
        """The value is `None` for a server that needs httpx."""

    async def send(self, request: Request, limit: float) -> Reply | None:
        """Returns `None` if httpx has to send the request. A closed httpx client raises its own error."""
        patchers = self.patches.packages()
        if request.is_stream or self.pool.is_closed or (patchers and (request.is_traced or patchers - TRACERS)):
            return None
        if request.server not in self._origins:
            self._origins[request.server] = self._direct_origin(httpx.URL(request.server))
        if (origin := self._origins[request.server]) is None:
            return None
        reply = await self.pool.send(origin, origin.encode(request), limit)
        if reply.header(b"set-cookie"):
            # A load balancer with sticky sessions expects its cookie back.
            sent = httpx.Request(request.method, request.url)
            self._http.cookies.extract_cookies(httpx.Response(reply.status, headers=reply.headers, request=sent))
            self._origins[request.server] = None
        return reply

    def _direct_origin(self, url: httpx.URL) -> Origin | None:
        """Asks httpx whether a proxy applies, so that variables such as `NO_PROXY` have one interpretation."""
        try:
            return Origin(url) if self._http._transport_for_url(url) is self._http._transport else None
        except AttributeError:
            # A new version of httpx.
            return None


class Patches:
    """Finds the libraries that have put themselves between an httpx client and the network, at any time."""

    def __init__(self, http: httpx.Client | httpx.AsyncClient) -> None:
        handle = "handle_async_request" if hasattr(http, "aclose") else "handle_request"
        transport = getattr(http, "_transport", None)
        owners = [http, http, http, transport, getattr(transport, "_pool", None)]
        self._names = ["send", "_send_single_request", "_transport_for_url", handle, handle]
        self._namespaces = list(map(namespace, owners, self._names))
        self._known = self._inspect()

    def packages(self) -> set[str]:
        """Returns their names. This runs for each request, so it only compares identities unless one has changed."""
        methods, packages = self._known
        for attributes, name, method in methods:
            if attributes[name] is not method:
                self._known = self._inspect()
                return self._known[1]
        return packages

    def _inspect(self) -> tuple[list[tuple[Mapping[str, object], str, object]], set[str]]:
        methods = [(found, name, found[name]) for found, name in zip(self._namespaces, self._names, strict=True)]
        return methods, {package for _, _, method in methods for package in packages_of(method)} - HTTPX


def namespace(owner: object, name: str) -> Mapping[str, object]:
    """Returns a live view of the attributes of the object or class that defines a method."""
    candidates = [getattr(owner, "__dict__", {}), *map(vars, type(owner).__mro__)]
    return next((found for found in candidates if name in found), {name: None})


def packages_of(method: object) -> Iterator[str]:
    """Returns the package of each wrapper, and of the method inside. `__module__` is useless: wrappers copy it."""
    while True:
        # A proxy of wrapt, whose wrapper may be a `functools.partial`.
        wrapper = getattr(method, "_self_wrapper", method)
        function = getattr(wrapper, "func", wrapper)
        module = getattr(function, "__globals__", {}).get("__name__", "unknown")
        yield "mock" if module == "httpx._transports.mock" else module.partition(".")[0]
        if (method := getattr(method, "__wrapped__", None)) is None:
            return
