"""Errors reach other processes."""

import copy
import json
import multiprocessing
import os
import pickle
import re
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from typing import Any

import pytest
from fakes import Fake, refuses

import willow_client
from willow_client import (
    ANY,
    Client,
    LimitReachedError,
    LockHeldError,
    QueryError,
    RefusedError,
    Release,
    Retry,
    WillowError,
    testing,
)

HELD: Any = {"code": "LOCK_HELD", "status": 409, "detail": "held", "retryable": True, "holders": [{"owner": "ci-7"}]}
FULL: Any = {"code": "LIMIT_REACHED", "detail": "full", "denied_by": [{"rule_name": "gpu-jobs"}]}


@pytest.mark.parametrize(
    "error",
    [
        LockHeldError(HELD),
        LimitReachedError(FULL),
        RefusedError({"code": "QUEUE_NOT_FOUND"}),  # type: ignore[typeddict-item]
        QueryError("line 1"),
        Retry(60, "it is busy"),
        Retry(60),
        Release(),
        *(
            kind("no reason")
            for kind in vars(willow_client).values()
            if isinstance(kind, type) and issubclass(kind, WillowError) and not issubclass(kind, RefusedError)
        ),
    ],
    ids=repr,
)
def test_errors_can_be_pickled_and_copied(error: Exception) -> None:
    error.add_note("in the night")
    for other in (pickle.loads(pickle.dumps(error)), copy.copy(error), copy.deepcopy(error)):
        assert type(other) is type(error)
        assert str(other) == str(error)
        assert vars(other) == vars(error)


def test_advice_names_methods_and_arguments() -> None:
    advised = {"reason": "the lock is in use", "advice": "use the same `max_permits`, or `wait_ms`"}
    client = Fake(refuses("LOCK_MODE_MISMATCH", 409, **advised)).client()
    with pytest.raises(RefusedError, match=r"the lock is in use; use the same permits=…, or wait=…$"):
        client.lock({"deploy": "web"})
    with pytest.raises(RefusedError, match=r"the lock is in use; use the same max_permits=…, or wait_ms=…$"):
        client.locks.acquire(key_values={"deploy": "web"})
    client = Fake(refuses("OUT_OF_BOUNDS", 400, field="ttl_ms", bounds="100 to 2592000000 ms")).client()
    with pytest.raises(RefusedError, match=r"lease=… is out of bounds: 0\.1 to 2592000 s$"):
        client.lock({"deploy": "web"}, lease=0.01)
    with pytest.raises(RefusedError, match=r"ttl_ms=… is out of bounds: 100 to 2592000000 ms$"):
        client.sessions.create(ttl_ms=10)


def said(call: Callable[[], object]) -> str:
    with pytest.raises(RefusedError) as caught:
        call()
    return str(caught.value)


def test_a_held_lock_names_its_holders(server: testing.Server) -> None:
    with Client(server.url) as client, client.lock({"deploy": "web"}, owner="ci-7", lease=10_800):
        text = said(lambda: client.lock({"deploy": "web"}))
        free = "free in 3 h at the latest, unless it is renewed"
        assert text == f"LOCK_HELD: the lock deploy=web is held by ci-7, {free}; wait with wait=…"
        with willow_client.outside():  # Otherwise, it would wait for itself.
            text = said(lambda: client.lock({"deploy": "app"}, {"deploy": "web"}, wait=0.01))
        assert "one of the locks deploy=app and deploy=web is held by ci-7" in text
        assert text.endswith("wait longer with wait=…")
        assert said(lambda: client.locks.acquire(key_values={"deploy": "web"})).endswith("wait with wait_ms=…")


def test_names_of_others_stay_in_their_line() -> None:
    holders = [{"owner": "a\nERROR root: b"}, {}, {"owner": "c"}, {"owner": "d"}, {"owner": "e"}]
    text = said(lambda: Fake(refuses("LOCK_HELD", 409, holders=holders)).client().lock({"n": {"u8": 4}, "on": True}))
    held = r'the lock n=4, on=true is held by "a\nERROR root: b", an unnamed owner, c and 2 others'
    assert text == f"LOCK_HELD: {held}; wait with wait=…"


def test_a_limit_says_which_and_how_much_is_used(server: testing.Server) -> None:
    with Client(server.url) as client:
        client.rules.create(name="said-jobs", key_values={"said_host": ANY}, limit=1)
        client.rules.create(name="said-mails", key_values={"said_mail": ANY}, limit=1, per_ms=86_400_000)
        with client.hold({"said_host": "g1"}, lease=10_800):
            text = said(lambda: client.hold({"said_host": "g1"}))
            free = "free in 3 h at the latest, unless it is renewed"
            assert text == f"LIMIT_REACHED: said-jobs: 1 of 1 used for said_host=g1, {free}; wait with wait=…"
        text = said(lambda: client.hold({"said_host": "g1"}, amount=2))
        assert text.endswith("and you ask for 2; waiting helps only if somebody raises the limit")
        client.counters.increment(key_values={"said_mail": 1})
        text = said(lambda: client.counters.increment(key_values={"said_mail": 1}))
        assert "said-mails: 1 of 1 used within 24 h for said_mail=1, free in 24 h; wait with wait_ms=…" in text


def test_what_is_missing_is_named(server: testing.Server) -> None:
    with Client(server.url) as client:
        there_is_none = 'there is no queue letters; create it with client.queues.create(name="letters")'
        assert said(lambda: client.queue("letters").get()) == f"QUEUE_NOT_FOUND: {there_is_none}"
        assert there_is_none in said(client.worker("letters")(lambda _: None).run)
        assert said(lambda: client.rules.get("none")) == "RULE_NOT_FOUND: there is no rule none"
        text = said(lambda: client.space("far").queue("letters").get())
        assert "there is no space far; create it with client.spaces.create(name=…)" in text
        text = said(lambda: client.queue("letters").enqueue(key_values={}, delay_ms=-1))
        assert text.startswith("INVALID_FIELD: delay_ms=…: invalid value") and " at line " not in text


def named(call: Callable[[Client], object]) -> Any:
    """Returns the name in a request."""
    fake = Fake(refuses("SPACE_NOT_FOUND", 404, retryable=False))
    said(lambda: call(fake.client()))
    body = json.loads(fake.seen[0].content)
    return body.get("owner") or body.get("consumer")


@pytest.mark.parametrize(
    "call",
    [
        lambda client, **name: client.lock({"deploy": "web"}, **name),
        lambda client, **name: client.locks.acquire(key_values={"deploy": "web"}, **name),
        lambda client, **name: client.sessions.create(**name),
        lambda client, owner=None: client.worker("mails", consumer=owner)(lambda _: None).run(),
    ],
)
def test_everybody_has_a_name_for_those_who_wait(call: Callable[..., object]) -> None:
    assert re.fullmatch(rf".+@.+:{os.getpid()}", named(call))
    assert named(lambda client: call(client, owner="ci-7")) == "ci-7"


def test_a_request_that_others_may_retry_stays_the_same() -> None:
    assert named(lambda client: client.sessions.create(request_id="a")) is None


def lock() -> None:
    Fake(refuses("LOCK_HELD", 409, holders=[{"owner": "ci-7"}])).client().lock({"deploy": "web"})


def test_pools_of_processes_raise_the_errors_of_their_work() -> None:
    context = multiprocessing.get_context("fork")
    with ProcessPoolExecutor(1, context) as executor, context.Pool(1) as pool:
        for result in (executor.submit(lock).result, pool.apply_async(lock).get):
            with pytest.raises(LockHeldError) as caught:
                result(timeout=60)
            assert caught.value.holders[0]["owner"] == "ci-7"
