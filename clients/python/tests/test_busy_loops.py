"""An event loop that is busy, but still yields, keeps its leases. Only the test moves the clock."""

import asyncio
import concurrent.futures
import contextlib
import json
import socket
import threading
import time
from collections.abc import AsyncIterator, Iterator
from typing import Any

import httpx
import pytest
from fakes import Clock, LockServer

from willow_client import AsyncClient, AsyncItem, Client, LeaseLostError, testing
from willow_client._leases.lease import Lease
from willow_client._transport.busy_loop import eagerly
from willow_client._transport.clock import now
from willow_client._transport.runtime import T, Work
from willow_client._transport.side_loop import SideLoop

LEASE = 180


async def keep_busy(clock: Clock, step: float, *leases: Lease[Any]) -> None:
    """Blocks each iteration of the loop for `step` seconds, for three leases."""
    side_loop = leases[0]._core.runtime.local(SideLoop)
    for _ in range(round(3 * LEASE / step)):
        # In such a long time, the short timers of the client end, and other threads get their responses.
        time.sleep(0.035)
        concurrent.futures.wait(side_loop.pending)
        clock.slept += step
        await asyncio.sleep(0)
        for lease in leases:
            lease.check()


def test_locks_holds_and_items_are_kept(direct: Client, server: testing.Server, clock: Clock) -> None:
    async def main() -> None:
        async with AsyncClient(server.url) as root:
            client = root.space(direct._core.space)

            async def work(item: AsyncItem) -> str:
                async with client.lock({"a": 1}, lease=LEASE) as lock, client.hold({"b": 1}, lease=LEASE) as hold:
                    await keep_busy(clock, LEASE / 12, item, lock, hold)
                return "kept"

            await client.worker("jobs", lease=LEASE)(work).run(until_empty=True)

    added = direct.queue("jobs").enqueue(key_values={"a": 1}, max_attempts=1)
    clock.stop()
    asyncio.run(main())
    assert added.result(timeout=0) == "kept"
    testing.wait_until(lambda: "willow-heartbeats" not in str(threading.enumerate()), "the end of the thread")


class SteppedServer:
    """A lock server on loopback that responds only within `step`, so the load of the machine does not matter."""

    def __init__(self, clock: Clock) -> None:
        self._clock, self._answer = clock, LockServer(30_000)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.listener.setblocking(False)
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.received: dict[socket.socket, bytes] = {}
        self.is_silent = False

    async def step(self, seconds: float) -> None:
        """Blocks the loop for so long, and then yields."""
        with contextlib.suppress(BlockingIOError):
            while True:
                self.received[self.listener.accept()[0]] = b""
        for connection in self.received:
            with contextlib.suppress(BlockingIOError, ConnectionError):
                self.received[connection] += connection.recv(65536, socket.MSG_DONTWAIT)
                if self.received[connection].endswith(b"}") and not self.is_silent:
                    path, self.received[connection] = self.received[connection].split()[1].decode(), b""
                    body = json.dumps(self._answer(httpx.Request("POST", self.url + path)).json()).encode()
                    connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        self._clock.slept += seconds
        await asyncio.sleep(0)

    async def run(self, seconds: float, step: float) -> None:
        for _ in range(round(seconds / step)):
            await self.step(step)

    async def finish(self, work: Work[T]) -> T:
        task = asyncio.create_task(work)
        while not task.done():
            await self.step(0.001)
        return task.result()

    @contextlib.asynccontextmanager
    async def client(self, servers: int = 1) -> AsyncIterator[AsyncClient]:
        client = AsyncClient(",".join([self.url] * servers), http=httpx.AsyncClient())
        try:
            yield client
        finally:
            self.is_silent = False
            await self.finish(client.aclose())


@pytest.fixture
def stepped(clock: Clock, monkeypatch: pytest.MonkeyPatch) -> Iterator[SteppedServer]:
    """The timers of asyncio and httpx follow the clock of the test, too."""
    clock.stop()
    monkeypatch.setattr(time, "monotonic", now)
    monkeypatch.setattr("willow_client._leases.lease.POLL_PAUSE", 1.0)
    server = SteppedServer(clock)
    yield server
    for opened in [server.listener, *server.received]:
        opened.close()


# After 5 s, httpx drops the idle connection. After 10 s, the first heartbeat starts.
@pytest.mark.parametrize("idle", [0, 4, 8, 9.9, 10.02, 10.05, 10.08])
@pytest.mark.parametrize("servers", [1, 2])
def test_leases_are_kept_with_the_http_client_of_the_caller(stepped: SteppedServer, servers: int, idle: float) -> None:
    async def main() -> None:
        async with stepped.client(servers) as client:
            locks = [await stepped.finish(client.lock({"a": number})) for number in range(3)]
            await stepped.run(idle, 0.01)
            await stepped.run(100, 1)
            for lock in locks:
                lock.check()

    asyncio.run(main())


@pytest.mark.parametrize(("idle", "step"), [(0, 8), (10.05, 8), (10.05, 40)])
def test_a_loss_names_a_loop_that_is_no_longer_blocked(stepped: SteppedServer, idle: float, step: float) -> None:
    async def main() -> None:
        async with stepped.client() as client:
            lock = await stepped.finish(client.lock({"a": 1}))
            stepped.is_silent = True
            await stepped.run(idle, 0.01)
            while not lock.is_lost:
                await stepped.step(step)
            await stepped.run(1, 0.01)
            with pytest.raises(LeaseLostError, match="event loop was blocked"):
                lock.check()

    asyncio.run(main())


def test_a_silent_server_times_out_and_is_blamed_if_the_loop_is_not_blocked(stepped: SteppedServer) -> None:
    async def main() -> None:
        async with stepped.client() as client:
            lock = await stepped.finish(client.lock({"a": 1}))
            stepped.is_silent = True
            await stepped.run(31, 0.01)
            with pytest.raises(LeaseLostError, match=r"did not answer in time; the call may have taken effect$"):
                lock.check()
            assert sum(b"heartbeat" in request for request in stepped.received.values()) == 2

    asyncio.run(main())


def test_an_eager_coroutine_that_polls_lets_others_run_and_can_be_cancelled() -> None:
    async def poll() -> None:
        while True:
            await asyncio.sleep(0)

    async def main() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await eagerly(poll())

    asyncio.run(main())


def test_the_log_names_a_loop_that_the_function_has_blocked(
    direct: Client, server: testing.Server, clock: Clock, caplog: pytest.LogCaptureFixture
) -> None:
    async def work(_: AsyncItem) -> None:
        clock.slept += LEASE + 1

    async def main() -> None:
        async with AsyncClient(server.url) as client:
            await client.space(direct._core.space).worker("jobs", lease=LEASE)(work).run(until_empty=True)

    direct.queue("jobs").enqueue(key_values={"a": 1})
    asyncio.run(main())
    assert "has lost its lease (queue jobs, key values {'a': 1}, attempt 1)" in caplog.messages[0]
    assert "its event loop was blocked" in caplog.messages[0]
