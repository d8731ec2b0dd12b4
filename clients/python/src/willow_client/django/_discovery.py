"""Imports the modules of a project that declare tasks. A worker never imports a name that it finds in a job."""

from collections.abc import Iterable
from importlib import import_module

from django.conf import settings
from django.utils.module_loading import autodiscover_modules


def import_tasks(modules: Iterable[str] = ()) -> None:
    autodiscover_modules("tasks")
    # Through the views, this finds most tasks that are declared elsewhere.
    urls = getattr(settings, "ROOT_URLCONF", None)
    for module in [*modules, *([urls] if urls else [])]:
        import_module(module)
