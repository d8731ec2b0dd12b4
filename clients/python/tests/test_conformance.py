"""Runs the scenarios that all clients share, with both clients. `clients/conformance` describes them."""

import asyncio
import json
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from proxy import Proxy

from willow_client import AsyncClient, Client, LimitReachedError, LockHeldError, RefusedError, RetryPolicy, testing
from willow_client._calls import core as _core

SCENARIOS = sorted((Path(__file__).parent / "../../conformance/scenarios").glob("*.json"))
Seen = dict[str, Any]
Step = dict[str, Any]


@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
@pytest.mark.parametrize("file", SCENARIOS, ids=lambda file: str(file.stem))
def test_scenario(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, file: Path, is_async: bool) -> None:
    scenario = json.loads(file.read_text())
    if "wait_part_s" in scenario:
        monkeypatch.setattr(_core, "WAIT_PART", scenario["wait_part_s"])
    with ExitStack() as stack:
        if "nodes" in scenario:
            cluster = request.getfixturevalue("cluster")
            cluster.repair()
        elif "config" in scenario:
            config = str(file.parents[1] / scenario["config"])
            cluster = testing.Cluster([stack.enter_context(testing.server("--config", config))])
        else:
            cluster = testing.Cluster([request.getfixturevalue("server")])
        proxies = [Proxy(node.url) for node in cluster.nodes]
        for proxy in proxies:
            stack.callback(proxy.close)
        driver = Driver(cluster, proxies, stack.enter_context(EventLoop()) if is_async else None)
        patience = scenario.get("attempt_timeout_ms", 10_000) / 1000
        # Even on a busy machine, a cluster has a new leader after this time.
        options: Any = {"attempt_timeout": patience, "timeout": 120, "retry": RetryPolicy(patience=100)}
        client: Any = (AsyncClient if is_async else Client)(",".join(proxy.url for proxy in proxies), **options)
        stack.callback(lambda: driver.finish(client.aclose() if is_async else client.close()))
        driver.finish(client.spaces.create(name=f"{file.stem}-{'async' if is_async else 'blocking'}"))
        driver.client = client.space(f"{file.stem}-{'async' if is_async else 'blocking'}")
        driver.run(scenario["steps"])


class EventLoop:
    """An event loop in a thread of its own."""

    def __enter__(self) -> asyncio.AbstractEventLoop:
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever)
        self.thread.start()
        return self.loop

    def __exit__(self, *_: object) -> None:
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()


class Driver:
    """Does the steps of a scenario."""

    client: Any

    def __init__(self, cluster: testing.Cluster, proxies: list[Proxy], loop: asyncio.AbstractEventLoop | None) -> None:
        self.cluster, self.proxies, self.loop = cluster, proxies, loop
        self.held: dict[str, Any] = {}
        """Locks and holds, by their names in the scenario."""
        self.running: dict[str, Future[Seen]] = {}
        self.give_ups: dict[str, Callable[[], object]] = {}

    def finish(self, result: Any, name: str = "") -> Any:
        """Returns the result of a call, of a client of either kind."""
        if self.loop is None:
            return result

        async def wait() -> Any:
            return await result

        future = asyncio.run_coroutine_threadsafe(wait(), self.loop)
        self.give_ups.setdefault(name, future.cancel)
        return future.result()

    def run(self, steps: list[Step]) -> None:
        with ThreadPoolExecutor(8) as background:
            for number, step in enumerate(steps, 1):
                if step.get("in_background"):
                    self.running[step["as"]] = background.submit(self.do, step)
                    continue
                seen, expected = self.do(step), step.get("see", {})
                place = f"step {number}, {step['do']}: {seen}"
                assert "error" in expected or "error" not in seen, place
                assert contains(seen, expected), place

    def do(self, step: Step) -> Seen:
        """Does one step, and returns what it has led to."""
        try:
            return getattr(self, step["do"])(step) or {}
        except LockHeldError as error:
            return {"error": error.code, "holders": [holder.get("owner") for holder in error.holders]}
        except LimitReachedError as error:
            return {"error": error.code, "denied_by": [limit["rule_name"] for limit in error.denied_by]}
        except RefusedError as error:
            return {"error": error.code}

    def lock(self, step: Step) -> Seen:
        options: Any = {
            "owner": step.get("owner"),
            "lease": step.get("lease_ms", 30_000) / 1000,
            "wait": step.get("wait_ms", 0) / 1000,
        }
        if self.loop is None:
            options["request_id"] = str(uuid.uuid4())
            self.give_ups[step["as"]] = lambda: self.client.cancel_request(options["request_id"])
        self.held[step["as"]] = self.finish(self.client.lock(step["key_values"], **options), step["as"])
        return {"held": True}

    def unlock(self, step: Step) -> None:
        try:
            self.finish(self.held[step["as"]].release())
        except RefusedError:
            assert self.held[step["as"]].is_lost

    def take_away(self, step: Step) -> None:
        self.finish(self.client.locks.force_release(self.held[step["as"]].grants[0]["lock"], by="conformance"))

    def wait_until_lost(self, step: Step) -> None:
        self.finish(self.held[step["as"]].wait_until_lost())

    def wait_for_line(self, step: Step) -> None:
        lock = self.held[step["as"]].grants[0]["lock"]
        testing.wait_until(lambda: self.finish(self.client.locks.get(lock))["waiting"] == step["waiting"], "the line")

    def create_rule(self, step: Step) -> None:
        rule = {name: step[name] for name in ("name", "key_values", "limit", "per_ms") if name in step}
        self.finish(self.client.rules.create(**rule))

    def check(self, step: Step) -> Seen:
        return dict(self.finish(self.client.check(*step["sets"], amount=step.get("amount", 1))))

    def check_each(self, step: Step) -> Seen:
        replies = self.concurrently(step["calls"], lambda: self.client.check(step["key_values"]))
        return {"allowed": sum(reply["allowed"] for reply in replies)}

    def hold(self, step: Step) -> Seen:
        self.held[step["as"]] = self.finish(self.client.hold(step["key_values"], wait=step.get("wait_ms", 0) / 1000))
        return {"held": True}

    release = unlock

    def create_queue(self, step: Step) -> None:
        defaults = {"backoff": {"initial_ms": 0}} if step.get("retry_at_once") else {}
        self.finish(self.client.queues.create(name=step["queue"], defaults=defaults))

    def enqueue(self, step: Step) -> Seen:
        reply = self.finish(self.client.queue(step["queue"]).enqueue_batch(items=step["items"]))
        return {"status": [result["status"] for result in reply["results"]]}

    def enqueue_many(self, step: Step) -> Seen:
        return self.enqueue(step | {"items": [{"key_values": {"n": n + 1}} for n in range(step["items"])]})

    def enqueue_each(self, step: Step) -> Seen:
        queue, data = self.client.queue(step["queue"]), "x" * step.get("bytes", 0)
        replies = self.concurrently(
            step["items"], lambda: queue.enqueue(key_values={"id": uuid.uuid4().hex}, data=data)
        )
        return {"created": len({reply["item"] for reply in replies if reply["status"] == "created"})}

    def concurrently(self, count: int, call: Callable[[], Any]) -> Any:
        ready = threading.Barrier(count)

        def start(_: int) -> Any:
            if self.loop is None:
                ready.wait()
            return call()

        async def gather() -> Any:
            return await asyncio.gather(*map(start, range(count)))

        with ThreadPoolExecutor(count) as threads:
            return list(threads.map(start, range(count))) if self.loop is None else self.finish(gather())

    def work_many(self, step: Step) -> Seen:
        attempts: list[int] = []

        def work(item: Any) -> str | None:
            attempts.append(item.attempt)
            if len(attempts) >= step["items"]:
                worker.stop()
            return "x" * step["bytes"] if "bytes" in step else None

        async def work_async(item: Any) -> str | None:
            return work(item)

        options = {"concurrency": step["concurrency"], "prefetch": step["prefetch"]}
        worker = self.client.worker(step["queue"], **options)(work if self.loop is None else work_async)
        self.finish(worker.run())
        return {"redelivered": sum(attempt > 1 for attempt in attempts)}

    def traffic(self, _: Step) -> Seen:
        proxy = self.proxies[0]
        seen = {"batched": proxy.saw_batch, "too_large": proxy.saw_too_large}
        proxy.saw_batch = proxy.saw_too_large = False
        return seen

    def find(self, step: Step) -> Seen:
        results = self.client.queue(step["queue"]).find(step.get("query", ""))

        async def collect() -> list[Any]:
            return [item async for item in results]

        items = list(results) if self.loop is None else self.finish(collect())
        assert len({item["id"] for item in items}) == len(items), "an item was found twice"
        return {"found": len(items), "items": items}

    def work(self, step: Step) -> Seen:
        worked: list[Seen] = []

        def work(item: Any) -> None:
            assert item.token > 0, "a fencing token"
            worked.append({"data": item.data, "attempt": item.attempt, "traceparent": item.traceparent})
            if len(worked) == step["items"]:
                worker.stop()
            if item.attempt == 1 and item.data in step.get("fail", []):
                raise ValueError("it has to fail")

        async def work_async(item: Any) -> None:
            work(item)

        options = {"query": step["query"]} if "query" in step else {}
        worker = self.client.worker(step["queue"], **options)(work if self.loop is None else work_async)
        self.give_ups[step.get("as", "")] = worker.stop
        self.finish(worker.run())
        return {"worked": worked}

    def wait_for_workers(self, step: Step) -> None:
        queue = self.client.queue(step["queue"])
        testing.wait_until(lambda: self.finish(queue.get())["consumers_waiting"] == step["waiting"], "the workers")

    def await_(self, step: Step) -> Seen:
        return self.running[step["as"]].result()

    def give_up(self, step: Step) -> None:
        self.give_ups[step["as"]]()

    def pause(self, step: Step) -> None:
        time.sleep(step["ms"] / 1000)

    def lose_reply(self, _: Step) -> None:
        for proxy in self.proxies:
            proxy.loses_reply = True

    def delay_replies(self, step: Step) -> None:
        self.proxies[0].delay = step["ms"] / 1000

    def fill_disk(self, _: Step) -> None:
        self.proxies[0].always = (SCENARIOS[0].parents[1] / "disk-full.http").read_bytes()

    def kill_leader(self, _: Step) -> None:
        self.cluster.leader.kill()


# "await" is a keyword of Python.
setattr(Driver, "await", Driver.await_)


def contains(seen: Any, expected: Any) -> bool:
    """Returns whether a result has what is expected. Objects may have more fields, but lists have as many elements."""
    if isinstance(expected, dict):
        return isinstance(seen, dict) and all(
            name in seen and contains(seen[name], value) for name, value in expected.items()
        )
    if isinstance(expected, list):
        return len(seen) == len(expected) and all(map(contains, seen, expected))
    return type(seen) is type(expected) and bool(seen == expected)
