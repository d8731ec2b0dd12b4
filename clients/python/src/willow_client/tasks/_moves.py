"""Finds the queues that a task has left. Only a call that has missed in the task's own queue asks for them."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, cast

from .._calls.methods import Page, R, Results
from .._client import AsyncClient
from .._transport.clock import now
from ..errors import RefusedError
from ..types import JobInfo, Query
from ._connection import either

if TYPE_CHECKING:
    from ._task import Task

MAX_QUEUES = 100
"""How many queues of the space are searched, besides those of the app."""

FRESH_FOR = 10.0
"""How long the outcome of a search is used, in seconds. So unknown ids cause few requests."""

MISSING = ("ITEM_NOT_FOUND", "QUEUE_NOT_FOUND")


@dataclass
class OtherQueues:
    names: list[str] = field(default_factory=list)
    expires: float = float("-inf")


@contextlib.contextmanager
def ignoring(*codes: str) -> Iterator[None]:
    try:
        yield
    except RefusedError as error:
        if error.code not in codes:
            raise


async def other_queues(client: AsyncClient, task: Task[..., Any]) -> list[str]:
    """Returns where else the task may have jobs. As for workers, jobs follow a task only in an app with a name."""
    known = task._other_queues
    if task.app.name and known.expires <= now():
        known.names = await search(client._with(is_traced=False), task)
        known.expires = now() + FRESH_FOR
    return known.names


async def search(client: AsyncClient, task: Task[..., Any]) -> list[str]:
    app = task.app
    own = {app.queue, *(other.queue for other in app.tasks.values())}
    taken = {queue for (queue, name), other in app._owners.items() if name in task._names and other.name != task.name}
    listed: set[str] = set()
    with ignoring("FORBIDDEN", "ROUTE_NOT_FOUND"):
        foreign: set[str] = set()
        for other in (await either(client.apps.list()))["apps"]:
            queues = {each["queue"] for each in other["tasks"] if each["task"] in task._names}
            (own if other["name"] == app.name or task.queue in queues else foreign).update(queues)
        taken |= foreign
        # If another app has such a task, the jobs in an unknown queue may be its own.
        if not foreign:
            page = await either(client.queues.find({"limit": MAX_QUEUES}).page())
            listed = {queue["name"] for queue in page["items"]}
    found = []
    query: Query = {"where": {"task": {"in": list(task._names)}}, "limit": 1}
    for queue in sorted((own | listed) - taken - {task.queue}):
        try:
            jobs = await either(client.queue(queue).jobs.find(query).page())
            if jobs["items"] or jobs.get("next_page_token"):
                found.append(queue)
        except RefusedError as error:
            if error.code not in ("FORBIDDEN", "QUEUE_NOT_FOUND"):
                raise
            # A producer can read results, although it cannot search.
            if error.code == "FORBIDDEN" and queue in own:
                found.append(queue)
    return found


class TaskJobs(Results[R, JobInfo]):
    """The jobs in the queue of a task, or if it has none that match, those in its other queues."""

    def __init__(self, client: AsyncClient, task: Task[..., Any], query: Query) -> None:
        super().__init__(cast(Any, client.queue(task.queue).jobs), query, "POST /v1/queues/{queue}/jobs/query")
        self._client, self._task = client, task

    async def _page(self, query: Any) -> Page[JobInfo]:
        return (await self._first_pages(query))[0][1]

    async def _all(self) -> AsyncIterator[JobInfo]:
        query = cast(Query, self._query)
        for queue, page in await self._first_pages(query):
            if not page["items"]:
                self._core.log_query_warnings("a query finds nothing", page)
            while True:
                for job in page["items"]:
                    yield job
                if not (token := page.get("next_page_token")):
                    break
                page = await self._read(queue, {**query, "page_token": token})

    async def _first_pages(self, query: Query) -> list[tuple[str, Page[JobInfo]]]:
        queue = self._task.queue
        try:
            page = await self._read(queue, query)
        except RefusedError as error:
            if error.code == "QUEUE_NOT_FOUND" and (others := await self._elsewhere(query)):
                return others
            raise
        return (is_empty(page) and await self._elsewhere(query)) or [(queue, page)]

    async def _elsewhere(self, query: Query) -> list[tuple[str, Page[JobInfo]]]:
        pages = []
        for queue in await other_queues(self._client, self._task):
            with ignoring("FORBIDDEN", "QUEUE_NOT_FOUND"):
                if not is_empty(page := await self._read(queue, query)):
                    pages.append((queue, page))
        return pages

    async def _read(self, queue: str, query: Query) -> Page[JobInfo]:
        return await either(self._client.queue(queue).jobs.find(query).page())


def is_empty(page: Page[JobInfo]) -> bool:
    return not page["items"] and not page.get("next_page_token")
