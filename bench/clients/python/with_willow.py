"""Willow. Not defaults: `max_items` fits the run, and the worker prefetches 2 jobs per thread, as Dramatiq does."""

from measure import THREADS, Result, Tally, expect, repeat
from willow_client import Client, Item

KEYS = {"task": "note"}
FILL_BATCH = 250


def enqueue(url: str, name: str, warm_up: int, count: int) -> Result:
    with Client(url) as client:
        client.queues.create(name=name, max_items=warm_up + count)
        queue = client.queue(name)
        result = repeat(lambda number: queue.enqueue(key_values=KEYS, data={"number": number}), warm_up, count)
        expect("stored jobs", sum(1 for _ in queue.find("limit 1000")), warm_up + count)
        return result


def worker(url: str, name: str, warm_up: int, count: int) -> Result:
    tally = Tally(warm_up, count)
    with Client(url) as client:
        client.queues.create(name=name, max_items=tally.total)
        queue = client.queue(name)
        for start in range(0, tally.total, FILL_BATCH):
            numbers = range(start, min(start + FILL_BATCH, tally.total))
            queue.enqueue_batch(items=[{"key_values": KEYS, "data": {"number": number}} for number in numbers])

        @client.worker(name, concurrency=THREADS, prefetch=2 * THREADS)
        def note(item: Item) -> None:
            tally.note(item.data["number"])

        note.run(until_empty=True)
        expect("remaining jobs", len(list(queue.find())), 0)
    return tally.result()


def lock(url: str, name: str, warm_up: int, count: int) -> Result:
    with Client(url) as client:

        def cycle(_: int) -> None:
            # This raises an error if the previous cycle has not released the lock.
            with client.lock({"name": name}):
                pass

        return repeat(cycle, warm_up, count, calls_each=2)
