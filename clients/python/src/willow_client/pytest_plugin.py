"""Fixtures for tests that use Willow. pytest loads them when this package is installed.

The imports are inside the fixtures, because only tasks need Pydantic.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING

import pytest

from . import _environment, testing
from ._client import Client

if TYPE_CHECKING:
    from .tasks.testing import Captured


@pytest.fixture(scope="session")
def willow_server() -> Iterator[testing.Server]:
    """A real Willow server for the whole session."""
    with testing.server() as server:
        yield server


@pytest.fixture
def willow(willow_server: testing.Server, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """A client of a new, empty space. All apps use that space during the test, and the environment names it."""
    space = f"test-{uuid.uuid4().hex}"
    for variable in (*_environment.VARIABLES.values(), *_environment.TOKENS.values()):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setenv("WILLOW_SERVER", willow_server.url)
    monkeypatch.setenv("WILLOW_SPACE", space)
    with Client(willow_server.url) as admin:
        admin.spaces.create(name=space)
        with _connect(willow_server.url, space) as client:
            yield client
        admin.spaces.delete(space, force=True)


def _connect(url: str, space: str) -> AbstractContextManager[Client]:
    try:
        from .tasks.testing import connect
    except ImportError as error:
        if error.name != "pydantic":
            raise
        # Then there are no apps to redirect.
        return Client(url).space(space)
    return connect(url, space=space)


@pytest.fixture
def willow_jobs() -> Iterator[Captured]:
    """The jobs that the test enqueues. They go to no server."""
    from .tasks.testing import capture

    with capture() as jobs:
        yield jobs
