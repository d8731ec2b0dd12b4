"""Declares Django's tasks as tasks of an `App`.

A task of an app has one queue, but `using(queue_name=…)` can send a Django task to any queue of its backend. So it is
declared in each of them: in its own as `shop.tasks.send`, and in the others as `shop.tasks.send@urgent`.
"""

from __future__ import annotations

import contextlib
import copy
import inspect
import sys
import threading
from collections.abc import Mapping
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, get_type_hints

from ..tasks._app import App
from ..tasks._failure import Failure
from ..tasks._limits import Limit, names
from ..tasks._task import Task
from . import _framework
from ._arguments import Parameters
from ._configure import settings_of
from ._execution import as_function

OWN_QUEUE_ONLY = ("schedule", "time_zone", "if_overlapping")


@dataclass
class Entry:
    source: Any
    """The Django task, as it was declared."""
    parameters: Parameters
    is_handler: bool
    """Whether it takes a `Failure`."""
    tasks: dict[str, Task[..., Any]]
    """The tasks that stand for it, by queue."""


class Registry:
    """The tasks of one backend. Django creates a backend for each thread, and these share a registry."""

    def __init__(self, alias: str, queues: set[str], options: Mapping[str, Any]) -> None:
        self.setup = queues, options.get("APP", {}), options.get("TASK_DEFAULTS", {})
        self._alias, self._queues, self._defaults = alias, sorted(queues), options.get("TASK_DEFAULTS", {})
        queue = "default" if "default" in queues else min(queues, default="default")
        self.app = App(**{"queue": queue, **options.get("APP", {})})
        self.entries: dict[str, Entry] = {}
        """By the path of the function."""
        self.by_name: dict[str, Entry] = {}
        """By each name that a job can have."""

    def entry(self, task: Any) -> Entry:
        """Declares the task, unless it is known. It may be a copy from `using`."""
        with LOCK:
            if task.module_path not in self.entries:
                self.entries[task.module_path] = self._declare(self._original(task))
            return self.entries[task.module_path]

    def _original(self, task: Any) -> Any:
        declared = vars(sys.modules[task.func.__module__]).get(task.func.__qualname__)
        if not isinstance(declared, _framework.Task) or declared.func is not task.func:
            return task
        if declared.backend != self._alias:
            raise _framework.InvalidTask(
                f"{task.module_path} is declared for the backend {declared.backend!r}, so the workers of "
                f"{self._alias!r} do not know it; declare it with @task(backend={self._alias!r})"
            )
        return declared

    def _declare(self, source: Any) -> Entry:
        settings = {"name": source.module_path, **self._defaults, **settings_of(source.func)}
        limits: list[Limit] = list(settings.get("limits", ()))
        keys = {*names(settings.get("keys", ())), *names(settings.get("fair", ()))}
        keys.update(*(limit._per for limit in limits))
        parameters = Parameters(source.func, takes_context=source.takes_context, keys=keys)
        entry = Entry(source, parameters, takes_failure(source, parameters), {})
        settings["limits"] = [with_cost_of(limit, parameters) for limit in limits]
        if source.priority:
            settings["priority"] = int(source.priority)
        if isinstance(handler := settings.get("on_failure"), _framework.Task):
            settings["on_failure"] = self.entry(handler).tasks[handler.queue_name]
        # A limit without a name counts in one queue, so jobs in another would escape it.
        is_movable = not entry.is_handler and all(limit._name for limit in limits)
        others = [queue for queue in self._queues if is_movable and queue != source.queue_name]
        function = as_function(source, parameters, is_handler=entry.is_handler)
        for queue in (source.queue_name, *others):
            own = in_queue(settings, queue, is_own=queue == source.queue_name, has_copies=bool(others))
            entry.tasks[queue] = self.app.task(**own)(function)
            self.by_name |= dict.fromkeys([own["name"], *own["aliases"]], entry)
        return entry


def in_queue(settings: dict[str, Any], queue: str, *, is_own: bool, has_copies: bool) -> dict[str, Any]:
    plain = [settings["name"], *names(settings.get("aliases", ()))]
    qualified = [f"{name}@{queue}" for name in plain]
    if is_own:
        # It may have been a copy in this queue, before it moved here.
        name, *aliases = plain + qualified if has_copies else plain
    else:
        name, *aliases = qualified
        settings = {key: value for key, value in settings.items() if key not in OWN_QUEUE_ONLY}
    return {**settings, "name": name, "aliases": aliases, "queue": queue}


def with_cost_of(limit: Limit, parameters: Parameters) -> Limit:
    """Lets a cost function take the arguments of the Django task, instead of the whole input."""
    if (cost := limit._cost) is None:
        return limit

    def cost_of_input(data: Mapping[str, Any]) -> int:
        args, kwargs = parameters.with_defaults(data)
        return cost(*args, **kwargs)

    adapted = copy.copy(limit)
    adapted._cost = cost_of_input
    return adapted


def takes_failure(source: Any, parameters: Parameters) -> bool:
    # The annotations of other tasks, of the context and of the result need not be resolvable.
    with contextlib.suppress(Exception):
        [annotation] = parameters.annotations
        holder = SimpleNamespace(__annotations__={"only": annotation})
        return get_type_hints(holder, inspect.unwrap(source.func).__globals__)["only"] is Failure
    return False


LOCK = threading.RLock()
REGISTRIES: dict[str, Registry] = {}


def registry_of(alias: str, queues: set[str], options: Mapping[str, Any]) -> Registry:
    """A test can override the settings. The tasks then move to a new registry, because nothing imports them again."""
    with LOCK:
        known = REGISTRIES.get(alias)
        if known and known.setup == (queues, options.get("APP", {}), options.get("TASK_DEFAULTS", {})):
            return known
        registry = Registry(alias, queues, options)
        for entry in known.entries.values() if known else ():
            registry.entry(entry.source)
        REGISTRIES[alias] = registry
        return registry
