"""Runs the tests of `django_project` with Django's own runner, on PostgreSQL.

They need a process of their own, because Django's settings and its handling of connections are global. Python 3.11 has
no Django 6, so there they test the backport of `django.tasks`.
"""

import os
import subprocess
import sys
from pathlib import Path

from willow_client import testing

HERE = Path(__file__).parent


def test_a_django_project(postgres_host: str, server: testing.Server) -> None:
    environment = os.environ | {
        "DATABASE_HOST": postgres_host,
        "WILLOW_SERVER": server.url,
        "PYTHONPATH": str(HERE.parent),
    }
    command = [sys.executable, "manage.py", "test", "--noinput", "--buffer"]
    result = subprocess.run(command, cwd=HERE / "django_project", env=environment, capture_output=True, text=True)
    # It also fails if a worker thread still has a connection, and so the test database cannot be dropped.
    assert result.returncode == 0 and "Ran 0 tests" not in result.stderr, result.stdout + result.stderr
