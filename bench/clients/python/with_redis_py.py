"""The lock of redis-py. Not defaults: it expires after 30 s and does not wait, like that of Willow."""

from measure import Result, repeat
from redis import Redis


def lock(url: str, name: str, warm_up: int, count: int) -> Result:
    with Redis.from_url(url) as client:

        def cycle(_: int) -> None:
            # This raises an error if the previous cycle has not released the lock.
            with client.lock(name, timeout=30, blocking=False):
                pass

        return repeat(cycle, warm_up, count, calls_each=2)
