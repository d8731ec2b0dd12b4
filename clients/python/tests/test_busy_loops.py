"""An event loop that is busy, but still yields, keeps its leases. Only the test moves the clock."""

import asyncio
import concurrent.futures
import threading
import time
from typing import Any

import httpx
import pytest
from fakes import Clock, LockServer

from willow_client import AsyncClient, AsyncItem, Client, testing
from willow_client._leases import Lease
from willow_client._side_loop import SideLoop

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


def test_a_heartbeat_on_the_loop_starts_early_and_gets_more_time(clock: Clock) -> None:
    server = LockServer(LEASE * 1000)
    timeouts: list[float] = []

    async def slowly(request: httpx.Request) -> httpx.Response:
        if request.url.path.endswith("heartbeat"):
            began, timeouts[:] = clock.slept, [request.extensions["timeout"]["read"]]
            for _ in range(6):
                await asyncio.sleep(0)
            if clock.slept - began > timeouts[0]:
                raise httpx.ReadTimeout("too slow")
        return server(request)

    async def main() -> None:
        http = httpx.AsyncClient(transport=httpx.MockTransport(slowly))
        async with AsyncClient("http://a,http://b", http=http) as client, client.lock({"a": 1}) as lock:
            await keep_busy(clock, LEASE / 30, lock)

    clock.stop()
    asyncio.run(main())
    assert timeouts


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
