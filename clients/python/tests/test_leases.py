"""When a client says that a lock, a hold or an item is lost."""

import asyncio
import json
import threading
from typing import Any

import httpx
import pytest
from fakes import Answer, Clock, Fake, LockServer, fails, refuses

from willow_client import AsyncClient, Item, LeaseLostError, testing


@pytest.mark.parametrize(
    "heartbeat", [refuses("LOCK_NOT_HELD", 409, retryable=False), fails(httpx.ReadError), fails(httpx.ReadTimeout)]
)
def test_a_lock_without_heartbeats_is_lost(heartbeat: Answer) -> None:
    server = LockServer(60)
    with pytest.raises(LeaseLostError), Fake(server).client().lock({"deploy": "web"}) as lock:
        server.heartbeat = heartbeat
        assert lock.wait_until_lost(60)
        with pytest.raises(LeaseLostError):
            lock.check()


def test_a_hold_says_that_others_need_its_capacity(clock: Clock) -> None:
    def server(request: httpx.Request) -> httpx.Response:
        lease = {"expires_in_ms": 600_000}
        if request.url.path.endswith("/increment"):
            return httpx.Response(200, json={"hold": lease | {"id": "h"}})
        return httpx.Response(200, json=lease | {"wanted_back": True})

    with Fake(server).client().hold({"team": "ads"}) as hold:
        clock.slept += 60
        testing.wait_until(lambda: hold.is_wanted_back, "the heartbeat")
        assert not hold.is_lost


def test_no_thread_outlives_its_lock() -> None:
    before = threading.enumerate()
    client = Fake(LockServer(600_000)).client()
    for _ in range(20):
        with client.lock({"deploy": "web"}):
            pass
    client.close()
    for thread in threading.enumerate():
        if thread not in before:
            thread.join(60)
            assert not thread.is_alive()


def test_only_the_block_of_a_lost_lock_is_cancelled() -> None:
    async def main() -> None:
        server = LockServer(60)
        async with AsyncClient("http://a", http=httpx.AsyncClient(transport=httpx.MockTransport(server))) as client:
            with pytest.raises(LeaseLostError):
                async with client.lock({"deploy": "web"}):
                    server.heartbeat = refuses("LOCK_NOT_HELD", 409, retryable=False)
                    await asyncio.Event().wait()
            await asyncio.sleep(0)
            server.lease_ms = 600_000
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.01), client.lock({"deploy": "web"}):
                    await asyncio.Event().wait()

    asyncio.run(main())


def test_failure_30_time_counts_while_the_computer_sleeps(clock: Clock) -> None:
    client = Fake(LockServer(600_000)).client()
    with pytest.raises(LeaseLostError, match="slept"), client.lock({"deploy": "web"}) as lock:
        assert not lock.is_lost
        clock.slept += 601
        assert lock.is_lost
        with pytest.raises(LeaseLostError):
            lock.check()
        assert lock.wait_until_lost(0)
    assert lock.is_lost, "it stays lost after its release"


def test_a_released_lock_is_not_lost_later(clock: Clock) -> None:
    with Fake(LockServer(600_000)).client().lock({"deploy": "web"}) as lock:
        pass
    clock.slept += 601
    assert not lock.is_lost


def test_a_block_is_cancelled_soon_after_the_computer_slept(clock: Clock) -> None:
    async def main() -> None:
        http = httpx.AsyncClient(transport=httpx.MockTransport(LockServer(600_000)))
        async with AsyncClient("http://a", http=http) as client:
            with pytest.raises(LeaseLostError, match="slept"):
                async with client.lock({"deploy": "web"}):
                    clock.slept += 601
                    await asyncio.Event().wait()
            with pytest.raises(LeaseLostError, match="slept"):
                async with client.lock({"deploy": "web"}):
                    clock.slept += 601

    asyncio.run(main())


def test_a_failed_heartbeat_names_the_blocked_event_loop(clock: Clock) -> None:
    async def main() -> None:
        server = LockServer(600_000)
        server.heartbeat = fails(httpx.ReadTimeout)
        http = httpx.AsyncClient(transport=httpx.MockTransport(server))
        async with AsyncClient("http://a", http=http) as client:
            lock = await client.lock({"deploy": "web"})
            lock._renew_now()
            while lock._cause is None:
                # Each iteration takes two seconds.
                clock.slept += 2
                await asyncio.sleep(0)
            with pytest.raises(LeaseLostError, match="event loop was blocked"):
                lock.check()

    asyncio.run(main())


def test_a_lease_that_is_lost_in_an_event_loop_names_the_loop(clock: Clock) -> None:
    async def main() -> None:
        http = httpx.AsyncClient(transport=httpx.MockTransport(LockServer(600_000)))
        async with AsyncClient("http://a", http=http) as client:
            with pytest.raises(LeaseLostError, match="its event loop was blocked"):
                async with client.lock({"deploy": "web"}):
                    clock.slept += 601

    asyncio.run(main())


def test_work_is_lost_while_the_computer_sleeps(clock: Clock) -> None:
    delivery = {"item": "i", "lease_token": "1-a", "key_values": {}, "attempt": 1, "expires_in_ms": 600_000}
    settled: list[Any] = []

    def answer(request: httpx.Request) -> httpx.Response:
        if request.url.path.endswith("/settle"):
            settled.extend(json.loads(request.content)["items"])
        return httpx.Response(200, json={"items": [delivery], "results": [{}]})

    def work(item: Item) -> None:
        clock.slept += 601
        worker.stop()
        item.check()

    with Fake(answer).client() as client:
        worker = client.worker("builds")(work)
        worker.run()
    assert settled[0]["action"] == "release", "an interruption is no failure"


def test_a_long_lease_is_renewed_every_minute(clock: Clock) -> None:
    month = 30 * 24 * 60 * 60
    server = LockServer(month * 1000)
    fake = Fake(server)
    with pytest.raises(LeaseLostError), fake.client().lock({"deploy": "web"}, lease=month) as lock:
        assert json.loads(fake.seen[0].content)["ttl_ms"] == 2_592_000_000
        server.heartbeat = refuses("LOCK_NOT_HELD", 409, retryable=False)
        clock.slept += 61
        assert lock.wait_until_lost(60)


def test_locks_that_are_released_quickly_share_one_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("willow_client._leases.new_leases.PERIOD", 600)
    monkeypatch.setattr("willow_client._leases.lease.LONG_LEASE", 86_400)
    fake, before = Fake(LockServer(86_400_000)), set(threading.enumerate())
    with fake.client() as client:
        released, *held = [client.lock({"n": n}) for n in range(3)]
        released.release()
        assert [thread.name for thread in set(threading.enumerate()) - before].count("willow") == 1
    testing.wait_until(lambda: len(fake.seen) == 6, "the releases")
    assert all(lock.is_lost for lock in held) and not released.is_lost


def test_a_lock_is_renewed_after_the_shared_thread_has_ended(clock: Clock, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("willow_client._leases.new_leases.IDLE_PERIODS", 1)
    fake = Fake(LockServer(600_000))
    with fake.client() as client:
        runtime: Any = client._core.runtime
        client.lock({"n": 1}).release()
        testing.wait_until(lambda: not runtime._endless, "the end of the thread")
        with client.lock({"n": 2}):
            clock.slept += 60
            testing.wait_until(lambda: fake.seen[-1].url.path.endswith("heartbeat"), "a heartbeat")
