"""Ends the workers of this process when it gets SIGTERM or Ctrl-C.

Python has one handler for each signal. So all workers share ours, and it passes the signal on to the one that was there
before, such as that of a web server:

    first worker begins     our handlers replace the others
    first signal            all workers are told to stop, and the handler before ours is called, unless it would only
                            end the program
    second signal           the handler before ours is called in any case, so it may end the program at once
    last worker ends        the others are put back
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import threading
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from types import FrameType
from typing import Any


class Handler:
    """Our handler of one signal."""

    def __init__(self, workers: Workers, number: int) -> None:
        self._workers, self._number = workers, number
        self._before: Any = signal.getsignal(number)
        signal.signal(number, self)

    def restore(self) -> None:
        # If other code has replaced it in the meantime, that handler stays.
        present: object = signal.getsignal(self._number)
        if present is self:
            signal.signal(self._number, self._before)

    def __call__(self, number: int, frame: FrameType | None) -> None:
        # The handler of `asyncio.run` cancels the main task at the first Ctrl-C.
        is_of_asyncio = isinstance(getattr(getattr(self._before, "func", None), "__self__", None), asyncio.Runner)
        is_first = self._workers.stop()
        if is_of_asyncio or self._before in (signal.SIG_DFL, signal.default_int_handler):
            if is_first:
                return
            self.restore()
            if self._before == signal.SIG_DFL:
                signal.raise_signal(number)
            raise KeyboardInterrupt
        try:
            self._before(number, frame)
        except BaseException as error:
            if not is_first:
                raise
            # Many handlers only call `sys.exit`. This can wait until the work has ended.
            self._workers.error = error


def is_from_signal_handler(error: BaseException) -> bool:
    """Returns whether a signal handler has raised an error. It does so in the middle of whatever code runs."""
    handlers = [Handler.__call__, *map(signal.getsignal, signal.valid_signals())]
    codes = {getattr(handler, "__code__", None) for handler in handlers}
    return any(frame.f_code in codes for frame, _ in traceback.walk_tb(error.__traceback__))


@dataclass(eq=False)
class Running:
    """A worker that runs."""

    stop: Callable[[], object]
    is_in_main_thread: bool


class Workers:
    """The workers of this process that end by a signal."""

    def __init__(self) -> None:
        self._running: set[Running] = set()
        self._handlers: list[Handler] = []
        self._are_stopping = False
        self.error: BaseException | None = None
        """What a handler has raised."""

    @contextlib.contextmanager
    def ending(self, stop: Callable[[], object]) -> Iterator[None]:
        """Calls `stop` if a signal comes in the meantime. Python lets only the main thread listen to signals. So
        workers in other threads hear them as long as one runs in the main thread, too.
        """
        worker = Running(stop, threading.current_thread() is threading.main_thread())
        if worker.is_in_main_thread:
            self._listen()
        self._running.add(worker)
        if self._are_stopping:
            # It has begun too late to be told.
            stop()
        try:
            yield
        finally:
            self._running.discard(worker)
            self._are_stopping = self._are_stopping and bool(self._running)
            is_last = worker.is_in_main_thread and not any(other.is_in_main_thread for other in list(self._running))
            if is_last:
                self._restore()
        if is_last and self.error:
            error, self.error = self.error, None
            raise error

    def stop(self) -> bool:
        """Tells all workers to stop. Returns whether there are some that did not know it yet."""
        if self._are_stopping or not self._running:
            return False
        self._are_stopping = True
        for worker in list(self._running):
            worker.stop()
        return True

    def _listen(self) -> None:
        for number in (signal.SIGTERM, signal.SIGINT):
            handler = signal.getsignal(number)
            # What is ignored stays so, for example under `nohup`. None is a handler that Python could not put back.
            if handler not in (signal.SIG_IGN, None) and not isinstance(handler, Handler):
                self._handlers.append(Handler(self, number))

    def _restore(self) -> None:
        while self._handlers:
            self._handlers.pop().restore()

    def after_fork(self) -> None:
        """Forgets all workers in a forked process, because they run only in its parent."""
        self._restore()
        self._running.clear()
        self._are_stopping, self.error = False, None


WORKERS = Workers()

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=WORKERS.after_fork)
