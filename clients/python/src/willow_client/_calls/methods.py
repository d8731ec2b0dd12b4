"""How the calls of the API become methods of both clients."""

from __future__ import annotations

import functools
import json
import math
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Iterator
from types import MethodType
from typing import Any, Concatenate, Generic, Literal, NotRequired, ParamSpec, TypedDict, TypeVar, cast, overload

import httpx

from .._transport.asyncio_runtime import Asyncio
from .._transport.runtime import Runtime, iterate
from .._transport.thread_runtime import Threads
from ..types import Count, Id, KeyValues, Plan, Query
from .core import Call, Core
from .signatures import signature

P = ParamSpec("P")
T = TypeVar("T")
R = TypeVar("R", bound=Runtime, covariant=True)
"""Whether an object belongs to a `Client` or to an `AsyncClient`."""

STREAM_PAUSE = 0.2
"""The pause before a stream that has ended is opened again, in seconds."""


def milliseconds(seconds: float) -> int:
    """A part of a millisecond counts as a whole one."""
    return max(math.ceil(seconds * 1000), 0)


def flag(is_on: bool | None) -> str | None:
    return "true" if is_on else None


class SubClient(Generic[R]):
    """An object that makes calls through a client, such as `client.locks`."""

    def __init__(self, core: Core, *scope: str) -> None:
        self._core = core
        self._scope = scope
        """What all calls are about, such as the name of a queue."""


class both(Generic[P, T]):
    """Makes a coroutine function a method of both clients. That of a `Client` blocks, and that of an `AsyncClient` can
    be awaited.
    """

    def __init__(self, method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> None:
        self._method = method
        functools.update_wrapper(cast(Any, self), method)

    @overload
    def __get__(self, part: None, owner: Any) -> both[P, T]: ...
    @overload
    def __get__(self, part: SubClient[Threads], owner: Any) -> Callable[P, T]: ...
    @overload
    def __get__(self, part: SubClient[Asyncio], owner: Any) -> Callable[P, Coroutine[Any, Any, T]]: ...

    def __get__(self, part: SubClient[Any] | None, owner: Any) -> Any:
        return self if part is None else MethodType(self._function, part)

    @functools.cached_property
    def _function(self) -> Callable[..., Any]:
        @functools.wraps(self._method)
        def function(part: SubClient[Any], /, *arguments: P.args, **named: P.kwargs) -> Any:
            return part._core.runtime.finish(self._method(part, *arguments, **named))

        cast(Any, function).__signature__ = signature(self._method)
        return function


class Page(TypedDict, Generic[T]):
    """Some results of a query."""

    items: list[T]
    """The results, in the order of the query."""
    next_page_token: NotRequired[str]
    """Send it as `page_token` with the same query to get the next page. It is missing on the last page."""
    count: NotRequired[Count]
    """How many match in all, if the query has `count`."""
    plan: NotRequired[Plan]
    """How the query was answered, if it has `explain`."""
    unknown_keys: NotRequired[list[str]]
    """Keys in the query that none of the searched resources has. Check their spelling."""
    other_values: NotRequired[KeyValues]
    """If there are no results: values in the query that something has with another type. Here, they have that type."""
    restricted: NotRequired[bool]
    """Whether you may see only some of the resources."""


class Results(SubClient[R], Generic[R, T]):
    """The results of a query. A loop over them reads one page after the other. `page` reads only the first.

    The `limit` of the query is only the page size. For the first N results, set it to N, and use
    `itertools.islice(results, N)`, or leave the loop after N results.
    """

    def __init__(
        self, part: SubClient[R], query: str | Query, operation: str, *arguments: str, **parameters: str | None
    ) -> None:
        super().__init__(part._core)
        self._query, self._operation, self._arguments, self._parameters = query, operation, arguments, parameters

    @both
    async def page(self) -> Page[T]:
        """Returns the first page."""
        return await self._page(await self._core.with_queries(self._query))

    async def _page(self, query: Any) -> Page[T]:
        if isinstance(query, dict) and isinstance(query.get("pick"), dict):
            # A round robin moves a cursor, so a retry would skip results.
            return cast(
                Page[T],
                await self._core.change(self._operation, *self._arguments, body=query, **cast(Any, self._parameters)),
            )
        return cast(Page[T], await self._core.read(self._operation, *self._arguments, body=query, **self._parameters))

    async def _all(self) -> AsyncIterator[T]:
        query: Any = await self._core.with_queries(self._query)
        while True:
            page = await self._page(query)
            if not page["items"] and not (query and query.get("page_token")):
                self._core.log_query_warnings("a query finds nothing", page)
            for item in page["items"]:
                yield item
            if not page.get("next_page_token"):
                return
            query = (query or {}) | {"page_token": page["next_page_token"]}

    def __iter__(self: Results[Threads, T]) -> Iterator[T]:
        return iterate(self._all())

    def __aiter__(self: Results[Asyncio, T]) -> AsyncIterator[T]:
        return self._all()


class Event(TypedDict, Generic[T]):
    """A part of a stream, which begins with a `reset`, all present resources, and `ready`."""

    event: Literal["reset", "changed", "removed", "ready"]
    """What to do: forget all resources, add or replace one, or remove one. After `ready`, events are news."""
    resource: NotRequired[T]
    """With `changed`: the resource."""
    id: NotRequired[Id]
    """With `removed`: its id."""
    key_values: NotRequired[KeyValues]
    """With `removed`: its key values."""


class Events(SubClient[R], Generic[R, T]):
    """What happens, for as long as you read it. If a server fails, it goes on with the next one."""

    def __init__(self, part: SubClient[R], query: str, operation: str, *arguments: str) -> None:
        super().__init__(part._core)
        self._call = Call(operation, arguments, parameters={"query": query or None}, is_stream=True)

    async def _all(self) -> AsyncIterator[Event[T]]:
        runtime = self._core.runtime
        while True:
            reply = await self._core.send(self._call)
            assert reply.stream is not None
            fields: dict[str, str] = {}
            try:
                async for line in runtime.lines(reply.stream):
                    if line:
                        name, _, value = line.partition(":")
                        fields[name] = value.removeprefix(" ")
                        continue
                    # Only an empty line ends an event. The connection may break before.
                    self._call.last_event_id = fields.get("id", self._call.last_event_id)
                    if "data" in fields:
                        yield json.loads(fields["data"])
                    fields = {}
            except (httpx.TransportError, TimeoutError):
                # The next server knows what has happened since the last event.
                pass
            await runtime.sleep(STREAM_PAUSE)

    def __iter__(self: Events[Threads, T]) -> Iterator[Event[T]]:
        return iterate(self._all())

    def __aiter__(self: Events[Asyncio, T]) -> AsyncIterator[Event[T]]:
        return self._all()


class Opening(Coroutine[Any, Any, T]):
    """Can be awaited, or used with `async with`."""

    def __init__(self, work: Coroutine[Any, Any, T]) -> None:
        self._work = work
        self._opened: Any = None

    def __await__(self) -> Generator[Any, Any, T]:
        return self._work.__await__()

    def send(self, value: Any) -> Any:
        return self._work.send(value)

    def throw(self, *error: Any) -> Any:
        return self._work.throw(*error)

    def close(self) -> None:
        self._work.close()

    async def __aenter__(self) -> T:
        self._opened = await self._work
        return cast(T, await self._opened.__aenter__())

    async def __aexit__(self, *error: Any) -> Any:
        return await self._opened.__aexit__(*error)


class opening(Generic[P, T]):
    """Like `both`, for something that can be used with `with` or `async with`."""

    def __init__(self, method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> None:
        self._method = both(method)
        functools.update_wrapper(cast(Any, self), method)

    @overload
    def __get__(self, part: None, owner: Any) -> opening[P, T]: ...
    @overload
    def __get__(self, part: SubClient[Threads], owner: Any) -> Callable[P, T]: ...
    @overload
    def __get__(self, part: SubClient[Asyncio], owner: Any) -> Callable[P, Opening[T]]: ...

    def __get__(self, part: SubClient[Any] | None, owner: Any) -> Any:
        if part is None:
            return self
        return MethodType(self._open if part._core.runtime.is_asyncio else self._method._function, part)

    @functools.cached_property
    def _open(self) -> Callable[..., Opening[T]]:
        @functools.wraps(self._method._function)
        def open(*arguments: Any, **named: Any) -> Opening[T]:
            return Opening(self._method._function(*arguments, **named))

        return open
