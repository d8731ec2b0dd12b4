"""The clients of an app, which are made on first use.

Like the client below it, this layer writes each operation once, as a coroutine. It takes either client, and wraps each
call in `either`. With the blocking client it never suspends, so `runtime.run` runs it without an event loop.
"""

from __future__ import annotations

import contextlib
from collections.abc import Coroutine, Iterator
from types import CoroutineType
from typing import Any, ClassVar, TypeVar, cast

from .._client import AsyncClient, Client
from .._environment import AllOptions
from ..errors import RefusedError, WillowError

T = TypeVar("T")
C = TypeVar("C", Client, AsyncClient)

NEW_FIELDS = ("declared", "declared.defaults", "declared.equivalent_data")


async def either(call: Coroutine[Any, Any, T]) -> T:
    """Awaits a call of an `AsyncClient`. That of a `Client` is its result already."""
    return await call if isinstance(call, CoroutineType) else cast(T, call)


@contextlib.contextmanager
def needing_new_server() -> Iterator[None]:
    """Explains the refusals of a server that does not know declarations."""
    try:
        yield
    except RefusedError as error:
        is_unknown_field = error.code == "INVALID_FIELD" and error.problem.get("field", "").endswith(NEW_FIELDS)
        if is_unknown_field or error.code in ("ROUTE_NOT_FOUND", "METHOD_NOT_ALLOWED"):
            raise WillowError(f"the server is too old for these tasks; upgrade the server first ({error})") from error
        raise


class Connection:
    override: ClassVar[Connection | None] = None
    """Replaces the connections of all apps during a test."""

    def __init__(self, servers: str | None, space: str | None, options: AllOptions) -> None:
        self._servers, self._space, self._options = servers, space, options
        self.target = servers, space
        self._clients: dict[type, Any] = {}

    def client(self, kind: type[C]) -> C:
        if kind not in self._clients:
            # The token in the environment is meant for the server in the environment.
            made = kind(self._servers, **self._options) if self._servers else kind.from_environment(**self._options)
            # A lock could stay held in a fork. A client that loses this race has no connections yet.
            self._clients.setdefault(kind, made.space(self._space) if self._space else made)
        return cast(C, self._clients[kind])

    def close(self) -> None:
        if client := self._clients.pop(Client, None):
            client.close()

    async def aclose(self) -> None:
        if client := self._clients.pop(AsyncClient, None):
            await client.aclose()
