"""A forked process has copies of everything, and must not use what belongs to its parent."""

import asyncio
import os
import pickle
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, TypeVar

import httpx
import pytest
from fakes import ConnectionServer, Fake, LockServer

from willow_client import AsyncClient, Client, Item, LeaseLostError, LockHeldError, testing
from willow_client._transport.connections import pools

T = TypeVar("T")


def in_child(function: Callable[[], T]) -> T:
    """Calls a function in a forked process, and returns its result."""
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        signal.alarm(60)
        try:
            result: Any = function()
        except BaseException as error:
            result = error
        os.write(writer, pickle.dumps(result))
        os._exit(0)
    os.close(writer)
    with open(reader, "rb") as pipe:
        result = pickle.loads(pipe.read())
    os.waitpid(child, 0)
    if isinstance(result, BaseException):
        raise result
    return result  # type: ignore[no-any-return]


@pytest.mark.parametrize("is_given", [False, True], ids=["own http", "given http"])
@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
def test_failure_29_a_forked_process_opens_its_own_connections(
    connections: ConnectionServer, is_async: bool, is_given: bool
) -> None:
    with asyncio.Runner() as loop:
        if is_async:
            async_client = AsyncClient(connections.url, http=httpx.AsyncClient() if is_given else None)
        else:
            client = Client(connections.url, http=httpx.Client() if is_given else None)

        def ask() -> Any:
            return loop.run(async_client.queue("builds").get()) if is_async else client.queue("builds").get()

        of_parent = ask()
        first, second = in_child(lambda: [ask(), ask()]), in_child(lambda: [ask()])
        for name in ("connection", "client"):
            assert len({answer[name] for answer in [of_parent, first[0], second[0]]}) == 3
        assert first[1]["connection"] == first[0]["connection"], "it keeps its connection"
        assert ask()["connection"] == of_parent["connection"], "the parent keeps its connection, too"


def test_a_forked_process_can_begin_an_event_loop_beside_that_of_its_parent(connections: ConnectionServer) -> None:
    async def main() -> None:
        client = AsyncClient(connections.url)
        of_parent, of_child = await client.queue("a").get(), in_child(lambda: asyncio.run(client.queue("a").get()))
        assert of_parent != of_child
        assert await client.queue("a").get() == of_parent
        await client.aclose()

    asyncio.run(main())


def test_a_forked_event_loop_does_not_read_the_responses_of_its_parent() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, asyncio.Runner() as runner:
        listener.setblocking(False)
        client, loop = AsyncClient(f"http://127.0.0.1:{listener.getsockname()[1]}"), runner.get_loop()
        call: Any = loop.create_task(client.queue("a").get())
        with runner.run(loop.sock_accept(listener))[0] as accepted:
            runner.run(loop.sock_recv(accepted, 4096))
            accepted.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n7")
            in_child(lambda: runner.run(asyncio.sleep(0.01)))
            assert loop.run_until_complete(call) == 7


def test_a_lock_that_another_thread_had_during_the_fork_blocks_nobody(connections: ConnectionServer) -> None:
    with httpx.Client() as http, Client(connections.url, http=http) as client:
        client.queue("builds").get()
        with pools(http)[0]._optional_thread_lock, client._core.runtime._opening:  # type: ignore
            assert in_child(lambda: client.queue("builds").get())


def test_failure_29_a_lease_belongs_to_the_process_that_has_taken_it() -> None:
    fake = Fake(LockServer(600_000))
    with fake.client() as client, client.lock({"deploy": "web"}) as lock:

        def use() -> int:
            before = len(fake.seen)
            assert lock.is_lost and lock.wait_until_lost(0)
            for end in (lock.check, lock.release, lambda: lock.__exit__(None, None, None)):
                with pytest.raises(LeaseLostError, match="forked"):
                    end()
            lock.__exit__(SystemExit, SystemExit(), None)
            return len(fake.seen) - before

        assert in_child(use) == 0, "it says nothing to the server"
        assert not lock.is_lost


def test_a_daemon_cannot_take_a_lock_along(server: testing.Server) -> None:
    with Client(server.url) as client:
        lock = client.lock({"daemon": 1}, owner="parent")

        def detach() -> Any:
            os.setsid()
            return in_child(work)

        def work() -> tuple[bool, Any]:
            with pytest.raises(LockHeldError) as refused:
                client.lock({"daemon": 1})
            with client.lock({"daemon": 2}):
                return lock.is_lost, refused.value.holders[0].get("owner")

        assert in_child(detach) == (True, "parent")
        lock.release()


def test_the_end_of_a_forked_event_loop_changes_nothing_in_its_parent(server: testing.Server) -> None:
    async def main() -> None:
        async with AsyncClient(server.url) as client, client.lock({"forked": "loop"}) as lock:
            child = os.fork()
            if child == 0:
                signal.alarm(60)
                sys.exit()
            assert os.waitpid(child, 0)[1] == 0
            assert (await client.locks.get(lock.grants[0]["lock"]))["holders"]

    process = os.getpid()
    try:
        asyncio.run(main())
    finally:
        if os.getpid() != process:
            os._exit(0)


def test_a_worker_can_run_in_a_forked_process(server: testing.Server) -> None:
    with Client(server.url) as client:
        client.queues.create(name="inherited")
        client.queue("inherited").enqueue(key_values={"n": 1})
        worker = client.worker("inherited")(lambda _: worker.stop())
        in_child(worker.run)
        assert not client.queue("inherited").find().page()["items"]


def test_a_worker_settles_an_item_once_if_its_function_forks(server: testing.Server) -> None:
    with Client(server.url) as client:
        client.queues.create(name="forks")
        client.queue("forks").enqueue(key_values={"n": 1})
        handlers: list[Any] = []

        def work(item: Item) -> None:
            handlers.append(in_child(lambda: signal.getsignal(signal.SIGTERM)))
            if (child := os.fork()) == 0:
                signal.alarm(60)
                return
            assert os.waitpid(child, 0)[1] == 0
            assert client.queue("forks").get_item(item.id)["state"] == "in_flight"
            worker.stop()

        worker = client.worker("forks")(work)
        worker.run()
        assert handlers == [signal.SIG_DFL], "a signal ends the child as it would end any program"
        assert not client.queue("forks").find().page()["items"]


PRELOADED = """
import os
from willow_client import Client, LockHeldError

client = Client(os.environ["WILLOW_SERVER"])
client.lock({"path": "/held"})  # by the first process, before it forks

def app(request, start):
    try:
        with client.lock({"path": request["PATH_INFO"]}) as lock:
            answer = client.locks.get(lock.grants[0]["lock"])["key_values"]["path"]
    except LockHeldError as error:
        answer = "refused"
    start("200 OK", [("Content-Type", "text/plain")])
    return [answer.encode()]
"""


def test_processes_of_gunicorn_get_the_answers_to_their_own_calls(server: testing.Server, tmp_path: Path) -> None:
    (tmp_path / "preloaded.py").write_text(PRELOADED)
    address = testing.free_address()
    command = [sys.executable, "-m", "gunicorn", "--preload", "--workers=2", f"--bind={address}", "preloaded:app"]
    with (
        subprocess.Popen(command, cwd=tmp_path, env=os.environ | {"WILLOW_SERVER": server.url}) as gunicorn,
        httpx.Client(base_url=f"http://{address}", timeout=60) as http,
        ThreadPoolExecutor(8) as threads,
    ):
        try:
            testing.wait_until(lambda: http.get("/").status_code == 200, "gunicorn")
            paths = [f"/{number}" for number in range(40)]
            assert list(threads.map(lambda path: http.get(path).text, paths)) == paths
            assert http.get("/held").text == "refused"
        finally:
            gunicorn.terminate()
