"""The runtime of `Client`. It blocks, and uses threads for background work."""

from __future__ import annotations

import atexit
import contextlib
import os
import threading
import time
from asyncio import CancelledError
from collections.abc import AsyncIterator, Callable
from typing import Any, cast

import httpx

from .certificates import Certificates
from .connections import forget
from .event import Event
from .http.blocking import BlockingPool
from .http.routing import Router
from .http.tracing import instrumentation_for
from .runtime import (
    CLOSE_TIMEOUT,
    LIMITS,
    RELEASE_TIMEOUT,
    RUNTIMES,
    Reply,
    Request,
    Runtime,
    T,
    Work,
    check_size,
    run,
)

SIGNAL_PAUSE = 0.1
"""How often the main thread looks for signals while it waits, in seconds. On Windows, they do not interrupt it."""


class Background(threading.Thread):
    """Does work in the background. It can be cancelled while it waits, like a task of asyncio."""

    def __init__(self, work: Work[None]) -> None:
        super().__init__(name="willow", daemon=True)
        self._work = work
        self.cancelled, self.ended = Event(), Event()

    def run(self) -> None:
        try:
            with contextlib.suppress(CancelledError):
                run(self._work)
        finally:
            self.ended.set()


class Threads(Runtime):
    is_asyncio = False

    def __init__(self, http: httpx.Client | None, certificates: Certificates) -> None:
        super().__init__(certificates, is_given=http is not None)
        self._is_given = http is not None
        self._router: Router | None = None
        self._http: httpx.Client | None = http or self._new()
        self._opening = threading.Lock()
        self._ending: set[Background] = set()
        self._endless: set[Background] = set()
        self._locals: dict[type, object] = {}
        self._is_cancelled = False

    def after_fork(self) -> None:
        self._opening, self._ending, self._endless = threading.Lock(), set(), set()
        self._locals, self._is_cancelled = {}, False
        if self._router:
            self._router.pool.disown()
        is_usable = self._http is not None and forget(self._http)
        if not (self._is_given and is_usable):
            self._http = None

    def _open(self) -> httpx.Client:
        if self._http:
            return self._http
        if self._is_given:
            raise RuntimeError("this process cannot use the httpx.Client of its parent; make it after the fork")
        with self._opening:
            self._http = self._http or self._new()
            return self._http

    def _new(self) -> httpx.Client:
        tls = self.certificates.context()
        http = httpx.Client(verify=tls, limits=LIMITS)
        self._router = Router(http, BlockingPool(tls))
        return http

    def finish(self, work: Work[T]) -> T:
        return run(work)

    async def send(self, request: Request, limit: float) -> Reply:
        http = self._open()
        if self._router and (reply := await self._router.send(request, limit)):
            return reply
        end = time.monotonic() + limit
        sent = http.build_request(request.method, request.url, **request.options(limit))
        with instrumentation_for(request):
            response = http.send(sent, stream=True, follow_redirects=False)
        if request.is_stream and response.status_code == 200:
            return Reply(response.status_code, response.headers.raw, stream=response)
        with contextlib.closing(response):
            body = bytearray()
            for part in response.iter_bytes():
                body += part
                check_size(len(body))
                if time.monotonic() > end:
                    raise TimeoutError
        return Reply(response.status_code, response.headers.raw, bytes(body))

    def hides_requests(self) -> bool:
        self._open()
        return self._router is not None and not self._router.patches.packages()

    def local(self, kind: type[T], *arguments: Any) -> T:
        return cast(T, self._locals.get(kind) or self._locals.setdefault(kind, kind(*arguments)))

    async def yield_to_loop(self) -> None:
        pass

    async def lines(self, stream: httpx.Response) -> AsyncIterator[str]:
        process = os.getpid()
        try:
            for line in stream.iter_lines():
                yield line
                if os.getpid() != process:
                    raise httpx.ReadError("this connection belongs to the parent process")
        finally:
            if os.getpid() == process:
                stream.close()

    async def wait(self, event: Event, seconds: float | None) -> bool:
        # A signal handler can release a lock, even if it interrupts this thread while it waits. `SimpleQueue` allows
        # that too, but in Python 3.11 its `get` never returns if the timeout passes just before it blocks.
        asleep = threading.Lock()
        asleep.acquire()

        def wake() -> None:
            # It may be called twice.
            with contextlib.suppress(RuntimeError):
                asleep.release()

        thread = threading.current_thread()
        cancelled = thread.cancelled if isinstance(thread, Background) else Event()
        with event.waking(wake), cancelled.waking(wake):
            if not event.is_set() and not cancelled.is_set():
                asleep.acquire(timeout=-1 if seconds is None else min(max(seconds, 0), threading.TIMEOUT_MAX))
        if isinstance(thread, Background) and cancelled.is_set():
            # Only once, so that it can still give something back.
            thread.cancelled = Event()
            raise CancelledError
        return event.is_set()

    def start(self, work: Work[None], *, must_end: bool) -> None:
        threads = self._ending if must_end else self._endless

        async def body() -> None:
            try:
                await work
            finally:
                threads.discard(thread)

        whole = body()
        thread = Background(whole)
        threads.add(thread)
        if self._is_cancelled and not must_end and isinstance(threading.current_thread(), Background):
            # `cancel` has come just before the work that it cancels started this.
            thread.cancelled.set()
        try:
            thread.start()
        except RuntimeError:
            threads.discard(thread)
            whole.close()
            work.close()
            raise

    def detach(self, work: Work[None]) -> None:
        Background(work).start()

    async def all(self, works: list[Work[None]], stop: Callable[[], None], done: Event | None = None) -> None:
        threads = [threading.Thread(target=run, args=(work,), name="willow worker", daemon=True) for work in works]
        for thread in threads:
            thread.start()
        for thread in threads:
            while thread.is_alive() and not (done and done.is_set()):
                thread.join(SIGNAL_PAUSE)

    async def call(self, function: Callable[[T], Any], argument: T, interrupts: list[Callable[[], object]]) -> Any:
        return function(argument)

    async def close(self) -> None:
        self.cancel()
        await self.wait_for(self._endless, time.monotonic() + RELEASE_TIMEOUT)
        await self.wait_for(self._ending, time.monotonic() + CLOSE_TIMEOUT - RELEASE_TIMEOUT)
        if self._http:
            self._http.close()
        if self._router:
            self._router.pool.close()

    def cancel(self) -> None:
        """Ends what would go on for ever."""
        self._is_cancelled = True
        for thread in list(self._endless):
            thread.cancelled.set()

    async def wait_for(self, threads: set[Background], latest: float) -> None:
        """Waits until these threads and those that they start have ended, but at most until this time."""
        while (running := list(threads)) and time.monotonic() < latest:
            for thread in running:
                await self.wait(thread.ended, latest - time.monotonic())


def release_at_exit() -> None:
    """Gives back what this process still holds when its program ends. No new thread can begin then."""
    runtimes = [runtime for runtime in list(RUNTIMES) if isinstance(runtime, Threads)]
    for runtime in runtimes:
        runtime.cancel()
    latest = time.monotonic() + RELEASE_TIMEOUT
    for runtime in runtimes:
        run(runtime.wait_for(runtime._endless, latest))
        run(runtime.wait_for(runtime._ending, latest))
        # Later exit handlers may still use the client.
        runtime._is_cancelled = False


atexit.register(release_at_exit)
