"""Celery on Redis, in one process, without a result backend.

Not defaults: the thread pool, and no gossip, mingle or heartbeat events. By default, Celery prefetches 4 jobs per
thread, and acknowledges them before they run.
"""

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from celery import Celery  # type: ignore[import-untyped]
from celery.worker import state  # type: ignore[import-untyped]
from measure import THREADS, Result, Tally, expect, repeat
from redis import Redis


def declare(url: str, name: str, function: Callable[[int], None]) -> Any:
    app = Celery(broker=url)
    app.conf.update(task_default_queue=name)

    def note(number: int) -> None:
        function(number)

    app.task(note, name="note")
    return app.tasks["note"]


def enqueue(url: str, name: str, warm_up: int, count: int) -> Result:
    result = repeat(declare(url, name, lambda _: None).delay, warm_up, count)
    expect("stored jobs", Redis.from_url(url).llen(name), warm_up + count)
    return result


def worker(url: str, name: str, warm_up: int, count: int) -> Result:
    tally = Tally(warm_up, count)
    task = declare(url, name, tally.note)
    with ThreadPoolExecutor(THREADS) as producers:
        list(producers.map(task.delay, range(tally.total)))

    def stop_at_end() -> None:
        tally.wait()
        # The exit code of a warm shutdown, as the handler of SIGTERM sets it.
        state.should_stop = 0

    threading.Thread(target=stop_at_end, daemon=True).start()
    task.app.WorkController(
        pool_cls="threads", concurrency=THREADS, without_gossip=True, without_mingle=True, without_heartbeat=True
    ).start()
    expect("remaining jobs", Redis.from_url(url).llen(name), 0)
    return tally.result()
