"""Dramatiq on Redis, in one process. All settings are defaults, including the prefetch of 2 jobs per thread."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from measure import THREADS, Result, Tally, expect, repeat


def declare(url: str, name: str, function: Callable[[int], None]) -> Any:
    broker = RedisBroker(url=url)  # type: ignore[no-untyped-call,unused-ignore]
    dramatiq.set_broker(broker)
    return dramatiq.actor(actor_name="note", queue_name=name)(function)


def stored(actor: Any) -> object:
    """Counts the jobs that are not acknowledged."""
    return actor.broker.client.hlen(f"dramatiq:{actor.queue_name}.msgs")


def enqueue(url: str, name: str, warm_up: int, count: int) -> Result:
    actor = declare(url, name, lambda _: None)
    result = repeat(actor.send, warm_up, count)
    expect("stored jobs", stored(actor), warm_up + count)
    return result


def worker(url: str, name: str, warm_up: int, count: int) -> Result:
    tally = Tally(warm_up, count)
    actor = declare(url, name, tally.note)
    with ThreadPoolExecutor(THREADS) as producers:
        list(producers.map(actor.send, range(tally.total)))
    running = dramatiq.Worker(actor.broker, worker_threads=THREADS)
    running.start()
    tally.wait()
    running.stop()
    expect("remaining jobs", stored(actor), 0)
    return tally.result()
