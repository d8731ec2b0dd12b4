"""How the client retries calls, and what it does if they are interrupted. The servers are fakes."""

import asyncio
import contextlib
import json
from typing import Any

import httpx
import pytest
from fakes import Answer, Fake, answers, fails, refuses

from willow_client import (
    AsyncClient,
    Client,
    LimitReachedError,
    LockHeldError,
    NoAnswerError,
    RefusedError,
    ReplyError,
    RetryPolicy,
    ServerError,
)


def enqueue(client: Client) -> Any:
    return client.queue("builds").enqueue(key_values={"os": "linux"})


@pytest.mark.parametrize(
    "answer",
    [
        refuses("OVERLOADED", 503, retry_after_ms=1),
        refuses("QUOTA_REACHED", 429),
        refuses("NO_LEADER", 503),
        refuses("OUTCOME_UNKNOWN", 500, retryable=False),
        refuses("A_NEW_CODE", 503),
        fails(httpx.ReadError),
        fails(httpx.RemoteProtocolError),
        lambda _: httpx.Response(502, text="<html>Bad gateway</html>"),
        lambda _: httpx.Response(500, text="<html>Internal Server Error</html>"),
    ],
)
def test_a_call_is_retried_with_the_same_request_id(answer: Answer) -> None:
    fake = Fake(answer, answer, answers({"status": "created"}))
    assert enqueue(fake.client())["status"] == "created"
    assert len(fake.seen) == 3
    assert len(fake.keys) == 1 and None not in fake.keys


@pytest.mark.parametrize(
    ("answer", "error", "calls"),
    [
        (refuses("LOCK_HELD", 409, holders=[]), LockHeldError, 1),
        (refuses("BACKLOG_FULL", 409, denied_by=[]), LimitReachedError, 5),
        (refuses("INVALID_FIELD", 400, retryable=False), RefusedError, 1),
        (refuses("NODE_REMOVED", 503, retryable=False), RefusedError, 1),
        (refuses("A_NEW_CODE", 409), RefusedError, 1),
        (refuses("OVERLOADED", 503, retry_after_ms=60_000), RefusedError, 1),
        (refuses("OVERLOADED", 503), RefusedError, 5),
        (fails(httpx.ReadError), ServerError, 5),
        (fails(httpx.ReadTimeout), NoAnswerError, 1),
        (lambda _: httpx.Response(404, text="nginx"), ReplyError, 1),
        (lambda _: httpx.Response(200, text='{"status": "crea'), ReplyError, 1),
    ],
)
def test_other_errors_reach_the_caller(answer: Answer, error: type[Exception], calls: int) -> None:
    fake = Fake(answer)
    with pytest.raises(error):
        enqueue(fake.client())
    assert len(fake.seen) == calls


def test_another_server_does_the_same_call() -> None:
    def answer(request: httpx.Request) -> httpx.Response:
        if request.url.host == "a":
            raise httpx.ReadTimeout("it hangs", request=request)
        return httpx.Response(200, json={"status": "created"})

    fake = Fake(answer)
    client = fake.client("http://a,http://b")
    enqueue(client)
    assert [request.url.host for request in fake.seen] == ["a", "b"]
    assert len(fake.keys) == 1
    enqueue(client)
    assert fake.seen[-1].url.host == "b", "it stays with the server that works"


@pytest.mark.parametrize(("other_asks_ms", "calls"), [(None, 2), (1, 9), (5000, 2)])
def test_a_wait_counts_only_for_the_server_that_asks_for_it(other_asks_ms: int | None, calls: int) -> None:
    def answer(request: httpx.Request) -> httpx.Response:
        if request.url.host == "a":
            return refuses("DISK_FULL", 503, retry_after_ms=5000)(request)
        if other_asks_ms is None:
            return httpx.Response(200, json={"status": "created"})
        return refuses("DISK_FULL", 503, retry_after_ms=other_asks_ms)(request)

    fake = Fake(answer)
    with contextlib.nullcontext() if other_asks_ms is None else pytest.raises(RefusedError, match="DISK_FULL"):
        enqueue(fake.client("http://a,http://b"))
    assert len(fake.seen) == calls


def test_the_error_of_a_server_that_answered_says_more_than_that_another_is_down() -> None:
    def answer(request: httpx.Request) -> httpx.Response:
        if request.url.host == "a":
            return refuses("STORAGE_FAILED", 503)(request)
        raise httpx.ConnectError("refused", request=request)

    with pytest.raises(RefusedError, match="STORAGE_FAILED"):
        enqueue(Fake(answer).client("http://a,http://b", retry=RetryPolicy(attempts=1)))


def test_a_grant_without_an_answer_is_given_back() -> None:
    fake = Fake(fails(httpx.ReadError))
    with fake.client(retry=RetryPolicy(attempts=1)) as client, pytest.raises(ServerError):
        client.lock({"deploy": "web"})
    locked, cancelled = fake.seen
    assert cancelled.url.path == "/v1/requests/cancel"
    assert json.loads(cancelled.content) == {"request_id": locked.headers["Idempotency-Key"]}
    assert cancelled.headers["Willow-Client"] == locked.headers["Willow-Client"]


def test_a_cancelled_dequeue_is_given_back() -> None:
    seen: list[httpx.Request] = []
    arrived = asyncio.Event()

    async def answer(request: httpx.Request) -> httpx.Response:
        seen.append(request)
        if request.url.path.endswith("/dequeue"):
            arrived.set()
            await asyncio.Event().wait()
        return httpx.Response(200, json={"undone": True})

    async def main() -> None:
        async with AsyncClient("http://a", http=httpx.AsyncClient(transport=httpx.MockTransport(answer))) as client:
            dequeue = asyncio.create_task(client.queue("builds").dequeue(wait_ms=60_000))
            await arrived.wait()
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(dequeue, 0)

    asyncio.run(main())
    taken, cancelled = seen
    assert json.loads(cancelled.content) == {"request_id": taken.headers["Idempotency-Key"]}


def test_a_worker_retries_the_same_call_until_a_server_answers() -> None:
    ids: list[str] = []

    def answer(request: httpx.Request) -> httpx.Response:
        ids.append(json.loads(request.content)["request_id"])
        if len(ids) > 2:
            worker.stop()
        raise httpx.ReadError("it failed", request=request)

    with Fake(answer).client(retry=RetryPolicy(attempts=1)) as client:
        worker = client.worker("builds")(lambda _: None)
        worker.run()
    assert len(ids) > 3 and len(set(ids)) == 1, "the last call gives back what the others may have brought"


@pytest.mark.parametrize("address", ["", "n1:7070", "ftp://n1", "http://", "http://n1/?a=b"])
def test_an_address_must_be_valid(address: str) -> None:
    with pytest.raises(ValueError, match="write it as"):
        Client(address)


def test_a_token_needs_encryption() -> None:
    with pytest.raises(ValueError, match="https"):
        Client("http://n1:7070", token="secret")
    Client("http://127.0.0.1:7070,http://localhost:7070,https://n1:7070", token="secret").close()
    with pytest.raises(ValueError, match="one word") as caught:
        Client("https://n1:7070", token="se cret")
    assert "cret" not in str(caught.value)


def test_a_function_must_fit_its_client() -> None:
    async def work(_: object) -> None: ...

    with Client("http://a") as client, pytest.raises(TypeError, match="async"):
        client.worker("builds")(work)
