"""What a program still holds when it ends is free at once."""

import os
import signal
import subprocess
import sys

import pytest

from willow_client import Client, LockHeldError, testing

TAKE = "client.lock({{'exits': '{name}'}}, lease=600); client.hold({{'exits': '{name}'}}, lease=600)"
BLOCKING = f"client = Client(server); {TAKE}"
PROGRAMS = {
    "ends": BLOCKING,
    "fails": f"{BLOCKING}; 1 / 0",
    "exits": f"{BLOCKING}; sys.exit(3)",
    "closes": f"with Client(server) as client: {TAKE}",
    "async": """
async def main():
    client = AsyncClient(server)
    await client.lock({{'exits': '{name}'}}, lease=600)
    await client.hold({{'exits': '{name}'}}, lease=600)
asyncio.run(main())""",
    "async closes": """
async def main():
    async with AsyncClient(server) as client:
        await client.lock({{'exits': '{name}'}}, lease=600)
        await client.hold({{'exits': '{name}'}}, lease=600)
asyncio.run(main())""",
}
START = "import asyncio, os, sys; from willow_client import AsyncClient, Client; server = os.environ['WILLOW_SERVER']\n"
PATIENT = """
from willow_client._leases import held
from willow_client._transport import asyncio_runtime, thread_runtime
held.RELEASE_TIMEOUT = asyncio_runtime.RELEASE_TIMEOUT = thread_runtime.RELEASE_TIMEOUT = 60
asyncio_runtime.CLOSE_TIMEOUT = thread_runtime.CLOSE_TIMEOUT = 90
"""
"""Makes a program wait for its releases at exit, even if the server stalls."""


def run(server: testing.Server, program: str) -> None:
    environment = os.environ | {"WILLOW_SERVER": server.url}
    command = [sys.executable, "-c", START + PATIENT + program]
    subprocess.run(command, env=environment, stderr=subprocess.DEVNULL, timeout=120)


@pytest.mark.parametrize("name", PROGRAMS)
def test_failure_42_a_program_gives_back_what_it_holds(server: testing.Server, name: str) -> None:
    run(server, PROGRAMS[name].format(name=name))
    with Client(server.url) as client:
        client.lock({"exits": name}).release()
        assert not client.holds.find(f'exits = "{name}"').page()["items"]


def test_a_forked_process_gives_back_nothing_of_its_parent(server: testing.Server) -> None:
    run(server, f"{BLOCKING.format(name='forked')}\nif os.fork(): os.wait(); os._exit(0)")
    with Client(server.url) as client, pytest.raises(LockHeldError):
        client.lock({"exits": "forked"})


def test_a_program_ends_soon_although_its_server_hangs() -> None:
    with testing.server() as server:
        # No timeout of the client ends a request within the time that this test allows.
        client = "client = Client(server, timeout=600, attempt_timeout=600)"
        program = START + f"{client}; {TAKE.format(name='hangs')}; print(flush=True); input()"
        environment = os.environ | {"WILLOW_SERVER": server.url}
        with subprocess.Popen(
            [sys.executable, "-c", program], env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        ) as process:
            assert process.stdout and process.stdout.readline()
            os.kill(server._process.pid, signal.SIGSTOP)
            try:
                process.communicate(b"\n", timeout=60)
            finally:
                process.kill()
                server.kill()
