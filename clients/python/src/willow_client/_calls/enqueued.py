"""Waits for the end of the work on an item that was added."""

from __future__ import annotations

import functools
import math
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Concatenate, Generic, Literal, ParamSpec, cast, overload

from .._transport.asyncio_runtime import Asyncio
from .._transport.clock import now
from .._transport.runtime import run
from .._transport.thread_runtime import Threads
from ..errors import NotDoneError, OutputError, UnfinishedError, WillowError
from ..types import EnqueueReply, EnqueueStatus, Id, ItemResult
from . import core as core_module
from .core import Call, Core, log
from .methods import SubClient, both, milliseconds
from .retries import QUEUED_PAUSE, WAIT_PAUSE

P = ParamSpec("P")


class Reply(dict[str, Any], Any):  # type: ignore[misc]
    """An `EnqueueReply` that can also wait for the result.

    A `TypedDict` cannot have methods. Because of the base `Any`, type checkers accept this wherever they expect one.
    """

    def __init__(self, core: Core, queue: str, reply: EnqueueReply) -> None:
        super().__init__(reply)
        self._core, self._queue = core, queue

    def __reduce__(self) -> tuple[Any, ...]:
        """Lets pickle and copy make a plain dictionary. The connections stay here."""
        return dict, (dict(self),)

    if TYPE_CHECKING:

        @overload  # type: ignore[override]
        def __getitem__(self, name: Literal["channel", "item"], /) -> Id: ...
        @overload
        def __getitem__(self, name: Literal["revision", "max_weight", "waits_for"], /) -> int: ...
        @overload
        def __getitem__(self, name: Literal["status"], /) -> EnqueueStatus: ...
        @overload
        def __getitem__(self, name: Literal["unknown_after"], /) -> list[int]: ...
        @overload
        def __getitem__(self, name: Literal["cost_exceeds_limit"], /) -> bool: ...
        def __getitem__(self, name: str, /) -> Any: ...

        @overload  # type: ignore[override]
        def get(self, name: Literal["channel", "item"], default: object = None, /) -> Id: ...
        @overload
        def get(self, name: Literal["revision"], default: object = None, /) -> int: ...
        @overload
        def get(self, name: Literal["max_weight", "waits_for"], default: int | None = None, /) -> int | None: ...
        @overload
        def get(self, name: Literal["status"], default: object = None, /) -> EnqueueStatus: ...
        @overload
        def get(self, name: Literal["unknown_after"], default: list[int] | None = None, /) -> list[int] | None: ...
        @overload
        def get(self, name: Literal["cost_exceeds_limit"], default: bool | None = None, /) -> bool | None: ...
        def get(self, name: str, default: object = None, /) -> Any: ...


class Enqueued(Reply):
    """What an enqueue did, as in `types.EnqueueReply`. `result` waits for the end of the work."""

    def result(self, timeout: float | None = None) -> Any:
        """Waits until a worker has done the item, and returns what its function has returned. See `Queue.result`."""
        return run(result(self._core, self._queue, self["item"], timeout, is_added=True))


class AsyncEnqueued(Reply):
    """What an enqueue did, as in `types.EnqueueReply`. `result` waits for the end of the work."""

    async def result(self, timeout: float | None = None) -> Any:
        """Waits until a worker has done the item, and returns what its function has returned. See `Queue.result`."""
        return await result(self._core, self._queue, self["item"], timeout, is_added=True)


class adding(Generic[P]):
    """Like `both`, for a call that adds an item."""

    def __init__(self, method: Callable[Concatenate[Any, P], Coroutine[Any, Any, EnqueueReply]]) -> None:
        @functools.wraps(method)
        async def add(part: SubClient[Any], *arguments: P.args, **named: P.kwargs) -> Reply:
            kind = AsyncEnqueued if part._core.runtime.is_asyncio else Enqueued
            return kind(part._core, part._scope[0], await method(part, *arguments, **named))

        self._method: both[P, Reply] = both(cast(Any, add))
        functools.update_wrapper(cast(Any, self), method)

    @overload
    def __get__(self, part: None, owner: Any) -> adding[P]: ...
    @overload
    def __get__(self, part: SubClient[Threads], owner: Any) -> Callable[P, Enqueued]: ...
    @overload
    def __get__(self, part: SubClient[Asyncio], owner: Any) -> Callable[P, Coroutine[Any, Any, AsyncEnqueued]]: ...

    def __get__(self, part: SubClient[Any] | None, owner: Any) -> Any:
        return self if part is None else self._method.__get__(part, owner)


async def result(core: Core, queue: str, item: Id, timeout: float | None, *, is_added: bool = False) -> Any:
    """Waits in parts, because proxies end calls that take too long. If `is_added`, a server has just added the item."""
    end = math.inf if timeout is None else now() + timeout
    known: ItemResult | None = None
    is_failing = False
    while True:
        sent = now()
        part = min(max(end - sent, 0), core_module.WAIT_PART)
        long_poll = core.untraced().changed(timeout=core.timeout + part, attempt_timeout=core.attempt_timeout + part)
        wait: dict[str, str | None] = {"wait_ms": str(milliseconds(part))}
        failure = None
        try:
            known = await long_poll.call(Call(core_module.GET_RESULT, (queue, item), None, wait))
            if known["ended"]:
                return output(item, known)
        except WillowError as error:
            # If a server has answered before, it may just restart.
            if isinstance(error, NotDoneError) or not ((known or is_added) and error.is_retryable):
                raise
            failure = error
            if not is_failing:
                log.warning("the wait for the item %s keeps failing; retrying: %s", item, error)
        is_failing = failure is not None
        if now() >= end:
            raise UnfinishedError(progress_text(item, known)) from failure
        await core.runtime.sleep(min(QUEUED_PAUSE if failure else WAIT_PAUSE - (now() - sent), end - now()))


def output(item: Id, ended: ItemResult) -> Any:
    how = ended.get("result", "done")
    if how != "done":
        raise NotDoneError(item, how, ended.get("reason", ""))
    if "output_error" in ended:
        raise OutputError(item, ended["output_error"])
    return ended.get("output")


def progress_text(item: Id, known: ItemResult | None) -> str:
    """Says how far the work is, for people."""
    if known is None:
        return f"no server reported whether the item {item} is done"
    states = {"waiting": "no worker has started it yet", "delayed": "it waits for its due time or its dependencies"}
    state = states.get(known.get("state", ""), "it is in flight")
    return f"the item {item} is not done: {known.get('progress') or state}"
