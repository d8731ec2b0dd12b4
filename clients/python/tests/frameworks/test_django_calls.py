"""A Django task whose decorator supplies an argument declines the call of another version."""

import os
import subprocess
import sys
from pathlib import Path

from willow_client import Client, testing

TASKS = """
import functools, django
if django.VERSION < (6,):
    from django_tasks import task
else:
    from django.tasks import task

def with_client(function):
    return functools.wraps(function)(lambda *args: function("client", *args))

@task
@with_client
def greet(client, user):
    return greet.func(user, user) if user == "again" else user
"""

PROGRAM = """
import django
from django.conf import settings
backend = {"BACKEND": "willow_client.django.backend.WillowBackend", "OPTIONS": {"TASK_DEFAULTS": {"retries": 0}}}
settings.configure(INSTALLED_APPS=["willow_client.django"], TASKS={"default": backend})
django.setup()
from greetings import greet
print(greet.enqueue(7, "de").id, greet.enqueue("again").id)
greet.get_backend().app.run(until_empty=True)
"""


def test_a_call_that_does_not_fit_is_declined(direct: Client, server: testing.Server, tmp_path: Path) -> None:
    (tmp_path / "greetings.py").write_text(TASKS)
    environment = os.environ | {"WILLOW_SERVER": server.url, "WILLOW_SPACE": direct._core.space}
    command = [sys.executable, "-c", PROGRAM]
    result = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=60)
    assert result.returncode == 0, result.stderr
    unfit, failed = result.stdout.split()
    assert f"declined the job {unfit}" in result.stderr and f"declined the job {failed}" not in result.stderr
    # The function itself has raised this error.
    assert direct.queue("default").jobs.get(failed)["error"] == "TypeError"
