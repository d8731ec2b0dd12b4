"""A child process of the pool. It runs the jobs that arrive through its pipe, and reports back through it."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import multiprocessing
import os
import signal
import sys
import threading
from collections.abc import Callable, Mapping
from datetime import timedelta
from multiprocessing.connection import Connection
from typing import NoReturn

from .._calls.wait_context import WaitContext, parse_holdings, using_context
from .._leases.overload import Down, Overloaded
from .._transport.clock import now
from .._transport.runtime import run
from .._workers import logs
from .._workers.failures import is_duration, message, reason, traceback_of
from .._workers.outcomes import GiveUp, Release, Retry, Snooze, unwrapped
from ..errors import LeaseLostError
from ._app import App
from ._delivery import ProcessFailure
from ._execution import execute
from ._job import Attempt, Decline, Job


class Reports:
    """What one call of a task sends to the parent. `index` is the position of a job in its batch."""

    def __init__(self, pipe: Connection) -> None:
        self._pipe, self._lock = pipe, threading.RLock()
        self._has_ended, self._process = False, os.getpid()

    def send(self, kind: str, index: int, value: object) -> None:
        with self._lock:
            # The parent would take a late report for one of the next job.
            if self._has_ended:
                raise LeaseLostError("the job has ended; wait for its threads before the task returns")
            self._has_ended = kind == "end"
            self._pipe.send((kind, index, value))

    def log(self, line: bytes) -> None:
        """Each line leaves at once, so that the parent has it if this process crashes or is killed."""
        # A fork shares the pipe, but not the lock.
        if os.getpid() == self._process:
            self.send("log", 0, line)

    def save(self, index: int, checkpoint: object) -> None:
        with self._lock:
            self.send("checkpoint", index, checkpoint)
            if error := self._pipe.recv():
                raise error


class PipeJob(Job):
    """`check` never raises here, because the parent kills the process instead."""

    def __init__(self, attempt: Attempt, time_left: float | None, reports: Reports, index: int) -> None:
        super().__init__(attempt)
        self._deadline = None if time_left is None else now() + time_left
        self._reports, self._index = reports, index

    @property
    def time_left(self) -> timedelta | None:
        return None if self._deadline is None else timedelta(seconds=max(self._deadline - now(), 0))

    def _send_progress(self, text: str) -> None:
        self._reports.send("progress", self._index, text)

    def _send_usage(self, usage: Mapping[str, int]) -> None:
        self._reports.send("usage", self._index, usage)

    def _save(self, checkpoint: object) -> None:
        self._reports.save(self._index, checkpoint)

    async def _asave(self, checkpoint: object) -> None:
        await asyncio.to_thread(self._save, checkpoint)


def serve(load: Callable[[], App], pipe: Connection, measures_memory: bool) -> None:
    detach()
    app, process = load(), os.getpid()
    # One event loop for all jobs, because connection pools belong to their loop.
    with contextlib.closing(asyncio.Runner()) as loop, contextlib.suppress(EOFError, ConnectionError):
        pipe.send("ready")
        while True:
            (attempts, within, keeps_logs), reports = pipe.recv(), Reports(pipe)
            jobs = [PipeJob(attempt, time_left, reports, index) for index, (attempt, time_left) in enumerate(attempts)]
            if keeps_logs:
                logs.install()
                logs.SINK.set(reports.log)
            try:
                task = app.tasks[jobs[0].task]
                with using_context(WaitContext(parse_holdings(within))):
                    work = execute(task, jobs)
                    outcome = loop.run(work, context=contextvars.copy_context()) if task._is_async else run(work)
                if task._batch:
                    outcome = [portable(each) if isinstance(each, BaseException) else each for each in outcome]
            except BaseException as error:
                if os.getpid() != process:
                    end_fork(error)
                outcome = portable(error)
            if os.getpid() != process:
                end_fork(SystemExit())
            # A later kill would lose what is still in the buffer.
            flush_output()
            reports.send("end", 0, (outcome, resident_bytes() if measures_memory else 0))


def resident_bytes() -> int:
    """Returns the resident memory of this process on Linux, and its peak elsewhere."""
    if sys.platform == "linux":
        with open("/proc/self/statm") as status:
            return int(status.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    import resource

    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)


def flush_output() -> None:
    # A job that has closed it, or a full disk, must not cost the result.
    with contextlib.suppress(OSError, ValueError):
        sys.stdout.flush()


def end_fork(error: BaseException) -> NoReturn:
    """Ends a process that a job has forked. Its outcome would shift the results of all later jobs by one."""
    code = error.code if isinstance(error, SystemExit) else traceback_of(error)
    if not isinstance(code, int | None):
        print(code, file=sys.stderr)
        code = 1
    flush_output()
    os._exit(code or 0)


def portable(error: BaseException) -> Exception:
    """Returns an equivalent error that the parent can certainly unpickle."""
    match error := unwrapped(error):
        case Decline():
            return Decline(error.reason, error.schema)
        case Overloaded():
            return Overloaded(error.retry_after, limit=error.limit)
        case Down():
            return Down(error.retry_after, limit=error.limit)
        case Snooze():
            return Snooze(error.seconds, pause_key=error.pause_key)
        case Retry() if is_duration(error.seconds):
            return Retry(error.seconds, message(error))
        case GiveUp():
            return GiveUp(message(error))
        case Release():
            return Release()
    return ProcessFailure(reason(error), traceback_of(error))


def detach() -> None:
    """Leaves it to the parent when this process ends, even if a terminal or systemd signals all processes."""
    for number in (signal.SIGINT, signal.SIGTERM):
        # Unlike SIG_IGN, a handler is not inherited by the programs that a job starts.
        signal.signal(number, lambda *_: None)
    if sys.platform != "win32":
        os.setsid()
        os.register_at_fork(after_in_child=lambda: signal.signal(signal.SIGTERM, signal.SIG_DFL))
    threading.Thread(target=end_with_parent, name="willow parent watch", daemon=True).start()


def end_with_parent() -> None:
    """Without the parent, nothing renews the lease, so another worker will get the job."""
    parent = multiprocessing.parent_process()
    assert parent is not None
    if sys.platform == "linux":
        import fcntl

        # This thread cannot run while a job holds the GIL. So the kernel kills the group when the parent's pipe closes.
        with contextlib.suppress(OSError):
            fcntl.fcntl(parent.sentinel, fcntl.F_SETOWN, -os.getpid())
            fcntl.fcntl(parent.sentinel, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(parent.sentinel, fcntl.F_SETFL, os.O_ASYNC)
    parent.join()
    if sys.platform != "win32":
        os.killpg(os.getpid(), signal.SIGKILL)
    os._exit(1)
