import os
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path

import postgres
import pytest
from fakes import Clock, ConnectionServer
from relay import Relay

from willow_client import Client, testing


@pytest.fixture(scope="session", autouse=True)
def no_public_cas(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Each new client would read them all, which takes longer than most tests."""
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("SSL_CERT_FILE", raising=False)
        patch.setenv("SSL_CERT_DIR", str(tmp_path_factory.mktemp("no-cas")))
        yield


@pytest.fixture(scope="session")
def server() -> Iterator[testing.Server]:
    with testing.server() as started:
        yield started


@pytest.fixture(scope="session")
def cluster() -> Iterator[testing.Cluster]:
    with testing.cluster() as started:
        yield started


@pytest.fixture(scope="session")
def certs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the certificates of a server and of a client."""
    folder = tmp_path_factory.mktemp("certs")
    for arguments in (["server", str(folder), "--host", "localhost"], ["client", str(folder), "ann"]):
        subprocess.run([testing.program(), "tls", *arguments], check=True, stdout=subprocess.DEVNULL)
    return folder


@pytest.fixture(scope="session")
def postgres_host() -> Iterator[str]:
    programs = postgres.programs()
    if programs is None:
        raise (pytest.fail.Exception if os.environ.get("CI") else pytest.skip.Exception)("PostgreSQL is not installed")
    with postgres.start(programs) as host:
        yield host


@pytest.fixture
def connections() -> Iterator[ConnectionServer]:
    with ConnectionServer() as started:
        yield started
        started.shutdown()


@pytest.fixture
def relay(server: testing.Server) -> Iterator[Relay]:
    with Relay(server.url) as started:
        yield started
        started.shutdown()


@pytest.fixture
def direct(server: testing.Server) -> Iterator[Client]:
    """A client that does not use the relay, of a new space with the queue `jobs`."""
    with Client(server.url) as client:
        space = client.spaces.create(name=f"test-{uuid.uuid4().hex}")["name"]
        client.space(space).queues.create(name="jobs")
        yield client.space(space)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    return Clock(monkeypatch)
