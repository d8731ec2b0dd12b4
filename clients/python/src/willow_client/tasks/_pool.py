"""Runs jobs in child processes, one job in each at a time.

The parent holds the leases, so a child that never releases the GIL cannot lose one, and the parent can kill it.
Children are spawned, not forked, because the parent has threads.
"""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import queue
import signal
import sys
import threading
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, Self

from .._calls.core import log
from .._leases.within import within_text
from .._transport.event import Event
from .._transport.thread_runtime import Threads
from .._workers.item import Item
from .._workers.logs import SINK
from .._workers.outcomes import Release
from ..errors import WillowError
from . import _child
from ._app import App
from ._delivery import ProcessFailure
from ._job import Attempt, describe

POLL_PAUSE = 0.02
"""How often a slot checks whether its job must end, in seconds."""

EXIT_TIMEOUT = 10.0
"""How long an idle child may take for its exit handlers, in seconds."""


class Bounds(NamedTuple):
    """A process is replaced after the job with which it reaches one of these."""

    max_jobs: int | None
    max_bytes: int | None


class Process:
    """The parent's side of one child."""

    def __init__(self, load: Callable[[], App], bounds: Bounds) -> None:
        context = multiprocessing.get_context("spawn")
        self.pipe, theirs = context.Pipe()
        arguments = (load, theirs, bounds.max_bytes is not None)
        self._process = context.Process(target=_child.serve, args=arguments, name="willow task")
        self._process.start()
        theirs.close()
        self._is_killed = False
        self._bounds, self._jobs, self._bytes = bounds, 0, 0

    @property
    def is_alive(self) -> bool:
        return not self._is_killed and self._process.is_alive()

    def why_recycle(self) -> str | None:
        max_jobs, max_bytes = self._bounds
        if max_jobs and self._jobs >= max_jobs:
            return f"the process {self._process.pid} has run {self._jobs} jobs"
        if max_bytes and self._bytes >= max_bytes:
            return f"the process {self._process.pid} uses {self._bytes / 2**20:.0f} MiB"
        return None

    def wait_until_ready(self) -> None:
        try:
            self.pipe.recv()
        except (EOFError, OSError):
            raise WillowError(f"a new process {self._death()} while it imported the tasks; see its output") from None

    def run(self, attempts: list[Attempt], items: Sequence[Item[Threads]]) -> object:
        attempt, item = attempts[0], items[0]
        self._jobs += len(items)
        try:
            timed = [(each, its_item.time_left) for each, its_item in zip(attempts, items, strict=True)]
            self.pipe.send((timed, within_text(), SINK.get() is not None))
            outcome, self._bytes = self._relay(items)
        except (EOFError, OSError):
            reason = f"the process of the job {self._death()}"
            raise ProcessFailure(reason, f"{reason}; look for a crash in native code, or a lack of memory") from None
        except BaseException as error:
            self.kill()
            job = describe(attempt.id, attempt.queue, attempt.keys, attempt.number)
            why = "the job has timed out; if it needs longer, raise its timeout=" if item._has_timed_out else error
            log.warning("killed the process %s: %s [%s]", self._process.pid, why, job)
            raise
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    def _relay(self, items: Sequence[Item[Threads]]) -> Any:
        """Passes on the reports of the jobs, and returns the last one."""
        while True:
            if all(item.is_lost for item in items):
                items[0].check()
            if not self.pipe.poll(POLL_PAUSE):
                # A process that the job has forked may keep the pipe open.
                if not self.is_alive and not self.pipe.poll():
                    raise EOFError
                continue
            kind, index, value = self.pipe.recv()
            item = items[index]
            match kind:
                case "progress":
                    item.report(value)
                case "usage":
                    item.report_usage(value)
                case "log":
                    item._logs.write(value)
                case "checkpoint":
                    self.pipe.send(save_checkpoint(item, value))
                case _:
                    return value

    def _death(self) -> str:
        self.close()
        code = self._process.exitcode or 0
        return f"was ended by signal {-code} ({signal.strsignal(-code)})" if code < 0 else f"exited with code {code}"

    def close(self) -> None:
        """An idle child exits when its pipe closes."""
        self.pipe.close()
        self._process.join(EXIT_TIMEOUT)
        self.kill()

    def kill(self) -> None:
        """Also ends the programs that its jobs have started."""
        if self._is_killed:
            return
        self._is_killed = True
        if sys.platform != "win32" and self._process.pid:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self._process.pid, signal.SIGKILL)
        self._process.kill()
        self._process.join()


def save_checkpoint(item: Item[Threads], checkpoint: object) -> WillowError | None:
    try:
        item.save_checkpoint(checkpoint)
    except WillowError as error:
        return error
    return None


class Pool:
    """One process for each slot. If one cannot be replaced, the pool sets `stopping`, and raises at its exit."""

    def __init__(self, load: Callable[[], App], size: int, stopping: Event, bounds: Bounds) -> None:
        self._load, self._size, self._stopping, self._bounds = load, size, stopping, bounds
        self._slot = threading.local()
        """Its `retired` is the process that the thread of a slot must replace."""
        self._all: set[Process] = set()
        self._idle: queue.SimpleQueue[Process] = queue.SimpleQueue()
        self._failure: Exception | None = None

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as stack:
            stack.push(self)
            self._add(self._size)
            stack.pop_all()
        return self

    def grow(self, size: int) -> None:
        if size > self._size:
            self._add(size - self._size)
            self._size = size

    def _add(self, count: int) -> None:
        for process in [self._start() for _ in range(count)]:
            process.wait_until_ready()
            self._idle.put(process)

    def __exit__(self, error: object, *_: object) -> None:
        self._stopping.set()
        if error:
            for process in list(self._all):
                process.kill()
            return
        for process in list(self._all):
            process.pipe.close()
        for process in list(self._all):
            process.close()
        if self._failure:
            raise self._failure

    def run(self, attempts: list[Attempt], items: Sequence[Item[Any]]) -> object:
        """After the settlement, the same thread must call `replace` if `needs_replacement`."""
        process = self._idle.get()
        try:
            if not process.is_alive:
                raise Release
            return process.run(attempts, items)
        finally:
            if process.is_alive and not process.why_recycle():
                self._idle.put(process)
            else:
                self._slot.retired = process

    def needs_replacement(self) -> bool:
        return getattr(self._slot, "retired", None) is not None

    def replace(self) -> None:
        process, self._slot.retired = self._slot.retired, None
        if not self._stopping.is_set():
            if process.is_alive:
                log.info("recycling: %s", process.why_recycle())
            process = self._renewed(process)
        self._idle.put(process)

    def _start(self) -> Process:
        process = Process(self._load, self._bounds)
        self._all.add(process)
        return process

    def _renewed(self, process: Process) -> Process:
        process.close()
        self._all.discard(process)
        try:
            process = self._start()
            process.wait_until_ready()
        except (WillowError, OSError) as error:
            self._failure = error
            self._stopping.set()
        return process
