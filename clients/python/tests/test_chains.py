"""A call that waits says within which work it runs. It never says more than is true."""

import asyncio
import contextlib
import contextvars
import os
import pickle
import subprocess
import sys
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from fakes import Fake, answers, refuses
from test_forks import in_child

from willow_client import (
    ANY,
    AsyncClient,
    AsyncItem,
    Client,
    Item,
    LimitReachedError,
    Lock,
    LockHeldError,
    outside,
    testing,
    within,
    within_text,
)
from willow_client.types import Chain, KeyValues

LONG = 60
"""Only a failing test waits so long, in seconds."""

DEPLOY: KeyValues = {"deploy": "prod"}
GPU: KeyValues = {"pool": "a100"}
ID = "0190163d-8694-739b-aea5-966c26f8ad99"


@pytest.fixture
def space() -> str:
    return f"chains-{uuid.uuid4()}"


@pytest.fixture
def client(server: testing.Server, space: str) -> Iterator[Client]:
    """Has a space of its own, with a queue, and a limit of 1 for each pool."""
    with Client(server.url) as client:
        client.spaces.create(name=space)
        client = client.space(space)
        client.rules.create(name="gpu", key_values={"pool": ANY}, limit=1)
        client.queues.create(name="builds")
        yield client


def add(client: Client, number: int = 1) -> str:
    return client.queue("builds").enqueue(key_values={**GPU, "build": number})["item"]


def name_of(lock: Lock) -> str:
    return f"lock:{lock.grants[0]['lock']}:{lock.token}:{lock.session[-8:]}"


def steps(chain: Chain | None) -> list[tuple[str, str]]:
    """What is waited for, and who is in the way."""
    assert chain
    return [
        ("lock" if "lock" in link else link["limit"]["rule_name"], link["party"]["name"]) for link in chain["links"]
    ]


def wait_for_line(client: Client) -> None:
    testing.wait_until(lambda: any(lock["waiting"] for lock in client.locks.find()), "a call to wait for the lock")


def wait_for_capacity(client: Client) -> None:
    testing.wait_until(lambda: any(bucket["waiting"] for bucket in client.buckets.find()), "a call to wait for room")


def test_a_wait_that_would_deadlock_is_refused(client: Client) -> None:
    @client.worker("builds", consumer="worker-3")
    def build(_: Item) -> str:
        with client.lock(DEPLOY, wait=LONG):
            return "deployed"

    first = add(client)
    with ThreadPoolExecutor() as threads:
        with client.lock(DEPLOY, owner="ci-7"):
            working = threads.submit(build.run, until_empty=True)
            wait_for_line(client)
            chain = client.queue("builds").item_chain(add(client, 2))
            assert steps(chain) == [("gpu", "worker-3"), ("lock", "ci-7")]
            assert chain["links"][1]["lock"]["key_values"] == DEPLOY
            with pytest.raises(LimitReachedError, match=r"deadlock.*gpu.*worker-3.*deploy=prod.*ci-7") as refused:
                client.hold(GPU, wait=LONG)
        working.result()
    assert steps(refused.value.circle) == [("gpu", "worker-3"), ("lock", "ci-7")]
    assert "wait longer" not in str(refused.value)
    assert pickle.loads(pickle.dumps(refused.value)).circle == refused.value.circle
    assert client.queue("builds").result(first) == "deployed"


def test_a_wait_for_a_result_under_the_workers_own_limit_is_a_deadlock(client: Client) -> None:
    @client.worker("builds", consumer="worker-3")
    def build(item: Item) -> str:
        return str(client.queue("builds").result(add(client, 2))) if item.key_values["build"] == 1 else "child"

    parent = add(client)
    with ThreadPoolExecutor() as threads:
        threads.submit(build.run, until_empty=True)
        try:
            testing.wait_until(lambda: client.queue("builds").item_chain(parent)["end"] == "circle", "a deadlock")
            chain = client.queue("builds").item_chain(parent)
        finally:
            build.stop()
            client.queue("builds").cancel()
    assert steps(chain) == [("gpu", "worker-3")]
    assert chain["links"][0]["result_of"]["key_values"]["build"] == 2


@pytest.mark.asyncio
async def test_a_task_of_an_item_can_cause_a_deadlock(server: testing.Server, client: Client, space: str) -> None:
    has_item, circles = asyncio.Event(), list[Chain | None]()
    add(client)
    async with AsyncClient(server.url).space(space) as tasks:

        @tasks.worker("builds", consumer="worker-3")
        async def build(_: AsyncItem) -> None:
            has_item.set()
            await asyncio.to_thread(wait_for_capacity, client)
            try:
                await asyncio.gather(tasks.lock(DEPLOY, wait=LONG))
            except LockHeldError as error:
                circles.append(error.circle)

        async with tasks.lock(DEPLOY, owner="ci-7"):
            working = asyncio.create_task(build.run(signals=False, until_empty=True))
            await has_item.wait()
            async with tasks.hold(GPU, wait=LONG):
                await working
    assert [steps(circle) for circle in circles] == [[("lock", "ci-7"), ("gpu", "worker-3")]]


def test_a_block_cannot_wait_for_what_it_has(client: Client) -> None:
    with client.lock(DEPLOY, owner="ann"), client.hold(GPU, owner="ben"):
        with pytest.raises(LockHeldError) as held:
            client.locks.acquire(key_values=DEPLOY, wait_ms=LONG * 1000)
        assert steps(held.value.circle) == [("lock", "ann")]
        with pytest.raises(LimitReachedError) as reached:
            client.hold(GPU, wait=LONG)
        assert steps(reached.value.circle) == [("gpu", "ben")]
        with pytest.raises(LockHeldError) as held:
            client.lock(DEPLOY)
        assert held.value.circle is None


@pytest.mark.asyncio
async def test_tasks_of_one_item_take_a_lock_in_turns(server: testing.Server, client: Client, space: str) -> None:
    item = add(client)
    async with AsyncClient(server.url).space(space) as tasks:
        turns: list[str] = []

        async def take_turn() -> None:
            async with tasks.lock(DEPLOY, wait=LONG):
                turns.append(within_text())
                if len(turns) == 1:
                    await asyncio.to_thread(wait_for_line, client)

        @tasks.worker("builds")
        async def build(_: AsyncItem) -> None:
            await asyncio.gather(take_turn(), take_turn(), take_turn())

        await build.run(signals=False, until_empty=True)
    assert [(turn.split(",")[0], turn.count("lock:")) for turn in turns] == [(f"item:{item}", 1)] * 3


@pytest.mark.asyncio
async def test_a_task_may_wait_for_the_end_of_its_block(server: testing.Server, client: Client, space: str) -> None:
    async with AsyncClient(server.url).space(space) as tasks:
        async with tasks.lock(DEPLOY) as first:
            next_lock = asyncio.create_task(tasks.lock(DEPLOY, wait=LONG))
            await asyncio.to_thread(wait_for_line, client)
        assert (await next_lock).token > first.token

        holds = []

        @tasks.worker("builds")
        async def build(_: AsyncItem) -> None:
            holds.append(asyncio.create_task(tasks.hold({**GPU, "step": "clean"}, wait=LONG)))
            await asyncio.to_thread(wait_for_capacity, client)

        add(client)
        await build.run(signals=False, until_empty=True)
        assert not (await holds[0]).is_lost


def test_a_thread_may_wait_for_the_end_of_its_block(client: Client) -> None:
    with ThreadPoolExecutor() as threads:
        with client.lock(DEPLOY) as first:
            next_lock = threads.submit(contextvars.copy_context().run, lambda: client.lock(DEPLOY, wait=LONG))
            wait_for_line(client)
        assert next_lock.result().token > first.token


def test_what_counts_in_the_work_on_an_item(client: Client) -> None:
    item, seen, later = add(client), dict[str, str](), list[contextvars.Context]()

    @client.worker("builds")
    def build(_: Item) -> None:
        with client.lock(DEPLOY) as lock:
            later.append(contextvars.copy_context())
            seen["lock"] = within_text().replace(name_of(lock), "lock")
            with ThreadPoolExecutor() as threads:
                seen["thread"] = threads.submit(later[0].run, within_text).result()
            seen["fork"] = in_child(within_text)
            with outside():
                seen["outside"] = within_text()
            lock.release()
            seen["released"] = within_text()

    with client.lock({"leader": "builds"}):
        build.run(until_empty=True)
    only = f"item:{item}"
    assert seen == {"lock": f"{only},lock", "thread": only, "fork": "", "outside": "", "released": only}
    assert later[0].run(within_text) == ""


def test_a_lock_without_a_block_counts_only_if_you_say_so(client: Client) -> None:
    lock = client.lock(DEPLOY)
    assert within_text() == ""
    with within(lock):
        assert within_text() == name_of(lock)
    assert within_text() == ""


def test_blocks_can_end_in_any_order_and_context(client: Client) -> None:
    first, second = client.lock({"a": 1}).__enter__(), client.lock({"b": 1}).__enter__()
    contextvars.Context().run(first.__exit__, None)
    assert within_text() == name_of(second)
    second.__exit__(None)
    assert within_text() == ""


def test_the_innermost_16_count(client: Client) -> None:
    with contextlib.ExitStack() as stack:
        locks = [stack.enter_context(client.lock({"a": number})) for number in range(18)]
        assert within_text() == ",".join(map(name_of, locks[2:]))


def test_each_retry_of_a_wait_says_it_and_no_other_call() -> None:
    granted = answers({"session": "s", "expires_in_ms": 30_000, "locks": [{"lock": ID, "token": 7}], "items": []})
    fake = Fake(granted, refuses("STILL_WAITING", 202), granted)
    with fake.client() as client, fake.client("http://b") as elsewhere, client.lock(DEPLOY):
        calls: list[Callable[[], object]] = [
            lambda: client.locks.acquire(key_values=GPU, wait_ms=5000),
            lambda: client.counters.increment(key_values=GPU, wait_ms=5000),
            lambda: client.locks.acquire(key_values=GPU),
            lambda: client.queue("builds").dequeue(wait_ms=5000),
            lambda: client.space("other").locks.acquire(key_values=DEPLOY, wait_ms=5000),
            lambda: elsewhere.locks.acquire(key_values=DEPLOY, wait_ms=5000),
        ]
        for call in calls:
            call()
        sent: list[httpx.Request] = fake.seen[1:]
    assert [request.headers.get("Willow-Within") for request in sent] == [f"lock:{ID}:7:s"] * 3 + [None] * 4


CHILD = """
import sys, willow_client
print(repr(willow_client.within_text()))
try:
    willow_client.Client(sys.argv[1]).space(sys.argv[2]).lock({"deploy": "prod"}, wait=float(sys.argv[3]))
except willow_client.LockHeldError as error:
    print(error.circle and error.circle["end"])
"""


def test_a_program_begins_within_its_variable(server: testing.Server, client: Client, space: str) -> None:
    def child(text: str, wait: float) -> list[str]:
        command = [sys.executable, "-c", CHILD, server.url, space, str(wait)]
        return subprocess.check_output(command, env=os.environ | {"WILLOW_WITHIN": text}, text=True).split()

    with client.lock(DEPLOY) as lock:
        assert child(f" {within_text()} ,", LONG) == [repr(name_of(lock)), "circle"]
        assert child(f"{within_text()},item:7", 0.001) == ["''", "None"]
