"""Blocks, and works in the background with threads."""

from __future__ import annotations

import atexit
import contextlib
import os
import threading
import time
from asyncio import CancelledError
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any, cast

import httpx

from ._certificates import Certificates
from ._connections import forget, is_patched
from ._event import Event
from ._runtime import (
    CLOSE_TIMEOUT,
    GIVE_BACK_TIMEOUT,
    LIMITS,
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
    has_turns = False

    def __init__(self, http: httpx.Client | None, certificates: Certificates) -> None:
        super().__init__(certificates, is_given=http is not None)
        self._is_given = http is not None
        self._http: httpx.Client | None = http or self._new()
        self._opening = threading.Lock()
        self._ending: set[Background] = set()
        self._endless: set[Background] = set()
        self._locals: dict[type, object] = {}

    def begin_child(self) -> None:
        self._opening, self._ending, self._endless = threading.Lock(), set(), set()
        self._locals = {}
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
        return httpx.Client(verify=self.certificates.context(), limits=LIMITS)

    def finish(self, work: Work[T]) -> T:
        return run(work)

    async def send(self, request: Request, limit: float) -> Reply:
        end, http = time.monotonic() + limit, self._open()
        sent = http.build_request(request.method, request.url, **request.options(limit))
        response = http.send(sent, stream=True, follow_redirects=False)
        if request.is_stream and response.status_code == 200:
            return Reply(response.status_code, response.headers, stream=response)
        with contextlib.closing(response):
            body = bytearray()
            for part in response.iter_bytes():
                body += part
                check_size(len(body))
                if time.monotonic() > end:
                    raise TimeoutError
        return Reply(response.status_code, response.headers, bytes(body))

    def hides_requests(self) -> bool:
        return not self._is_given and not is_patched(self._open())

    def local(self, kind: type[T], *arguments: Any) -> T:
        return cast(T, self._locals.get(kind) or self._locals.setdefault(kind, kind(*arguments)))

    async def let_others_run(self) -> None:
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
        try:
            thread.start()
        except RuntimeError:
            threads.discard(thread)
            whole.close()
            work.close()
            raise

    def detach(self, work: Work[None]) -> None:
        Background(work).start()

    async def all(self, works: list[Work[None]], stop: Callable[[], None]) -> None:
        threads = [threading.Thread(target=run, args=(work,), name="willow worker", daemon=True) for work in works]
        for thread in threads:
            thread.start()
        for thread in threads:
            while thread.is_alive():
                thread.join(SIGNAL_PAUSE)

    async def call(self, function: Callable[[T], Any], argument: T, interrupts: list[Callable[[], object]]) -> Any:
        return function(argument)

    async def close(self) -> None:
        self.cancel()
        await self.wait_for(self._endless, time.monotonic() + GIVE_BACK_TIMEOUT)
        await self.wait_for(self._ending, time.monotonic() + CLOSE_TIMEOUT - GIVE_BACK_TIMEOUT)
        if self._http:
            self._http.close()

    def cancel(self) -> None:
        """Ends what would go on for ever."""
        for thread in list(self._endless):
            thread.cancelled.set()

    async def wait_for(self, threads: Iterable[Background], latest: float) -> None:
        """Waits until these threads have ended, but not for longer than until this time."""
        for thread in list(threads):
            await self.wait(thread.ended, latest - time.monotonic())


def give_back() -> None:
    """Gives back what this process still holds when its program ends. No new thread can begin then."""
    runtimes = [runtime for runtime in list(RUNTIMES) if isinstance(runtime, Threads)]
    for runtime in runtimes:
        runtime.cancel()
    latest = time.monotonic() + GIVE_BACK_TIMEOUT
    for runtime in runtimes:
        run(runtime.wait_for([*runtime._endless, *runtime._ending], latest))


atexit.register(give_back)
