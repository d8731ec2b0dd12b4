"""The settings of tasks, jobs and workers."""

import contextlib
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, TypedDict

from .._workers.logs import KeepLogs
from ._durations import Duration, to_ms
from ._job import Job
from ._limits import Limit, count

if TYPE_CHECKING:
    from ._task import Task

Middleware: TypeAlias = Callable[[Job], Iterator[None]] | Callable[[Job], AsyncIterator[None]]

MIN_TIMEOUT_MS = 100
DEFAULT_BACKOFF_MS, DEFAULT_MAX_BACKOFF_MS = 1000, 60_000


class CommonSettings(TypedDict, total=False):
    """What a task declares, and one job can override. The defaults are those of the queue."""

    retries: int | Literal["unlimited"]
    """How many attempts may follow the first."""
    backoff: Duration
    """The delay before the first retry. It grows exponentially."""
    max_backoff: Duration
    timeout: Duration
    """The maximum runtime of one attempt."""
    lease: Duration
    """How long the job of a crashed worker waits until it is retried."""
    expires: Duration
    """A job that still waits this long after its enqueue becomes a dead letter."""
    priority: int
    """Jobs with a larger priority go first."""
    on_failure: "Task[..., Any] | str"
    """The task that gets a `Failure` when a job becomes a dead letter. A name is that of a task in the same queue."""


class TaskSettings(CommonSettings, total=False):
    name: str
    """The default is the name of the function."""
    aliases: str | Sequence[str]
    """Its earlier names. Workers also run the jobs that have these."""
    ignore_fields: str | Sequence[str]
    """Removed fields that waiting jobs may still pass, as paths such as `page.lang`. Workers drop them."""
    queue: str
    keys: str | Sequence[str]
    """The fields of the input that become key values. Those of `fair` and `per` are added."""
    fair: str
    """The key whose values take turns."""
    limits: Sequence[Limit]
    schedule: str
    """A cron expression."""
    time_zone: str
    """The IANA time zone of the schedule. The default is UTC."""
    if_overlapping: Literal["enqueue", "skip"]
    """Whether the schedule enqueues a job while its previous one waits or runs. The default is `"enqueue"`."""
    middleware: Sequence[Middleware]
    """Runs inside the middleware of the app."""
    remote: bool
    """Whether another program runs the task. Workers of this app leave its jobs, rules and schedule alone."""


class JobOptions(CommonSettings, total=False):
    delay: Duration
    at: datetime
    """The earliest start. It must have a time zone."""
    idempotency_key: str
    """For ten minutes, another enqueue with this key returns the first job."""


class WorkerOptions(TypedDict, total=False):
    name: str
    """Identifies the worker for operators. By default, it names this process, such as ann@build-7:4711."""
    concurrency: int
    """The slots for each combination of queue and fairness key. The default is 8."""
    prefetch: int
    grace: Duration
    """How long running jobs may continue after a stop. The default is 20 s."""
    queues: Sequence[str]
    """Runs only the tasks of these queues."""
    tasks: Sequence[str]
    """Runs only the tasks with these names."""
    until_empty: bool
    """Returns when no job can start now."""
    keep_logs: KeepLogs
    """The attempts whose logs the server keeps: `"failed"`, which is the default, `"all"` or `"none"`."""
    signals: bool
    """Whether SIGTERM and Ctrl-C stop the worker, which is the default."""


DURATIONS = {"timeout": "max_runtime_ms", "lease": "lease_ms", "expires": "expires_in_ms", "delay": "delay_ms"}
BACKOFF = {"backoff": "initial_ms", "max_backoff": "max_ms"}

DECLARED = {
    "max_attempts": {"retries"},
    "backoff": {"backoff", "max_backoff"},
    "lease_ms": {"lease"},
    "max_runtime_ms": {"timeout"},
    "on_failure": {"on_failure"},
}
"""The fields that a job takes from the current declaration of its task, and the options that override them."""


def check_names(given: Mapping[str, object], kind: type) -> None:
    if unknown := sorted(given.keys() - kind.__annotations__.keys()):
        raise TypeError(f"there is no setting {unknown[0]!r}; use one of: {', '.join(sorted(kind.__annotations__))}")


def item_fields(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Translates settings into the fields of an item."""
    fields = {name: settings[name] for name in ("priority", "idempotency_key") if name in settings}
    fields |= {field: to_ms(settings[name], name) for name, field in DURATIONS.items() if name in settings}
    if 0 < fields.get("max_runtime_ms", 0) < MIN_TIMEOUT_MS:
        raise ValueError(f"timeout={settings['timeout']!r} is too short; give at least {MIN_TIMEOUT_MS}ms")
    if backoff := {field: to_ms(settings[name], name) for name, field in BACKOFF.items() if name in settings}:
        fields["backoff"] = completed(backoff)
    if "retries" in settings:
        retries = settings["retries"]
        fields["max_attempts"] = retries if retries == "unlimited" else count(retries, "retries") + 1
    if handler := settings.get("on_failure"):
        fields["on_failure"] = failure_handler(handler)
    if "at" in settings:
        at = settings["at"]
        if not isinstance(at, datetime) or at.utcoffset() is None:
            raise ValueError(f"at={at!r} is not a datetime with a time zone; give one, such as datetime.now(UTC)")
        if "delay" in settings:
            raise ValueError("give either delay= or at=, not both")
        fields["due_at"] = at.isoformat()
    return fields


def failure_handler(handler: Any) -> dict[str, str]:
    if isinstance(handler, str):
        return {"task": handler}
    if not hasattr(type(handler), "_signature"):
        raise TypeError(f"on_failure={handler!r} is not a task; declare it with @app.task, or give its name")
    # A type that is defined further down in the module is resolved on first use.
    with contextlib.suppress(NameError):
        if not handler._signature.is_handler:
            raise TypeError(f"the failure handler {handler.name} must take one argument, `failure: Failure`")
    return {"task": handler.name, "queue": handler.queue}


def completed(backoff: dict[str, int]) -> dict[str, int]:
    """Adds the missing bound if the server's default for it would contradict the given one."""
    if backoff.get("initial_ms", 0) > DEFAULT_MAX_BACKOFF_MS:
        backoff.setdefault("max_ms", backoff["initial_ms"])
    if backoff.get("max_ms", DEFAULT_BACKOFF_MS) < DEFAULT_BACKOFF_MS:
        backoff.setdefault("initial_ms", backoff["max_ms"])
    if len(backoff) == 2 and backoff["max_ms"] < backoff["initial_ms"]:
        raise ValueError("max_backoff is shorter than backoff; give at least the same")
    return backoff
