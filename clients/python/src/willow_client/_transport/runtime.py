"""What differs between threads and asyncio.

The rules of the client are written once, as coroutines. `Asyncio` runs them as asyncio does. `Threads` has only
functions that block, so a coroutine that uses it never stops to wait for an event loop, and `run` can run it like a
normal function.
"""

from __future__ import annotations

import contextlib
import os
import weakref
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, ParamSpec, TypeVar, cast

import httpx

from .certificates import Certificates
from .event import Event

P = ParamSpec("P")
T = TypeVar("T")
Work = Coroutine[Any, Any, T]

MAX_REPLY = 256 << 20
"""The largest answer in bytes. It is enough for a dequeue of many large items."""

CONNECT_TIMEOUT = 5.0
"""How long a connection may take to open, in seconds."""

CLOSE_TIMEOUT = 15.0
"""How long to wait for work in the background, in seconds."""

RELEASE_TIMEOUT = 2.0
"""How long to wait on close until everything that is still held has been released, in seconds."""

MAX_IDLE = 64
"""How many idle connections are kept."""

KEEPALIVE = 60.0
"""How long an idle connection can be reused, in seconds."""

LIMITS = httpx.Limits(max_connections=None, max_keepalive_connections=MAX_IDLE, keepalive_expiry=KEEPALIVE)
"""Each call has a connection of its own while it waits. So there must be no maximum. But only a few may be idle: for
each call, httpx compares all idle ones with all others.
"""


@dataclass(slots=True)
class Request:
    method: str
    server: str
    target: str
    """Path and query, percent-encoded."""
    headers: Mapping[str, str]
    body: bytes
    is_stream: bool = False
    lease_end: float | None = None
    """Only for a heartbeat that cannot leave its event loop: when its response is no longer of use."""
    is_traced: bool = True

    @property
    def url(self) -> str:
        return self.server + self.target

    def options(self, limit: float) -> dict[str, Any]:
        timeout = httpx.Timeout(limit, connect=limit if self.lease_end else min(limit, CONNECT_TIMEOUT))
        return {"headers": self.headers, "content": self.body, "timeout": timeout}


@dataclass(slots=True)
class Reply:
    status: int
    headers: Sequence[tuple[bytes, bytes]]
    body: bytes = b""
    stream: httpx.Response | None = None

    def header(self, name: bytes) -> str:
        """Returns the value of a header, or an empty string. The name is in lower case."""
        for found, value in self.headers:
            if found.lower() == name:
                return value.decode("latin-1").strip()
        return ""


class Runtime(ABC):
    """Threads or asyncio."""

    is_asyncio: ClassVar[bool]
    """Whether it has an event loop, so that `yield_to_loop` runs everything that is ready at the same moment."""

    def __init__(self, certificates: Certificates, *, is_given: bool) -> None:
        """`is_given` says whether the caller has made the connections."""
        if is_given and not certificates.is_default:
            raise ValueError("give either http= or the certificates; httpx takes them as verify=")
        self.certificates = certificates
        RUNTIMES.add(self)

    @abstractmethod
    def after_fork(self) -> None:
        """Begins anew in a forked process, which has copies of our connections, but not our threads. This must neither
        fail nor wait.
        """

    @abstractmethod
    def finish(self, work: Work[T]) -> Any:
        """Returns the result of a coroutine, or something to await."""

    @abstractmethod
    async def send(self, request: Request, limit: float) -> Reply:
        """Sends a request once. The response must arrive in this time, in seconds."""

    @abstractmethod
    def hides_requests(self) -> bool:
        """Returns whether only this client sees its requests. Others may count, sign, trace or mock single calls."""

    @abstractmethod
    def local(self, kind: type[T], *arguments: Any) -> T:
        """Returns the only object of this kind in this process or event loop. The first call makes it."""

    @abstractmethod
    async def yield_to_loop(self) -> None:
        """Waits for one iteration of the event loop, if there is one."""

    def has_ready_tasks(self) -> bool:
        """Returns whether `yield_to_loop` may run anything."""
        return False

    def measuring_lag(self, note: Callable[[float], None]) -> contextlib.AbstractContextManager[None]:
        """Reports by how many seconds the timers of the event loop are late, if there is one."""
        return contextlib.nullcontext()

    @property
    def has_side_loop(self) -> bool:
        """Whether `on_side_loop` can use another thread."""
        return False

    async def on_side_loop(self, work: Work[T]) -> T:
        """Runs a request in a way that does not depend on how busy the event loop is."""
        return await work

    @abstractmethod
    def lines(self, stream: httpx.Response) -> AsyncIterator[str]:
        """Reads a stream, and closes it at the end."""

    @abstractmethod
    async def wait(self, event: Event, seconds: float | None) -> bool:
        """Waits until an event is set, for at most this time. Returns whether it is set."""

    async def sleep(self, seconds: float) -> None:
        await self.wait(Event(), seconds)

    @abstractmethod
    def start(self, work: Work[None], *, must_end: bool) -> None:
        """Starts work in the background. If it must end, `close` waits for it. Other work is cancelled at the end."""

    @abstractmethod
    def detach(self, work: Work[None]) -> Callable[[], object] | None:
        """Starts work that delays no end. Returns a function that cancels it, if that is possible."""

    @abstractmethod
    async def all(self, works: list[Work[None]], stop: Callable[[], None], done: Event | None = None) -> None:
        """Runs all of this at the same time. If it is cancelled, it calls `stop`, and still waits for the end.

        If the caller sets `done`, this returns without waiting for the rest.
        """

    @abstractmethod
    async def call(self, function: Callable[[T], Any], argument: T, interrupts: list[Callable[[], object]]) -> Any:
        """Calls a function of the user. While it runs, `interrupts` has a function that interrupts it, if that is
        possible.
        """

    @abstractmethod
    async def close(self) -> None: ...


RUNTIMES: weakref.WeakSet[Runtime] = weakref.WeakSet()
"""Those of all clients of this process."""


def after_fork() -> None:
    for runtime in list(RUNTIMES):
        runtime.after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=after_fork)


def check_size(size: int) -> None:
    if size > MAX_REPLY:
        raise ValueError("the answer is too large")


def run(work: Work[T]) -> T:
    """Runs a coroutine whose functions all block."""
    try:
        work.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise RuntimeError("a blocking client cannot wait for an event loop")


def iterate(items: AsyncIterator[T]) -> Iterator[T]:
    """Like `run`, for a generator."""
    try:
        while True:
            try:
                item = run(cast(Work[T], items.__anext__()))
            except StopAsyncIteration:
                return
            yield item
    finally:
        run(cast(Any, items).aclose())
