"""The push handler. The tests stand in for `willow item work --url`, and sign with the official library."""

import base64
import json
import uuid
from datetime import UTC, datetime, timedelta

import httpx
from standardwebhooks.webhooks import Webhook

from harness.drivers import Fleet
from harness.programs import Language
from harness.spec import Json, job
from harness.waiting import DEADLINE

OLD, NEW, OTHER = (f"whsec_{base64.b64encode(bytes([byte]) * 32).decode()}" for byte in (1, 2, 251))

TIMES = {"retry-after", "willow-snooze"}


class Endpoint:
    def __init__(self, fleet: Fleet, language: Language, http: httpx.Client) -> None:
        self.driver = fleet.producer(language, {"tasks": [{"name": "send"}]})
        self._url, self._http = self.driver.call("handler", secrets=[OLD, NEW]), http

    def post(
        self, data: Json, *, secrets: tuple[str, ...] = (NEW,), age: timedelta = timedelta(), **fields: object
    ) -> httpx.Response:
        id, sent = str(uuid.uuid4()), datetime.now(UTC) - age
        delivery = {
            "queue": "tasks",
            "item": id,
            "channel": str(uuid.uuid4()),
            "key_values": {"task": "send"},
            "content_type": "application/json",
            "data": data,
            "attempt": 1,
            "priority": 0,
            "revision": 1,
            "fencing_token": 1,
            "age_ms": 0,
            "expires_in_ms": 3_600_000,
        }
        body = json.dumps(delivery | fields)
        headers = {"content-type": "application/json"}
        if secrets:
            signatures = " ".join(Webhook(secret).sign(id, sent, body) for secret in secrets)
            timestamp = str(int(sent.timestamp()))
            headers |= {"webhook-id": id, "webhook-timestamp": timestamp, "webhook-signature": signatures}
        return self._http.post(self._url, content=body, headers=headers, timeout=DEADLINE)


def outcome(response: httpx.Response) -> Json:
    """Returns the headers that decide the settlement."""
    found: Json = {name: value for name, value in response.headers.items() if name.startswith("willow-")}
    return found | {name: float(response.headers[name]) for name in response.headers.keys() & TIMES}


def test_the_response_states_the_outcome(fleet: Fleet, language: Language, http: httpx.Client) -> None:
    endpoint = Endpoint(fleet, language, http)
    done = endpoint.post(job(7, "use"))
    assert (done.status_code, done.json(), outcome(done)) == (200, "7", {"willow-used": "tokens=2000"})
    overloaded = {"willow-signal": "overloaded", "retry-after": 3600}
    cases: dict[str, tuple[Json, str]] = {
        "fail": ({}, "the provider is down"),
        "give up in group": ({"willow-give-up": "true"}, "it is hopeless"),
        "swallow snooze": ({"willow-snooze": 3600}, ""),
        "overloaded": (overloaded, ""),
        "swallow overloaded": (overloaded, ""),
        "down": ({"willow-signal": "down", "retry-after": 3600, "willow-signal-rule": "partner%20api"}, ""),
    }
    for does, (headers, reason) in cases.items():
        response = endpoint.post(job(does=does))
        assert (response.is_error, outcome(response)) == (True, headers), does
        assert reason in response.text.partition("\n")[0], does
        assert headers or response.status_code == 500


def test_a_job_of_another_version_is_declined(fleet: Fleet, language: Language, http: httpx.Client) -> None:
    endpoint = Endpoint(fleet, language, http)
    unknown_task = endpoint.post(job(), key_values={"task": "resize"})
    unknown_field = endpoint.post(job(dry_run=True), fields=["does", "dry_run", "n", "page", "page.text", "tenant"])
    for response, name in ((unknown_task, "resize"), (unknown_field, "dry_run")):
        assert outcome(response) == {"willow-decline": "true"}
        assert name in response.text.partition("\n")[0]
    [declared] = endpoint.driver.call("declaration")["tasks"]
    invalid = outcome(endpoint.post(job("seven")))
    assert invalid == {"willow-decline": "true", "willow-input-schema": declared["schema"]}


def test_only_signed_requests_run(fleet: Fleet, language: Language, http: httpx.Client) -> None:
    endpoint = Endpoint(fleet, language, http)
    refused = [endpoint.post(job(1), secrets=secrets) for secrets in ((), (OTHER,))]
    refused += [endpoint.post(job(1), age=timedelta(minutes=minutes)) for minutes in (10, -10)]
    assert [(response.status_code, outcome(response)) for response in refused] == [(401, {})] * 4
    assert [endpoint.post(job(2), secrets=secrets).json() for secrets in ((OLD,), (OTHER, NEW))] == ["2", "2"]
    # The reply follows the reports of all earlier runs.
    endpoint.driver.call("declaration")
    assert [run["input"]["n"] for run in endpoint.driver.runs] == [2, 2]
