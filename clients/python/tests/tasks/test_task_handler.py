"""The push handler. The conformance suite checks its response to each outcome."""

import asyncio
import base64
import contextlib
import json
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import httpx
import pytest
import uvicorn
from standardwebhooks.webhooks import Webhook

from willow_client import Client, LeaseLostError, Release, testing
from willow_client.tasks import App, Concurrency, Failure, Handler, Job, Response, signal_from
from willow_client.tasks import _handler as handler_module

SECRET = f"whsec_{base64.b64encode(bytes(range(230, 256))).decode()}"

Request = tuple[bytes, dict[str, str]]
Entry = Callable[[Handler, bytes, dict[str, str]], Response]


def request(task: str, data: object = None, **fields: object) -> Request:
    delivery = {"queue": "tasks", "item": "7", "key_values": {"task": task, "tenant": "acme"}, "data": data}
    delivery |= {"attempt": 1, "priority": 0, "age_ms": 0, "expires_in_ms": 1}
    return signed(json.dumps(delivery | fields, ensure_ascii=False))


def signed(body: str) -> Request:
    now = datetime.now(UTC)
    headers = {"Webhook-Id": "7", "Webhook-Timestamp": str(int(now.timestamp()))}
    return body.encode(), headers | {"Webhook-Signature": Webhook(SECRET).sign("7", now, body)}


def by_asgi(handler: Handler, body: bytes, headers: dict[str, str]) -> Response:
    async def post() -> httpx.Response:
        async with httpx.AsyncClient(transport=httpx.ASGITransport(handler)) as client:
            return await client.post("http://test", content=body, headers=headers)

    response = asyncio.run(post())
    return Response(response.content, response.status_code, {k.title(): v for k, v in response.headers.items()})


def by_wsgi(handler: Handler, body: bytes, headers: dict[str, str]) -> Response:
    with httpx.Client(transport=httpx.WSGITransport(handler.wsgi)) as client:
        response = client.post("http://test", content=body, headers=headers)
    return Response(response.content, response.status_code, {k.title(): v for k, v in response.headers.items()})


def by_lambda(handler: Handler, body: bytes, headers: dict[str, str]) -> Response:
    reply = handler.aws_lambda({"body": body.decode(), "headers": headers}, None)
    encoded = {"body": base64.b64encode(body).decode(), "isBase64Encoded": True, "headers": headers}
    assert json.loads(json.dumps(handler.aws_lambda(encoded, None))) == reply
    return Response(reply["body"].encode(), reply["statusCode"], reply["headers"])


@pytest.mark.parametrize("entry", [by_asgi, by_wsgi, by_lambda])
def test_each_entry_point_runs_each_kind_of_task(entry: Entry, monkeypatch: pytest.MonkeyPatch) -> None:
    app = App()
    handler = app.handler(f"whsec_{'A' * 32}\n{SECRET}\n")

    @app.middleware
    def count_tokens(job: Job) -> Iterator[None]:
        yield
        job.used(tokens=3, weight=2)

    @app.task(aliases="shout")
    def upper(text: str) -> str:
        return text.upper()

    @app.task
    async def lower(text: str) -> str:
        await asyncio.sleep(0.01)
        return text.lower()

    @app.batch_task(size=10)
    def title(texts: list[str]) -> list[str]:
        return [text.title() for text in texts]

    calls = [request("shout", {"text": "éA"}), request("lower", {"text": "éA"}), request("title", "éA")]
    responses = [entry(handler, *call) for call in calls]
    assert [json.loads(response.body) for response in responses] == ["ÉA", "éa", "Éa"]
    assert {(each.status, each.headers["Willow-Used"]) for each in responses} == {(200, "tokens=3, weight=2")}
    body, headers = calls[0]
    assert entry(handler, body + b" ", headers).status == 401
    assert [entry(handler, *signed(text)).status for text in ("{", "[]", '{"queue": "tasks"}')] == [400] * 3
    monkeypatch.setattr(handler_module, "MAX_BODY", len(body) - 1)
    assert entry(handler, body, headers).status == 413


def test_secrets_are_required_and_never_shown() -> None:
    missing: list[Any] = [None, "", "\n", []]
    for secrets in missing:
        with pytest.raises(ValueError, match="has no secret"):
            App().handler(secrets)
    for secret in ("hunter2", "whsec_", "whsec_hunter2!", "whsec_hunter222"):
        with pytest.raises(ValueError, match="a secret is not valid") as error:
            App().handler([SECRET, secret])
        assert "hunter2" not in str(error.value)
    with pytest.raises(ValueError, match="not both"):
        App().handler(SECRET, unsigned=True)
    app = App()
    app.task(name="ping")(lambda: None)
    assert app.handler(unsigned=True).handle(request("ping")[0], {})[:2] == (b"", 200)


def test_outcomes_and_what_needs_a_lease(caplog: pytest.LogCaptureFixture) -> None:
    app = App()

    @app.task
    def act(job: Job, does: str) -> None:
        job.progress("half")
        job.save_checkpoint(1)
        job.signal(signal_from(200))
        job.check()
        if does == "retry":
            job.retry("1500ms", "two\nlines")
        if does == "pause":
            job.snooze("10s", pause="tenant")
        raise Release

    def respond(does: str) -> tuple[object, ...]:
        body, status, headers = app.handler(SECRET).handle(*request("act", {"does": does}))
        del headers["Content-Type"]
        return body, status, headers

    assert respond("retry") == (b"two lines", 500, {"Retry-After": "1.5"})
    assert respond("pause") == (b"", 409, {"Willow-Snooze": "10", "Willow-Pause-Key": "tenant"})
    assert respond("release") == (b"", 409, {"Willow-Snooze": "0"})
    assert caplog.text.count("cannot store checkpoints") == 1
    unknown: list[Any] = [{"queue": "other"}, {"key_values": {}}]
    for other in unknown:
        assert app.handler(SECRET).handle(*request("act", **other)).headers["Willow-Decline"] == "true"


@pytest.mark.parametrize("entry", [Handler.handle, by_asgi])
def test_a_timeout_ends_the_attempt(entry: Entry) -> None:
    app = App()

    @app.task
    async def sleep() -> None:
        await asyncio.sleep(3600)

    @app.task
    def poll(job: Job) -> None:
        while True:
            job.check()
            time.sleep(0.01)

    for task in ("sleep", "poll"):
        response = entry(app.handler(SECRET), *request(task, timeout_in_ms=50))
        assert (response.status, response.body[:9]) == (500, b"timed out")


def test_async_tasks_keep_their_event_loop_between_requests() -> None:
    app, loops = App(), set()

    @app.task
    async def note() -> None:
        loops.add(asyncio.get_running_loop())

    handler = app.handler(SECRET)
    assert ([handler.handle(*request("note")).status for _ in range(2)], len(loops)) == ([200, 200], 1)


@contextlib.contextmanager
def serving(handler: Handler) -> Iterator[str]:
    server = uvicorn.Server(uvicorn.Config(handler, lifespan="on", log_config=None, ws="none"))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=server.run, args=[[listener]], daemon=True)
        thread.start()
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            server.should_exit = True
            thread.join(60)


@pytest.mark.parametrize("task", ["sleep", "poll"])
def test_an_aborted_request_interrupts_its_job(task: str) -> None:
    app, started, interrupted = App(), threading.Event(), threading.Event()

    @app.task
    async def sleep() -> None:
        started.set()
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(3600)
        interrupted.set()

    @app.task
    def poll(job: Job) -> None:
        started.set()
        with contextlib.suppress(LeaseLostError):
            while not interrupted.wait(0.01):
                job.check()
        interrupted.set()

    body, headers = request(task)
    lines = ["POST / HTTP/1.1", "Host: test", f"Content-Length: {len(body)}", *map(": ".join, headers.items()), "", ""]
    with serving(app.handler(SECRET)) as url:
        assert httpx.get(url, trust_env=False, timeout=60).status_code == 405
        with socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2]))) as connection:
            connection.sendall("\r\n".join(lines).encode() + body)
            assert started.wait(60) and not interrupted.is_set()
        assert interrupted.wait(60)


def test_the_push_worker_runs_an_app(willow: Client, tmp_path: Path) -> None:
    app, failures = App(), []

    @app.task
    def alert(failure: Failure) -> None:
        failures.append(failure.reason)

    @app.task(retries=0, on_failure=alert, limits=[Concurrency(8, name="partner", adaptive=True)])
    async def invert(job: Job, number: int) -> float:
        if number < 0:
            job.overloaded("1h", limit="partner")
        return 1 / number

    @app.task
    def total(parts: list[float]) -> float:
        return sum(parts)

    app.apply()
    merge, _ = invert.map([2, 4]).then(total).enqueue(), invert.enqueue(0)
    (secrets := tmp_path / "secrets").write_text(f"{SECRET}\n")
    with serving(app.handler(secrets.read_text())) as url:
        command = [testing.program(), "item", "work", "tasks", "--url", url, "--tasks", "--secret-file", str(secrets)]
        with subprocess.Popen(command) as worker:
            try:
                assert merge.result("1m") == 0.75
                testing.wait_until(lambda: bool(failures), "the failure handler")
                snoozed = invert.enqueue(-1)
                testing.wait_until(lambda: snoozed.status().state == "delayed", "the signal")
            finally:
                worker.terminate()
    assert "ZeroDivisionError" in failures[0]
    assert [bucket["adaptive"]["limit"] < 8 for bucket in willow.buckets.find()] == [True]
