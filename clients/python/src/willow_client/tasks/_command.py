"""Imports modules, and runs their tasks."""

import argparse
import contextlib
import functools
import importlib
import logging
import os
import queue
import re
import sys
import threading
from collections.abc import Callable, Iterator
from importlib.util import find_spec
from typing import Any, NoReturn, get_args

from .._calls.core import log
from .._client import GRACE
from .._transport.event import Event
from .._workers.logs import Echo, KeepLogs, install
from .._workers.worker import CLEANUP
from ..errors import WillowError
from ._app import APPS, App
from ._child import flush_output
from ._declaration import describe_change
from ._durations import to_seconds
from ._job import JobLogFilter
from ._pool import Bounds, Pool
from ._reload import serve_with_reload
from ._runner import CONCURRENCY, Runner
from ._settings import WorkerOptions
from ._task import Task

LOG_FORMAT = "%(asctime)s %(levelname)s %(name)s: %(message)s%(job)s"

EXIT_MARGIN = CLEANUP + 3
"""How long after its grace period the command exits, whatever its jobs do, in seconds."""

RELOAD_MARGIN = EXIT_MARGIN + 5
"""How long after its grace period a worker is killed for a reload, in seconds."""

SIZE = re.compile(r"([0-9]+(?:\.[0-9]+)?) *([KMG])(i?)B", re.IGNORECASE)


def main() -> None:
    arguments = parser().parse_args()
    start(arguments, functools.partial(load_app, arguments.modules, arguments.log_level))


def start(arguments: argparse.Namespace, load: Callable[[], App]) -> None:
    """`load` runs in each process of the worker, so it must be picklable."""
    if (arguments.max_jobs or arguments.max_memory) and not arguments.processes:
        fail("--max-jobs and --max-memory replace child processes; add --processes N")
    if arguments.max_memory and sys.platform == "win32":
        fail("--max-memory is not available on Windows; use --max-jobs")
    if arguments.dry_run and not arguments.apply:
        fail("--dry-run shows what --apply would change; give both")
    if arguments.reload and find_spec("watchfiles") is None:
        fail('--reload needs watchfiles; run: pip install "willow-client[tasks]"')
    with exit_codes():
        if arguments.apply:
            apply(load(), arguments.dry_run)
        elif arguments.reload:
            timeout = to_seconds(arguments.grace, "grace") + RELOAD_MARGIN
            serve_with_reload(functools.partial(serve_in_child, arguments, load), timeout)
        else:
            serve(arguments, load, Event())


def parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="willow-worker",
        description="Runs the tasks of Python modules. WILLOW_SERVER names the server, unless the App does.",
        epilog="Each combination of queue and fairness key, and each batch task, has its own slots or processes.",
    )
    parser.add_argument("modules", nargs="+", metavar="MODULE[:APP]", help="a module with tasks, such as shop.tasks")
    add_options(parser)
    return parser


def add_options(parser: argparse.ArgumentParser) -> None:
    add, slots, end = parser.add_argument, parser.add_mutually_exclusive_group(), parser.add_mutually_exclusive_group()
    slots.add_argument(
        "-c", "--concurrency", type=positive, metavar="N", help=f"run N jobs at once (default: {CONCURRENCY})"
    )
    slots.add_argument(
        "-p", "--processes", type=positive, metavar="N", help="run jobs in N processes, and kill one that times out"
    )
    add("--max-jobs", type=positive, metavar="N", help="replace a process after N jobs")
    add("--max-memory", type=size, metavar="SIZE", help="replace a process that uses SIZE after a job, such as 512MiB")
    add("--name", help="the name of this worker (default: user@host:pid)")
    add("-q", "--queue", action="append", default=[], help="run only the tasks of this queue; can be repeated")
    add("-t", "--task", action="append", default=[], help="run only this task; can be repeated")
    add("--prefetch", type=positive, default=0, metavar="N", help="take up to N quick jobs ahead")
    add(
        "--grace",
        type=duration,
        default=f"{GRACE:g}s",
        help="time for running jobs after SIGTERM (default: %(default)s)",
    )
    end.add_argument("--until-empty", action="store_true", help="exit when no job can start now")
    end.add_argument("--reload", action="store_true", help="restart when a Python file below this directory changes")
    end.add_argument("--apply", action="store_true", help="apply the queues, limits and schedules, and exit")
    add("--dry-run", action="store_true", help="with --apply: only show the changes")
    add("--log-level", type=str.lower, choices=["debug", "info", "warning", "error"], help="default: info")
    add(
        "--keep-logs",
        choices=get_args(KeepLogs),
        default="failed",
        help="the attempts whose logs the server keeps (default: %(default)s)",
    )


def size(text: str) -> int:
    if not (match := SIZE.fullmatch(text)) or not float(match[1]):
        raise argparse.ArgumentTypeError(f"{text!r} is not a size; write it like 512MiB, 500MB or 2GiB")
    return int(float(match[1]) * (1024 if match[3] else 1000) ** ("KMG".index(match[2].upper()) + 1))


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not valid; give an integer of at least 1")
    return int(text)


def duration(text: str) -> str:
    try:
        to_seconds(text, "grace")
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return text


@contextlib.contextmanager
def exit_codes() -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        sys.exit(130)


@contextlib.contextmanager
def explained() -> Iterator[None]:
    """Errors in the imports of the application are outside this, because they need their traceback."""
    try:
        yield
    except (WillowError, ValueError) as error:
        fail("\n".join([str(error), *getattr(error, "__notes__", ())]))


def apply(app: App, dry_run: bool) -> None:
    with explained():
        reply = app.apply(dry_run=dry_run)
        app.close()
    print("\n".join(map(describe_change, reply["changes"])) or "no changes")
    if any(problem["kind"] in ("failed", "unauthorized") for problem in reply["problems"]):
        fail("a part of the declaration is not applied; see the warnings")


def serve_in_child(arguments: argparse.Namespace, load: Callable[[], App], stop: Event) -> None:
    with exit_codes():
        serve(arguments, load, stop)


def serve(arguments: argparse.Namespace, load: Callable[[], App], stop: Event) -> None:
    app = load()
    warn_of_other_apps(app)
    options = WorkerOptions(
        name=arguments.name or "",
        concurrency=arguments.processes or arguments.concurrency or CONCURRENCY,
        prefetch=arguments.prefetch,
        grace=arguments.grace,
        queues=arguments.queue,
        tasks=arguments.task,
        until_empty=arguments.until_empty,
        keep_logs=arguments.keep_logs,
    )
    with explained():
        runner = Runner(app, options)
        if arguments.processes:
            runner.pool = Pool(load, runner.slots, runner.stopping, Bounds(arguments.max_jobs, arguments.max_memory))
        with stop.waking(runner.stop), runner.pool or contextlib.nullcontext(), exiting_in_time(runner):
            if not stop.is_set():
                runner.complete(runner.serve)
        app.close()


@contextlib.contextmanager
def exiting_in_time(runner: Runner) -> Iterator[None]:
    """Ends the process soon after the grace period, even if a job blocks the event loop or the interpreter's exit."""
    # Unlike a threading.Event, this is safe in a signal handler.
    woken, ended = queue.SimpleQueue[None](), threading.Event()

    def watch() -> None:
        woken.get()
        if not ended.wait(min(runner.grace + EXIT_MARGIN, threading.TIMEOUT_MAX)):
            try:
                runner.abandon()
                log.warning("exiting, because the grace period is over")
                flush_output()
            finally:
                os._exit(1 if runner.failure else 0)

    threading.Thread(target=watch, name="willow exit", daemon=True).start()
    try:
        with runner.stopping.waking(lambda: woken.put(None)):
            yield
    finally:
        if not runner.has_abandoned_work:
            ended.set()
            woken.put(None)


def warn_of_other_apps(app: App) -> None:
    tasks = [task for other in list(APPS) if other is not app for task in other.tasks.values()]
    if names := sorted(task.name for task in tasks if not task._settings.get("remote")):
        log.warning(
            "not running the tasks of another App: %s; share one App, or start a worker for each", ", ".join(names)
        )


def load_app(targets: list[str], log_level: str | None) -> App:
    """Runs in each process of the worker."""
    sys.path.insert(0, os.getcwd())
    named, found = set[App](), set[App]()
    for target in targets:
        (named if ":" in target else found).update(apps_in(target))
    apps = named or found
    if len(apps) != 1:
        fail(f"found {len(apps)} apps in {', '.join(targets)}; name one, as in shop.tasks:app")
    set_up_logging(log_level)
    return apps.pop()


def apps_in(target: str) -> list[App]:
    name, _, attribute = target.partition(":")
    if name.endswith(".py") and os.path.isfile(name):
        name = os.path.relpath(name).removesuffix(".py").replace(os.sep, ".")
    missing = f"there is no module {name!r}; run this in the directory from which Python can import it"
    if not name or name.startswith("."):
        fail(missing)
    try:
        module = importlib.import_module(name)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        fail(missing)
    values = [getattr(module, attribute, None)] if attribute else list(vars(module).values())
    # `isinstance` would evaluate lazy proxies, such as those of Django and Flask.
    ours: list[Any] = [value for value in values if issubclass(type(value), App | Task)]
    if attribute and not ours:
        fail(f"{target} is not an App; name the variable that holds one")
    return [value.app if isinstance(value, Task) else value for value in ours]


def set_up_logging(level: str | None) -> None:
    """Keeps the handlers of an application that has configured logging."""
    if not logging.root.handlers:
        install()
        handler = Echo()
        handler.addFilter(JobLogFilter())
        logging.basicConfig(level=(level or "info").upper(), format=LOG_FORMAT, handlers=[handler])
    if level:
        logging.getLogger("willow").setLevel(level.upper())


def fail(message: str) -> NoReturn:
    sys.exit(f"willow-worker: {message}")
