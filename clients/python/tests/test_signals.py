"""SIGTERM and Ctrl-C end the workers of a program, and also what runs beside them."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
from fakes import Fake

from willow_client import AsyncClient, Client, Worker, testing
from willow_client._workers.signals import WORKERS


def answer(request: httpx.Request) -> httpx.Response:
    """Has an item for workers of the queue `full`."""
    if request.url.path.endswith("/dequeue"):
        time.sleep(0.001)
        item = {"item": "i", "lease_token": "1-a", "key_values": {}, "attempt": 1, "expires_in_ms": 600_000}
        return httpx.Response(200, json={"items": [item] if "full" in request.url.path else []})
    return httpx.Response(200, json={"results": [{}], "undone": True})


@pytest.fixture(autouse=True)
def handlers() -> Iterator[None]:
    """Each test has the handlers of a program in a terminal, and puts them back."""
    usual: dict[int, Any] = {signal.SIGTERM: signal.SIG_DFL, signal.SIGINT: signal.default_int_handler}
    # Some shells let programs in the background ignore Ctrl-C, and such a signal stays ignored.
    before = {number: signal.signal(number, handler) for number, handler in usual.items()}
    yield
    left = {number: signal.signal(number, handler) for number, handler in before.items()}
    assert left == usual


@pytest.fixture
def client() -> Iterator[Client]:
    with Fake(answer).client() as client:
        yield client


def worker(client: Client, work: Callable[[Any], object] = lambda _: None, queue: str = "empty") -> Worker:
    return client.worker(queue)(work)


def send(*numbers: int, workers: int = 1) -> None:
    """Sends signals to this process when so many workers run, each after the one before was heard."""

    def wait_and_send() -> None:
        testing.wait_until(lambda: len(WORKERS._running) == workers, "the workers")
        for number in numbers:
            os.kill(os.getpid(), number)
            testing.wait_until(lambda: WORKERS._are_stopping or not WORKERS._running, "the signal to be heard")

    threading.Thread(target=wait_and_send).start()


def test_one_signal_ends_all_workers_in_an_event_loop() -> None:
    async def work(_: object) -> None: ...

    async def main() -> None:
        http = httpx.AsyncClient(transport=httpx.MockTransport(answer))
        async with AsyncClient("http://a", http=http) as client, asyncio.TaskGroup() as group:
            send(signal.SIGTERM, workers=3)
            for _ in range(3):
                group.create_task(client.worker("empty")(work).run())

    asyncio.run(main())


def test_failure_31_one_signal_ends_the_workers_of_all_threads(client: Client) -> None:
    others = [threading.Thread(target=worker(client).run) for _ in range(2)]
    for thread in others:
        thread.start()
    send(signal.SIGINT, workers=3)
    worker(client).run()
    for thread in others:
        thread.join(60)
        assert not thread.is_alive()


def test_a_handler_from_before_hears_the_signal_and_is_put_back(client: Client) -> None:
    heard: list[int] = []
    before = signal.signal(signal.SIGTERM, lambda number, _: heard.append(number))
    try:
        for _ in range(2):
            send(signal.SIGTERM)
            worker(client).run()
        os.kill(os.getpid(), signal.SIGTERM)
        assert heard == [signal.SIGTERM] * 3
    finally:
        signal.signal(signal.SIGTERM, before)


def test_a_handler_that_ends_the_program_does_so_after_the_work(client: Client) -> None:
    done: list[bool] = []

    def work(_: object) -> None:
        os.kill(os.getpid(), signal.SIGTERM)
        testing.wait_until(lambda: WORKERS._are_stopping, "the signal to be heard")
        # A handler that ran too early would end the program during this time.
        time.sleep(0.1)
        done.append(True)

    before = signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
    try:
        with pytest.raises(SystemExit, match="3"):
            worker(client, work, "full").run()
        assert done == [True]
    finally:
        signal.signal(signal.SIGTERM, before)


def test_a_second_signal_ends_the_program_at_once(client: Client) -> None:
    end, calls = threading.Event(), 0

    def work(_: object) -> None:
        nonlocal calls
        calls += 1
        send(signal.SIGINT, signal.SIGINT)
        end.wait(60)

    with pytest.raises(KeyboardInterrupt):
        worker(client, work, "full").run()
    end.set()
    for thread in threading.enumerate():
        if thread.name == "willow worker":
            thread.join(60)
    assert calls == 1, "it takes nothing new"


def test_a_second_signal_ends_an_event_loop_at_once() -> None:
    async def work(_: object) -> None:
        send(signal.SIGINT, signal.SIGINT)
        await asyncio.Event().wait()

    async def main() -> None:
        http = httpx.AsyncClient(transport=httpx.MockTransport(answer))
        async with AsyncClient("http://a", http=http) as client:
            await client.worker("full")(work).run()

    with pytest.raises(KeyboardInterrupt):
        asyncio.run(main())


def test_a_signal_that_was_ignored_stays_ignored(client: Client) -> None:
    before = signal.signal(signal.SIGTERM, signal.SIG_IGN)
    try:
        heard: list[bool] = []

        def work(_: object) -> None:
            os.kill(os.getpid(), signal.SIGTERM)
            heard.append(WORKERS._are_stopping)
            ignoring.stop()

        ignoring = worker(client, work, "full")
        ignoring.run()
        assert heard == [False]
    finally:
        signal.signal(signal.SIGTERM, before)


def test_signals_can_be_left_to_the_program(client: Client) -> None:
    free = worker(client, lambda _: os.kill(os.getpid(), signal.SIGTERM), "full")
    before = signal.signal(signal.SIGTERM, lambda *_: free.stop())
    try:
        free.run(signals=False)
    finally:
        signal.signal(signal.SIGTERM, before)


SERVER = """
import asyncio, contextlib, os
from starlette.applications import Starlette
from willow_client import AsyncClient

@contextlib.asynccontextmanager
async def lifespan(app):
    async with AsyncClient(os.environ["WILLOW_SERVER"]) as client:
        async def work(item): ...
        worker = client.worker("web")(work)
        working = asyncio.create_task(worker.run())
        yield
        await working
        print("the worker has ended", flush=True)

app = Starlette(lifespan=lifespan)
"""


def test_failure_31_a_web_server_beside_a_worker_hears_the_signal(server: testing.Server, tmp_path: Path) -> None:
    (tmp_path / "server.py").write_text(SERVER)
    with Client(server.url) as client, httpx.Client() as http:
        client.queues.create(name="web")
        address = testing.free_address()
        command = [sys.executable, "-m", "uvicorn", f"--port={address.split(':')[1]}", "server:app"]
        environment = os.environ | {"WILLOW_SERVER": server.url}
        with subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True) as uvicorn:
            testing.wait_until(lambda: client.queue("web").get()["consumers_waiting"] == 1, "the worker")
            testing.wait_until(lambda: http.get(f"http://{address}").status_code == 404, "the web server")
            uvicorn.terminate()
            assert "the worker has ended" in uvicorn.communicate(timeout=60)[0]
