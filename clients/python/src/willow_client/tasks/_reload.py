"""Restarts a worker when a Python file changes.

The watcher stops its worker by closing a pipe. A signal would count as the second one after the terminal's Ctrl-C.
"""

import contextlib
import multiprocessing
import os
import signal
import sys
import threading
from collections.abc import Callable
from multiprocessing.connection import Connection

from .._transport.event import Event


def serve_with_reload(serve: Callable[[Event], None], stop_timeout: float) -> None:
    """`serve` runs in a child process, until its event is set. It is killed if it needs more than `stop_timeout`."""
    import watchfiles

    context, stopping = multiprocessing.get_context("spawn"), threading.Event()

    def stop(*_: object) -> None:
        if stopping.is_set():
            raise KeyboardInterrupt
        stopping.set()

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, stop)
    changes = watchfiles.watch(os.getcwd(), watch_filter=watchfiles.PythonFilter(), stop_event=stopping)
    while not stopping.is_set():
        theirs, ours = context.Pipe(duplex=False)
        worker = context.Process(target=serve_until_closed, args=(serve, theirs), name="willow worker")
        worker.start()
        theirs.close()
        try:
            if changed := next(changes, None):
                print(f"reloading: {min(path for _, path in changed)} changed", file=sys.stderr)
            ours.close()
            if not changed:
                print("waiting for the running jobs; press Ctrl-C again to end them", file=sys.stderr)
            worker.join(stop_timeout)
        finally:
            worker.kill()
            worker.join()


def serve_until_closed(serve: Callable[[Event], None], pipe: Connection) -> None:
    closed = Event()

    def watch() -> None:
        with contextlib.suppress(EOFError, OSError):
            pipe.recv()
        closed.set()

    threading.Thread(target=watch, name="willow reload", daemon=True).start()
    serve(closed)
