"""Starts real Willow servers for tests.

    with testing.server() as server, Client(server.url) as client:
        ...

This runs the program in the environment variable WILLOW_BIN, or else that of the package willow-server, or else the
`willow` in the PATH.
"""

from __future__ import annotations

import collections
import contextlib
import ctypes
import importlib
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import httpx

START_TIMEOUT = 120.0
"""The longest wait until a server works, even on a busy machine, in seconds."""

STOP_TIMEOUT = 15.0
"""The longest wait for a server to end by itself, in seconds. It gives running requests 10."""

PAUSE = 0.01
"""The pause between two checks, in seconds."""

DATA_GROUP = 1
"""The Raft group that has the data of a new cluster."""

PORTS = range(10_000, 32_768)
"""The ports that can be reserved. Ephemeral ports are higher, so no client takes the port of a restarting server."""

_LISTENS = re.compile(r"^willow listens on \w+://(\S+)\n", re.MULTILINE)
"""The line in which a server prints its address, at any log level."""

_LOG_END = 4000
"""How many characters of a log an error shows."""


class Server:
    """A running server with data of its own."""

    def __init__(self, folder: Path, *arguments: str) -> None:
        if "--listen" not in arguments[:-1]:
            arguments += ("--listen", _reserve(_own_host() or _LOCALHOST))
        self._command = [program(), "server", "--data-dir", str(folder / "data"), *arguments]
        self._address_at = self._command.index("--listen") + 1
        self.url = f"http://{self._command[self._address_at]}"
        """Its address for clients. With port 0, it is complete when `wait` has returned."""
        self._log = folder / "log"
        self._process = self._start()

    def _start(self) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as log:
            return subprocess.Popen(self._command, stdout=log, stderr=log, preexec_fn=end_with_parent())

    @property
    def log(self) -> str:
        """What the server has written so far."""
        return self._log.read_text()

    def kill(self) -> None:
        """Kills the server at once, whatever it is doing."""
        self._process.kill()
        self._process.wait()

    def restart(self) -> None:
        """Kills the server if it runs, starts it again with the same data and address, and waits until it works."""
        self.kill()
        self._process = self._start()
        self.wait()

    def wait(self) -> None:
        """Waits until the server works."""

        def is_ready() -> bool:
            if self._process.poll() is not None:
                raise RuntimeError(f"{' '.join(self._command)} has ended:\n{self.log}")
            if self.url.endswith(":0"):
                if not (listens := _LISTENS.search(self.log)):
                    return False
                # A restart uses the same port.
                self._command[self._address_at], self.url = listens[1], f"http://{listens[1]}"
            return httpx.get(f"{self.url}/readyz", timeout=10, trust_env=False).status_code == 200

        wait_until(is_ready, f"{self.url} to be ready")

    def stop(self) -> None:
        """Lets the server end by itself, but only for some time."""
        self._process.send_signal(signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(STOP_TIMEOUT)
        self.kill()


class Cluster:
    """Several servers that replace each other."""

    def __init__(self, nodes: list[Server]) -> None:
        self.nodes = nodes

    @property
    def urls(self) -> str:
        """The addresses of all nodes, as clients accept them."""
        return ",".join(node.url for node in self.nodes)

    @property
    def leader(self) -> Server:
        """The node that leads. This waits until there is one."""
        leaders: list[str] = []

        def has_leader() -> bool:
            leaders.extend(url for url, role in self._roles().items() if role == "leader")
            return bool(leaders)

        wait_until(has_leader, "a leader")
        return next(node for node in self.nodes if node.url == leaders[0])

    def repair(self) -> None:
        """Starts the nodes that were killed, and waits until all nodes vote."""
        for node in self.nodes:
            if node._process.poll() is not None:
                node.restart()
        for node in self.nodes:
            node.wait()
        try:
            wait_until(lambda: [*self._roles().values()].count("follower") == len(self.nodes) - 1, "all nodes to vote")
        except TimeoutError as error:
            # The logs are deleted together with the cluster.
            for node in self.nodes:
                state = "runs" if node._process.poll() is None else "has ended"
                error.add_note(f"{node.url} {state}, and its log ends with:\n{node.log[-_LOG_END:]}")
            raise

    def _roles(self) -> dict[str, str]:
        """Returns the role of each node that works."""
        working = next(node for node in self.nodes if node._process.poll() is None)
        nodes = httpx.get(f"{working.url}/v1/cluster", timeout=10, trust_env=False).json()["nodes"]
        return {
            node["client_url"]: group["role"]
            for node in nodes
            for group in node["groups"]
            if group["group"] == DATA_GROUP and node["health"] == "ready"
        }


@contextlib.contextmanager
def server(*arguments: str) -> Iterator[Server]:
    """Starts a server, with more arguments of `willow server` if you like, and stops it at the end."""
    if "--listen" not in arguments[:-1] and (host := _own_host()):
        # Nothing else uses this host, so the port stays free while the server restarts.
        arguments += ("--listen", f"{host}:0")
    with contextlib.ExitStack() as stack:
        started = start(stack, *arguments)
        started.wait()
        yield started


@contextlib.contextmanager
def cluster(nodes: int = 3) -> Iterator[Cluster]:
    """Starts a cluster, waits until all of its nodes vote, and stops it at the end."""
    peers = [_reserve(_own_host() or _LOCALHOST) for _ in range(nodes)]
    with contextlib.ExitStack() as stack:
        servers = []
        for index, peer in enumerate(peers):
            others = ",".join(other for other in peers if other != peer)
            bootstrap = ["--bootstrap"] if index == 0 else []
            servers.append(start(stack, "--peer-listen", peer, "--peer-insecure", "--join", others, *bootstrap))
        started = Cluster(servers)
        started.repair()
        yield started


def start(stack: contextlib.ExitStack, *arguments: str) -> Server:
    """Starts a server that stops, and loses its data, at the end of the stack."""
    process = os.getpid()

    def at_end(function: Callable[[], None]) -> None:
        # A test may fork. The copy of the stack in the child must not end the server of its parent.
        stack.callback(lambda: function() if os.getpid() == process else None)

    folder = tempfile.mkdtemp(prefix="willow-")
    at_end(lambda: shutil.rmtree(folder, ignore_errors=True))
    started = Server(Path(folder), *arguments)
    at_end(started.stop)
    return started


def wait_until(is_true: Callable[[], bool], what: str) -> None:
    """Polls a condition until it is true. A server that does not respond yet is not an error."""
    end = time.monotonic() + START_TIMEOUT
    while time.monotonic() < end:
        with contextlib.suppress(httpx.HTTPError, KeyError):
            if is_true():
                return
        time.sleep(PAUSE)
    raise TimeoutError(f"timed out waiting for {what}")


def program() -> str:
    """Returns the program to start."""
    found = os.environ.get("WILLOW_BIN") or _packaged_program() or shutil.which("willow")
    if not found:
        raise FileNotFoundError(
            "the willow binary was not found; install the willow-server wheel, or set WILLOW_BIN to the binary's path"
        )
    return found


def _packaged_program() -> str | None:
    """Finds the program even if its virtual environment is not activated, as in an IDE."""
    try:
        return str(importlib.import_module("willow_server").program())
    except ModuleNotFoundError:
        return None


_LOCALHOST = "127.0.0.1"
_RESERVATIONS = 256
_reservations: collections.deque[int] = collections.deque()


def free_address() -> str:
    """Reserves an address on loopback, so that no other test takes it before its server listens, or while it restarts.

    The reservation is a UDP socket on the same port. A process keeps its newest 256.
    """
    return _reserve(_LOCALHOST)


def _own_host() -> str | None:
    """Returns a random loopback address, if the system routes all of 127.0.0.0/8 and no HTTP proxy is in use.

    `NO_PROXY` usually lists only 127.0.0.1, so requests to another address would go to the proxy.
    """
    if sys.platform != "linux" or urllib.request.getproxies().keys() & {"http", "all"}:
        return None
    # Tests may seed the generator of the module.
    return ".".join(["127", *(str(random.SystemRandom().randrange(1, 255)) for _ in range(3))])


def _reserve(host: str) -> str:
    for port in random.sample(PORTS, 100):
        with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as reservation:
            reservation.bind((host, port))
            socket.create_server((host, port)).close()
            _reservations.append(reservation.detach())
            if len(_reservations) > _RESERVATIONS:
                socket.close(_reservations.popleft())
            return f"{host}:{port}"
    raise OSError("no port on loopback is free")


def end_with_parent() -> Callable[[], None] | None:
    """On Linux, a server ends with the thread that has started it, even if that crashes."""
    if sys.platform != "linux":
        return None
    libc = ctypes.CDLL(None)
    set_parent_death_signal = 1
    return lambda: libc.prctl(set_parent_death_signal, signal.SIGKILL) and None
