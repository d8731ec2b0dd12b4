"""What a worker sends to register and to renew its lease, with servers that know profiles and those that do not."""

import json
from collections.abc import Iterator
from typing import Any

import httpx
import pytest
from relay import Forward, Relay, Seen

from willow_client import testing
from willow_client._transport.runtime import run
from willow_client.tasks import App, Task, _registration

# Whether a request has the profile and the declaration, and its tasks.
SHORT, FULL = (True, False, ""), (True, True, "ab")
PLAIN, PLAIN_FULL = (False, False, "ab"), (False, True, "ab")


class Worker:
    """A registration that renews only on request."""

    def __init__(self, relay: Relay, runs: int = 2, version: str = "1") -> None:
        app = App(relay.url, name="shop", version=version)
        tasks: list[Task[..., Any]] = [app.task(name=name)(lambda: None) for name in "ab"]
        self.relay, self.core = relay, app.client._core
        self.registration = _registration.Registration(app, tasks[:runs], "w", app.declaration())

    def sent_by(self, method: str) -> list[tuple[bool, bool, str]]:
        self.relay.seen.clear()
        run(getattr(self.registration, method)(self.core))
        bodies = filter(None, self.relay.bodies(self.registration._id))
        return [("profile" in it, "declaration" in it, "".join(task["task"] for task in it["tasks"])) for it in bodies]


@pytest.fixture(autouse=True)
def no_heartbeats(monkeypatch: pytest.MonkeyPatch) -> None:
    async def idle(_: Any) -> None: ...

    monkeypatch.setattr(_registration.Registration, "_keep_renewing", idle)


@pytest.fixture
def relay(monkeypatch: pytest.MonkeyPatch) -> Iterator[Relay]:
    """Leads to a new server, and makes leases long enough to outlast a stall of the machine."""

    def with_long_lease(method: str, url: str, **options: Any) -> httpx.Response:
        if method == "PUT":
            options = {"json": json.loads(options["content"]) | {"lease_ms": 600_000}}
        return httpx.Client.request(proxy.http, method, url, **options)

    with testing.server() as server, Relay(server.url) as proxy, proxy.http:
        monkeypatch.setattr(proxy.http, "request", with_long_lease)
        yield proxy
        proxy.shutdown()


def refuse_profile(seen: Seen, forward: Forward) -> httpx.Response:
    problem = {"code": "INVALID_FIELD", "field": "profile", "status": 400, "detail": "", "retryable": False}
    return httpx.Response(400, json=problem) if "profile" in seen.body else forward()


def test_only_the_first_worker_of_a_profile_declares(relay: Relay, caplog: pytest.LogCaptureFixture) -> None:
    first, second = Worker(relay), Worker(relay)
    assert first.sent_by("start") == [SHORT, FULL]
    assert second.sent_by("start") == [SHORT] and second.registration.version == "1"
    with second.registration.running("b"):
        assert second.sent_by("renew") == [(True, False, "b")]
    assert Worker(relay, runs=1).sent_by("start") == [SHORT, (True, True, "a")]
    assert Worker(relay, version="2").sent_by("start") == [SHORT, FULL]
    assert not caplog.messages


def test_a_late_renewal_leaves_no_registration(relay: Relay) -> None:
    Worker(relay).sent_by("start")
    worker = Worker(relay)
    for method in ("start", "end", "renew"):
        worker.sent_by(method)
    assert len(relay.http.get("/v1/workers").json()["workers"]) == 1


def test_a_refused_profile_is_not_sent_again(relay: Relay) -> None:
    running, starting = Worker(relay), Worker(relay)
    running.sent_by("start")
    relay.rules[running.registration._id] = relay.rules[starting.registration._id] = refuse_profile
    assert running.sent_by("renew") == [SHORT, PLAIN]
    assert starting.sent_by("start") == [SHORT, PLAIN_FULL]
    assert running.sent_by("renew") == starting.sent_by("renew") == [PLAIN]


def test_an_ignored_profile_is_not_sent_again(relay: Relay) -> None:
    worker = Worker(relay)
    ignored = {"has_profile": False}
    relay.rules[worker.registration._id] = lambda _, send: httpx.Response(200, json=send().json() | ignored)
    assert worker.sent_by("start") == [SHORT, FULL]
    assert worker.sent_by("renew") == [PLAIN]
