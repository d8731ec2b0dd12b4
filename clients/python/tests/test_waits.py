"""A wait of a day is one wait, although it takes many calls."""

import asyncio
import json
import threading
from collections.abc import Callable
from typing import Any

import httpx
import pytest
from fakes import QUICK, Answer, Clock, Fake, answers, fails, refuses

from willow_client import AsyncClient, Client, LockHeldError, NoAnswerError, RetryPolicy, ServerError, testing
from willow_client._calls.retries import Attempts, Failure
from willow_client._transport.event import Event

DAY = 24 * 60 * 60
LOCKED = {"session": "s", "expires_in_ms": 600_000, "locks": [{"lock": "l", "token": 7}]}


def granted(_: httpx.Request) -> httpx.Response:
    return httpx.Response(200, json=LOCKED)


def still_waiting(_: httpx.Request) -> httpx.Response:
    return httpx.Response(202, json={"status": "waiting"})


def blocking(fake: Fake, **options: Any) -> None:
    fake.client(**options).lock({"deploy": "web"}, wait=DAY)


def asynchronous(fake: Fake, **options: Any) -> None:
    async def main() -> None:
        http = httpx.AsyncClient(transport=httpx.MockTransport(fake))
        await AsyncClient("http://a", http=http, retry=QUICK).lock({"deploy": "web"}, wait=DAY)

    asyncio.run(main())


@pytest.mark.parametrize("lock", [blocking, asynchronous])
def test_a_call_that_waits_is_sent_again_and_stays_the_same(lock: Callable[[Fake], None]) -> None:
    fake = Fake(still_waiting, still_waiting, still_waiting, granted)
    lock(fake)
    calls = [call for call in fake.seen if call.url.path == "/v1/locks"]
    assert len(calls) == 4
    same = ("Prefer", "Idempotency-Key", "Willow-Client")
    assert len({(call.content, *(call.headers[name] for name in same)) for call in calls}) == 1
    assert fake.seen[0].headers["Prefer"] == "wait=25"
    assert json.loads(fake.seen[0].content)["wait_ms"] == DAY * 1000


def test_a_call_that_does_not_wait_says_nothing_about_it() -> None:
    fake = Fake(granted)
    fake.client().lock({"deploy": "web"})
    assert "Prefer" not in fake.seen[0].headers


@pytest.mark.parametrize(
    "failure",
    [fails(httpx.ReadError), fails(httpx.ConnectError), lambda _: httpx.Response(504), refuses("NO_LEADER", 503)],
)
def test_each_part_of_a_wait_may_meet_new_failures(failure: Answer) -> None:
    part = [failure, failure, failure, still_waiting]
    blocking(Fake(*part * 5, granted))


@pytest.mark.parametrize("lock", [blocking, asynchronous])
@pytest.mark.parametrize(
    "last",
    [
        still_waiting,
        fails(httpx.ReadError),
        refuses("SHUTTING_DOWN", 503, retry_after_ms=1),
        refuses("DISK_FULL", 503, retry_after_ms=3_600_000),
        lambda _: httpx.Response(502),
    ],
    ids=["still waits", "breaks", "stops", "asks for time", "a proxy"],
)
def test_failure_40_a_wait_goes_on_however_long_its_server_is_away(
    clock: Clock, caplog: pytest.LogCaptureFixture, last: Answer, lock: Callable[[Fake], None]
) -> None:
    def be_away(request: httpx.Request) -> httpx.Response:
        clock.slept += 5
        raise httpx.ConnectError("refused", request=request)

    lock(Fake(last, *[be_away] * 100, granted))
    assert clock.slept == 500
    assert len(caplog.records) == 1, "somebody must hear of it, but once"


def test_a_wait_ends_even_if_its_time_has_passed_before_it_blocks() -> None:
    """This is rare, so it takes many tries. A pause before a retry or a heartbeat must never become endless."""
    with Fake(granted).client() as client:
        runtime = client._core.runtime
        assert not any(runtime.finish(runtime.wait(Event(), 1e-9)) for _ in range(50_000))


def test_a_call_that_reaches_no_server_fails_soon() -> None:
    fake = Fake(fails(httpx.ConnectError))
    with pytest.raises(ServerError):
        blocking(fake)
    assert len([call for call in fake.seen if call.url.path == "/v1/locks"]) == 5


def test_a_wait_is_not_retried_without_retries() -> None:
    fake = Fake(fails(httpx.ReadError), answers({"undone": True}))
    with pytest.raises(ServerError), fake.client(retry=RetryPolicy(attempts=1)) as client:
        client.lock({"deploy": "web"}, wait=DAY)
    assert [call.url.path for call in fake.seen] == ["/v1/locks", "/v1/requests/cancel"]


def test_a_pause_does_not_lose_the_position_in_the_wait_queue() -> None:
    attempts = Attempts(RetryPolicy(first_delay=60, max_delay=600), 1, DAY)
    pauses = [attempts.failed(Failure(ServerError(), retry_after=number), 0, False) for number in range(100)]
    assert all(pause is not None and pause <= 2 for pause in pauses)


@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
@pytest.mark.parametrize("what", ["lock", "hold"])
def test_failure_41_a_suspended_waiter_waits_again(clock: Clock, what: str, is_async: bool) -> None:
    clock.stop()
    waits: list[int] = []

    def answer(request: httpx.Request) -> httpx.Response:
        if request.url.path.endswith("/heartbeat"):
            return refuses("SESSION_EXPIRED" if what == "lock" else "HOLD_NOT_FOUND", 404, retryable=False)(request)
        if request.url.path in ("/v1/locks", "/v1/limiter/counters/increment"):
            waits.append(json.loads(request.content)["wait_ms"])
            clock.slept += 36 if len(waits) == 1 else 0
        lease = {"expires_in_ms": 30_000}
        return httpx.Response(200, json=LOCKED | lease | {"hold": {"id": "h"} | lease})

    async def main() -> None:
        async with AsyncClient("http://a", http=httpx.AsyncClient(transport=httpx.MockTransport(answer))) as client:
            async with getattr(client, what)({"deploy": "web"}, wait=60):
                pass

    if is_async:
        asyncio.run(main())
    else:
        with Fake(answer).client() as client, getattr(client, what)({"deploy": "web"}, wait=60):
            pass
    assert waits == [60_000, 24_000]


def test_a_server_may_restart_when_it_is_your_turn(clock: Clock, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("willow_client._leases.lease.QUEUED_PAUSE", 0.01)

    def grant_late(_: httpx.Request) -> httpx.Response:
        clock.slept += 20
        return httpx.Response(200, json=LOCKED | {"expires_in_ms": 30_000})

    fake = Fake(grant_late, *[fails(httpx.ConnectError)] * 20, answers({"expires_in_ms": 30_000}))
    with fake.client() as client, client.lock({"deploy": "web"}, wait=60):
        assert len([call for call in fake.seen if call.url.path == "/v1/locks"]) == 1


def test_a_worker_stops_although_its_server_is_away() -> None:
    fake = Fake(still_waiting, fails(httpx.ConnectError))
    with Client("http://a", http=httpx.Client(transport=httpx.MockTransport(fake))) as client:
        worker = client.worker("builds")(lambda _: None)

        def stop() -> None:
            testing.wait_until(lambda: len(fake.seen) > 2, "a retry")
            worker.stop()

        threading.Thread(target=stop).start()
        worker.run()


@pytest.mark.parametrize("retry", [QUICK, RetryPolicy(attempts=1)], ids=["retries", "no retries"])
@pytest.mark.parametrize("servers", ["http://a", "http://a,http://b"])
def test_an_older_server_says_nothing_until_the_end(clock: Clock, retry: RetryPolicy, servers: str) -> None:
    clock.stop()
    limits: list[float] = []

    def be_silent(request: httpx.Request) -> httpx.Response:
        limits.append(request.extensions["timeout"]["read"])
        clock.slept += limits[-1]
        raise httpx.ReadTimeout("no answer", request=request)

    fake = Fake(*[be_silent] * 8, refuses("LOCK_HELD", 409))
    with pytest.raises(LockHeldError):
        fake.client(servers, retry=retry).lock({"deploy": "web"}, wait=300)
    assert limits == [35] * 8
    assert len({call.headers["Idempotency-Key"] for call in fake.seen[:9]}) == 1


def test_a_wait_ends_in_time_even_if_the_server_says_nothing(clock: Clock) -> None:
    def be_silent(request: httpx.Request) -> httpx.Response:
        if request.url.path == "/v1/locks":
            clock.slept += request.extensions["timeout"]["read"]
            raise httpx.ReadTimeout("no answer", request=request)
        return httpx.Response(200, json={"undone": True})

    clock.stop()
    with pytest.raises(NoAnswerError):
        Fake(be_silent).client().lock({"deploy": "web"}, wait=300)
    assert 329 < clock.slept < 331


def test_all_calls_that_can_wait_do_it_in_parts() -> None:
    calls: list[str] = []

    def answer(request: httpx.Request) -> httpx.Response:
        calls.append(request.url.path.rsplit("/", 1)[-1])
        if calls.count(calls[-1]) < 3:
            return still_waiting(request)
        worker.stop()
        return httpx.Response(200, json={"items": [], "hold": {"id": "h", "expires_in_ms": 600_000}, **LOCKED})

    client = Fake(answer).client()
    worker = client.worker("builds")(lambda _: None)
    client.hold({"gpu": 1}, wait=DAY)
    client.queue("builds").dequeue(wait_ms=DAY * 1000)
    client.locks.acquire(locks=[{"key_values": {"n": 1}}], wait_ms=DAY * 1000)
    assert calls == ["increment"] * 3 + ["dequeue"] * 3 + ["locks"] * 3
    calls.clear()
    worker = client.worker("builds")(lambda _: None)
    worker.run()
    # The worker is stopped during the last call, so it may cancel that.
    assert [call for call in calls if call != "cancel"] == ["dequeue"] * 3
