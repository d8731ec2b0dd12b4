"""The runtime of `AsyncClient`."""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Any, cast

import httpx

from .busy_loop import eagerly, ticking, timeout_unless_blocked
from .certificates import Certificates
from .clock import now
from .connections import close, forget, pools
from .event import Event
from .http.asynchronous import AsyncPool
from .http.routing import Router
from .http.tracing import instrumentation_for
from .runtime import CLOSE_TIMEOUT, LIMITS, RELEASE_TIMEOUT, Reply, Request, Runtime, T, Work, check_size
from .side_loop import SideLoop

LAG_PERIOD = 0.25
"""How often the lag of the event loop is measured during a heartbeat, in seconds."""


@dataclass
class LoopState:
    """What a client has in one event loop."""

    http: httpx.AsyncClient | None = None
    router: Router | None = None
    closing: AsyncGenerator[None] | None = None
    """Closes the connections. asyncio ends such generators together with their loop."""
    ending: set[asyncio.Task[None]] = field(default_factory=set)
    endless: set[asyncio.Task[None]] = field(default_factory=set)
    locals: dict[type, object] = field(default_factory=dict)
    belongs_to_parent: bool = False
    """The loop runs in the process from which this one was forked."""


class Asyncio(Runtime):
    is_asyncio = True

    def __init__(self, http: httpx.AsyncClient | None, certificates: Certificates) -> None:
        super().__init__(certificates, is_given=http is not None)
        self._given = http
        self._is_given_usable = True
        self._context = None if http else certificates.context()
        self._loops: dict[asyncio.AbstractEventLoop, LoopState] = {}
        self._parent_loops: list[LoopState] = []
        """Must stay as they are. To close their connections would change the selector that both processes share."""

    def after_fork(self) -> None:
        for state in self._loops.values():
            if state.router:
                state.router.pool.disown()
        self._parent_loops += self._loops.values()
        self._loops = {loop: LoopState(belongs_to_parent=True) for loop in self._loops if loop.is_running()}
        self._context = None
        self._is_given_usable = self._given is None or forget(self._given)

    def _here(self) -> LoopState:
        loop = asyncio.get_running_loop()
        if loop not in self._loops:
            self._loops[loop] = LoopState()
        return self._loops[loop]

    async def _open(self, here: LoopState) -> httpx.AsyncClient:
        """Returns the connections of the running event loop."""
        if here.belongs_to_parent:
            raise RuntimeError("this event loop runs in the parent process; start a new one after the fork")
        if here.http is None or here.closing is None:
            ended = [loop for loop in list(self._loops) if loop.is_closed()]
            for loop in ended:
                self._loops.pop(loop, None)
            here.http = self._take_given(self._given, bool(ended)) if self._given else here.http or self._new(here)
            here.closing = close_at_end(here.http, here.router)
            await anext(here.closing)
        return here.http

    def _new(self, here: LoopState) -> httpx.AsyncClient:
        # To read the certificates takes longer than a call.
        self._context = self._context or self.certificates.context()
        http = httpx.AsyncClient(verify=self._context, limits=LIMITS)
        here.router = Router(http, AsyncPool(self._context))
        return http

    def _take_given(self, given: httpx.AsyncClient, has_old_connections: bool) -> httpx.AsyncClient:
        """Lets the running event loop have the only client."""
        if has_old_connections:
            self._is_given_usable = forget(given)
        if not self._is_given_usable or (any(loop.http for loop in self._loops.values()) and pools(given)):
            raise RuntimeError(
                "another event loop or process uses this httpx.AsyncClient; leave out `http`, or make a client for each"
            )
        return given

    def finish(self, work: Work[T]) -> Work[T]:
        return work

    async def send(self, request: Request, limit: float) -> Reply:
        here = self._here()
        http = await self._open(here)
        if here.router and (reply := await here.router.send(request, limit)):
            return reply
        if request.lease_end is None:
            async with asyncio.timeout(limit):
                return await exchange(http, request, limit)
        # The timeouts of httpx would count the time in which the loop is blocked, so they get the rest of the lease.
        left = max(request.lease_end - now(), 0.001)
        async with timeout_unless_blocked(limit, left):
            return await eagerly(exchange(http, request, left))

    def hides_requests(self) -> bool:
        if self._given:
            return False
        here = self._here()
        if here.http is None and not here.belongs_to_parent:
            here.http = self._new(here)
        return here.router is not None and not here.router.patches.packages()

    def local(self, kind: type[T], *arguments: Any) -> T:
        found = self._here().locals
        if kind not in found:
            found[kind] = kind(*arguments)
        return cast(T, found[kind])

    async def yield_to_loop(self) -> None:
        await asyncio.sleep(0)

    def has_ready_tasks(self) -> bool:
        # asyncio has no public API for this, and uvloop none at all.
        return bool(getattr(asyncio.get_running_loop(), "_ready", True))

    def measuring_lag(self, note: Callable[[float], None]) -> contextlib.AbstractContextManager[None]:
        return ticking(LAG_PERIOD, note)

    @property
    def has_side_loop(self) -> bool:
        # The connections of the caller belong to one event loop.
        return self._given is None

    async def on_side_loop(self, work: Work[T]) -> T:
        return await self.local(SideLoop).run(work)

    async def lines(self, stream: httpx.Response) -> AsyncIterator[str]:
        async with contextlib.aclosing(stream):
            async for line in stream.aiter_lines():
                yield line

    async def wait(self, event: Event, seconds: float | None) -> bool:
        loop = asyncio.get_running_loop()
        woken, thread = loop.create_future(), threading.get_ident()

        def end() -> None:
            if not woken.done():
                woken.set_result(None)

        def wake() -> None:
            if threading.get_ident() == thread and asyncio.current_task(loop):
                # The loop is awake, so it needs no system call.
                loop.call_soon(end)
                return
            # The loop may have ended in the meantime.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(end)

        with event.waking(wake):
            if not event.is_set():
                timer = None if seconds is None else loop.call_later(seconds, end)
                try:
                    await woken
                finally:
                    if timer:
                        timer.cancel()
        return event.is_set()

    def start(self, work: Work[None], *, must_end: bool) -> None:
        here = self._here()
        begin(work, here.ending if must_end else here.endless)

    def detach(self, work: Work[None]) -> Callable[[], object]:
        return begin(work, self._here().endless).cancel

    async def all(self, works: list[Work[None]], stop: Callable[[], None], done: Event | None = None) -> None:
        tasks = [asyncio.create_task(work) for work in works]
        running, ended = set(tasks), done or Event()

        def note_end(task: asyncio.Task[None]) -> None:
            running.discard(task)
            if not running:
                ended.set()

        for task in tasks:
            task.add_done_callback(note_end)
        try:
            # If this is cancelled, the tasks go on.
            await self.wait(ended, None if tasks else 0)
        except asyncio.CancelledError:
            stop()
            await self.wait(ended, None)
            raise
        finally:
            for task in tasks:
                task.cancel()

    async def call(self, function: Callable[[T], Any], argument: T, interrupts: list[Callable[[], object]]) -> Any:
        task = asyncio.ensure_future(function(argument))
        interrupts.append(task.cancel)
        try:
            return await task
        finally:
            interrupts.remove(task.cancel)

    async def close(self) -> None:
        here = self._here()
        # A task that has not begun yet could not give anything back.
        await asyncio.sleep(0)
        for task in here.endless:
            task.cancel()
        if here.endless:
            await asyncio.wait(here.endless, timeout=RELEASE_TIMEOUT)
        if here.ending:
            await asyncio.wait(here.ending, timeout=CLOSE_TIMEOUT - RELEASE_TIMEOUT)
        if here.closing:
            await here.closing.aclose()
        if http := here.http or self._given:
            await http.aclose()


async def exchange(http: httpx.AsyncClient, request: Request, limit: float) -> Reply:
    sent = http.build_request(request.method, request.url, **request.options(limit))
    with instrumentation_for(request):
        response = await http.send(sent, stream=True, follow_redirects=False)
    if request.is_stream and response.status_code == 200:
        return Reply(response.status_code, response.headers.raw, stream=response)
    async with contextlib.aclosing(response):
        body = bytearray()
        async for part in response.aiter_bytes():
            body += part
            check_size(len(body))
    return Reply(response.status_code, response.headers.raw, bytes(body))


def begin(work: Work[None], tasks: set[asyncio.Task[None]]) -> asyncio.Task[None]:
    """Starts a task, which is in this set until it ends."""
    task = asyncio.create_task(work)
    tasks.add(task)
    task.add_done_callback(tasks.discard)
    return task


async def close_at_end(http: httpx.AsyncClient, router: Router | None) -> AsyncGenerator[None]:
    """Closes connections when this is closed. asyncio does so with all such generators at the end of their loop."""
    process = os.getpid()
    try:
        yield
    finally:
        # If a function forks and ends the program, the loop also ends in the child.
        if os.getpid() == process:
            if router:
                await http.aclose()
                router.pool.close()
                # A transport closes its socket in the next iteration.
                await asyncio.sleep(0)
            else:
                # Another loop can then use a client of yours.
                await close(http)
