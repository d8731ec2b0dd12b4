"""Django support. In `INSTALLED_APPS`, it adds `manage.py willow_worker`, and manages the database connections of jobs.

The backend for `django.tasks` is `willow_client.django.backend.WillowBackend`.
"""

from ._configure import configure

__all__ = ["configure"]
