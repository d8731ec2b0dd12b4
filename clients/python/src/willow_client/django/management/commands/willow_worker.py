"""`manage.py willow_worker`: `willow-worker` inside a Django project."""

import argparse
import functools
from typing import Any

import django
from django.apps import apps
from django.core.management.base import BaseCommand, CommandError

from ....tasks import _command
from ....tasks._app import App
from ..._discovery import import_tasks


class Command(BaseCommand):  # type: ignore[misc]
    help = "Runs the tasks of a django.tasks backend, or those of the App in a module."

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        parser.add_argument(
            "modules", nargs="*", metavar="MODULE[:APP]", help="a module with an App, instead of a backend"
        )
        parser.add_argument("--backend", metavar="ALIAS", help="the backend in the setting TASKS (default: default)")
        _command.add_options(parser)

    def handle(self, **options: Any) -> None:
        if options["modules"] and options["backend"]:
            raise CommandError("give either a module or --backend, not both")
        load = functools.partial(load_app, options["modules"], options["backend"] or "default", options["log_level"])
        # With --reload, the arguments go to another process, where the streams of `call_command` cannot follow.
        arguments = {name: value for name, value in options.items() if name not in ("stdout", "stderr")}
        _command.start(argparse.Namespace(**arguments), load)


def load_app(modules: list[str], alias: str, log_level: str | None) -> App:
    """Runs in each process of the worker."""
    if not apps.ready:
        django.setup()
    if modules:
        import_tasks()
        return _command.load_app(modules, log_level)
    # A project without the task framework can still run an App.
    from ..._framework import task_backends
    from ...backend import WillowBackend

    backend = task_backends[alias] if alias in task_backends else None
    if not isinstance(backend, WillowBackend):
        raise CommandError(
            f"TASKS[{alias!r}] is not a willow_client.django.backend.WillowBackend; "
            "name one with --backend, or name the module of an App"
        )
    app = backend.import_tasks()
    _command.set_up_logging(log_level)
    return app
