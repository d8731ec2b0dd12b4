"""Django's task framework: `django.tasks`, or before Django 6 its backport, the package django-tasks."""

from importlib import import_module
from importlib.util import find_spec
from typing import Any

import django
from django.core.exceptions import ImproperlyConfigured

IS_BACKPORT = django.VERSION < (6,)
PACKAGE = "django_tasks" if IS_BACKPORT else "django.tasks"

if find_spec(PACKAGE) is None:
    raise ImproperlyConfigured(
        "the task backend needs Django 6, or `pip install django-tasks`; to run the tasks of an App, name its module"
    )

_base, _exceptions = import_module(f"{PACKAGE}.base"), import_module(f"{PACKAGE}.exceptions")

BaseTaskBackend: Any = import_module(f"{PACKAGE}.backends.base").BaseTaskBackend
InvalidTask: Any = getattr(_exceptions, "InvalidTask", None) or _exceptions.InvalidTaskError
TaskResultDoesNotExist: Any = _exceptions.TaskResultDoesNotExist
Task: Any = _base.Task
TaskContext: Any = _base.TaskContext
TaskError: Any = _base.TaskError
TaskResult: Any = _base.TaskResult
Status: Any = _base.TaskResultStatus
normalize_json: Any = _base.normalize_json
signals: Any = import_module(f"{PACKAGE}.signals")
task_backends: Any = import_module(PACKAGE).task_backends
