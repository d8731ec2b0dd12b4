"""A real PostgreSQL with the outbox table, and the relay."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from willow_client import testing

ACCOUNT = "postgres"
"""PostgreSQL refuses to run as root."""


def programs() -> Path | None:
    """Those of Debian's packages are not on the path."""
    found = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    return Path(found).resolve().parent if found else None


@contextlib.contextmanager
def start(programs: Path) -> Iterator[str]:
    """Yields the folder of its socket. The user `willow` needs no password."""
    # In the usual folder, because the account must be able to get there.
    with tempfile.TemporaryDirectory(prefix="willow-postgres-") as folder:
        options: dict[str, Any] = {"cwd": folder, "stdout": subprocess.DEVNULL}
        if os.geteuid() == 0:
            shutil.chown(folder, ACCOUNT)
            options["user"] = ACCOUNT
        initdb = [
            programs / "initdb",
            "--auth=trust",
            "--encoding=UTF8",
            "--locale=C",
            "--username=willow",
            "-N",
            "data",
        ]
        subprocess.run(list(map(str, initdb)), check=True, **options)
        command = [str(programs / "postgres"), "-D", "data", "-F", "-h", "", "-p", "5432", "-k", folder]
        with subprocess.Popen(command, preexec_fn=testing.end_with_parent(), **options) as server:
            try:
                ready = [
                    str(programs / "pg_isready"),
                    "--quiet",
                    "-h",
                    folder,
                    "-p",
                    "5432",
                    "-U",
                    "willow",
                    "-d",
                    "postgres",
                ]
                testing.wait_until(lambda: subprocess.run(ready).returncode == 0, "PostgreSQL to be ready")
                yield folder
            finally:
                server.send_signal(signal.SIGQUIT)


def outbox_sql() -> str:
    return subprocess.check_output([testing.program(), "relay", "--print-sql"], text=True)


@contextlib.contextmanager
def relay(host: str, database: str) -> Iterator[None]:
    """The environment names the server and the space."""
    environment = os.environ | {"WILLOW_DATABASE": f"host={host} port=5432 user=willow dbname={database}"}
    with subprocess.Popen(
        [testing.program(), "relay"], env=environment, preexec_fn=testing.end_with_parent()
    ) as process:
        try:
            yield
        finally:
            process.kill()
