"""Treats the database connections of each attempt as Django treats those of a request."""

from collections.abc import AsyncIterator, Iterator

from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.db import connections, reset_queries

from ..tasks._connection import Connection
from ..tasks._execution import INTEGRATIONS, Wrapper
from ..tasks._job import Job


def around_sync_job(job: Job) -> Iterator[None]:
    reset_queries()
    close(only_stale=True)
    try:
        yield
    finally:
        # A persistent connection in a worker thread would keep Django from dropping the test database.
        close(only_stale=Connection.override is None)


async def around_async_job(job: Job) -> AsyncIterator[None]:
    """Gives the attempt its own thread for the ORM, as Django's ASGI handler does.

    By default, all jobs would share one thread and connection, which none of them could close safely.
    """
    async with ThreadSensitiveContext():
        try:
            yield
        finally:
            await sync_to_async(close)(only_stale=False)


def close(*, only_stale: bool) -> None:
    for connection in connections.all(initialized_only=True):
        # The ORM calls of an async test run in the thread of that test, which may have a transaction.
        if connection.in_atomic_block:
            continue
        if only_stale:
            connection.close_if_unusable_or_obsolete()
        else:
            connection.close()


WRAPPERS = Wrapper(around_sync_job), Wrapper(around_async_job)


def install() -> None:
    if WRAPPERS not in INTEGRATIONS:
        INTEGRATIONS.append(WRAPPERS)
