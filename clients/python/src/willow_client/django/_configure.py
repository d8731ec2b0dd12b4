"""The settings of a Django task that `django.tasks.task` has no arguments for."""

import inspect
from collections.abc import Callable
from typing import Any, TypeVar, Unpack, cast

from ..tasks._settings import TaskSettings, check_names

F = TypeVar("F", bound=Callable[..., Any])

ATTRIBUTE = "_willow_settings"

RESERVED = {
    "queue": "use @task(queue_name=…)",
    "priority": "use @task(priority=…)",
}
"""The settings that Django has itself, each with its cure."""


def configure(**settings: Unpack[TaskSettings]) -> Callable[[F], F]:
    """Gives the function below the settings of `App.task`, such as retries and limits. Put `@task` above it.

    Other backends ignore them.
    """
    check_settings(settings)

    def attach(function: F) -> F:
        if not inspect.isfunction(function):
            raise TypeError("@configure needs a function; put it below @task")
        setattr(function, ATTRIBUTE, {**settings_of(function), **settings})
        return cast(F, function)

    return attach


def check_settings(settings: TaskSettings) -> None:
    check_names(settings, TaskSettings)
    for name in RESERVED.keys() & settings.keys():
        raise TypeError(f"a Django task has no setting {name!r}; {RESERVED[name]}")
    if isinstance(settings.get("on_failure"), str):
        raise TypeError("a Django task can run in several queues, so on_failure cannot be a name; give the task itself")


def settings_of(function: Callable[..., Any]) -> dict[str, Any]:
    return getattr(function, ATTRIBUTE, {})
