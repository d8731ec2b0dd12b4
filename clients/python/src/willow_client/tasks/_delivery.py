"""Connects jobs to the items of the client's worker."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from .._calls.core import log
from .._client import AsyncClient
from .._transport.asyncio_runtime import Asyncio
from .._transport.clock import now
from .._workers.batches import BatchRun
from .._workers.drain import DrainTracker
from .._workers.failures import MAX_HISTORY_TRACEBACK, MAX_TRACEBACK, truncate_middle, truncated
from .._workers.item import Item
from .._workers.outcomes import GiveUp, Snooze
from .._workers.settling import Dequeued, PendingSettlement
from .._workers.worker import Run, Worker
from ..errors import NotDoneError, OutputError
from ..types import JobFailure, KeyValues, Query, Settlement
from ._connection import either
from ._defaults import separate
from ._failure import Failure
from ._handles import outputs
from ._job import Attempt, Decline, Job, describe, log_fields
from ._wire import data_of

if TYPE_CHECKING:
    from ._pool import Pool

EARLY_MERGE_SNOOZE = 5.0
"""The time between two checks of a merge whose group has not ended, in seconds."""

MAX_LOGGED_DECLINES = 1000


class ProcessFailure(Exception):
    """A failure in a child process. Its arguments are the reason and the traceback."""


async def attempt_of(client: AsyncClient, item: Item[Any], task: str, other_fields: Sequence[str]) -> Attempt:
    data = data_of(item.delivery)
    attempt = Attempt(
        id=item.id,
        task=task,
        queue=item._queue,
        keys=item.key_values,
        number=item.attempt,
        checkpoint=item.checkpoint,
        traceparent=item.traceparent,
        priority=item.delivery["priority"],
        age_ms=item.delivery["age_ms"],
        is_last=item.is_last_attempt,
        data=data,
        fields=item.delivery.get("fields"),
        defaults=item.delivery.get("defaults"),
        other_fields=other_fields,
    )
    if item.failure:
        attempt.failure = failure_of(item, item.failure)
    elif item.after_groups:
        # The span of the job has not started yet.
        client = client._with(is_traced=False)
        try:
            attempt.outputs = [output for group in item.after_groups for output in await merge_input(client, group)]
        except (NotDoneError, OutputError) as error:
            attempt.outcome = GiveUp(f"an input of the merge {task} is missing: {error}")
        except (GiveUp, Snooze) as outcome:
            attempt.outcome = outcome
    elif data is None and item.content:
        kind = item.delivery["content_type"]
        attempt.outcome = GiveUp(f"invalid input of the task {task}: it is {kind}; enqueue JSON")
    return attempt


def failure_of(item: Item[Any], failed: JobFailure) -> Failure:
    keys = {key: value for key, value in item.key_values.items() if key != "task"}
    data = data_of(item.delivery)
    raw = item.delivery.get("data_base64") if data is None else None
    return Failure(
        id=failed["item"],
        task=failed.get("task", ""),
        queue=failed["queue"],
        keys={"task": failed["task"], **keys} if "task" in failed else keys,
        reason=failed.get("reason", ""),
        death=failed["death"],
        attempts=failed["attempts"],
        input=raw or separate(data, item.delivery.get("defaults"))[0],
    )


async def merge_input(client: AsyncClient, key_values: KeyValues) -> list[object]:
    """An operator can reschedule a merge before its group has ended, or even has all its members."""
    group = await either(client.item_group(key_values).get())
    if "ended_ago_ms" not in group:
        raise Snooze(EARLY_MERGE_SNOOZE)
    if not group["sealed"]:
        raise GiveUp("cannot merge: the map has ended before all its jobs were enqueued")
    return await outputs(client, group)


class ItemJob(Job):
    """A job in the process that holds its lease. `loop` is the running event loop of an async worker."""

    def __init__(self, attempt: Attempt, item: Item[Any], loop: asyncio.AbstractEventLoop | None) -> None:
        super().__init__(attempt)
        self._item: Any = item
        self._loop, self._thread = loop, threading.get_ident()

    @property
    def time_left(self) -> timedelta | None:
        left = self._item.time_left
        return None if left is None else timedelta(seconds=left)

    def check(self) -> None:
        self._item.check()

    def _send_progress(self, text: str) -> None:
        self._item.report(text)

    def _send_usage(self, usage: Mapping[str, int]) -> None:
        self._item.report_usage(usage)

    def _save(self, checkpoint: object) -> None:
        if self._loop is None:
            self._item.save_checkpoint(checkpoint)
        elif threading.get_ident() == self._thread:
            raise RuntimeError("save_checkpoint would block the event loop; use `await job.asave_checkpoint(…)`")
        else:
            asyncio.run_coroutine_threadsafe(self._item.save_checkpoint(checkpoint), self._loop).result()

    async def _asave(self, checkpoint: object) -> None:
        if asyncio.get_running_loop() is self._loop:
            await self._item.save_checkpoint(checkpoint)
        else:
            await asyncio.to_thread(self._save, checkpoint)


class JobWorker(Worker[Asyncio]):
    """A worker of either client that logs each outcome, and understands `Decline` and `ProcessFailure`."""

    pool: Pool | None = None
    current: JobRun | None = None

    async def _work(self, drain: DrainTracker | None) -> None:
        self.current = (BatchJobRun if "max_items" in self._request else JobRun)(self, self._request, drain)
        await self.current.work()

    def change_query(self, query: Query) -> None:
        if self.current and self.current._request["query"] != query:
            self.current.change_query(query)


class JobRun(Run[Asyncio]):
    def __init__(self, worker: JobWorker, request: dict[str, Any], drain: DrainTracker | None) -> None:
        super().__init__(worker, request, drain)
        self._pool = worker.pool
        self._declined: set[tuple[str, str]] = set()
        """The tasks and reasons that the log has."""

    def _warn_of_loss(self, item: Item[Asyncio]) -> None:
        # `log_outcome` has reported a timeout.
        if not item._has_timed_out:
            super()._warn_of_loss(item)

    async def _work_on(self, item: Item[Asyncio]) -> Settlement:
        began = now()
        end = await super()._work_on(item)
        log_outcome(item, end, now() - began)
        return end

    def _failed(self, item: Item[Asyncio], error: BaseException) -> Settlement:
        if isinstance(error, Decline):
            return self._decline(item, error)
        if not isinstance(error, ProcessFailure):
            return super()._failed(item, error)
        reason, text = error.args
        end = item._settlement("nack")
        end["reason"] = truncated(reason)
        end["traceback"] = truncate_middle(text, MAX_TRACEBACK)
        end["output"] = truncate_middle(text, MAX_HISTORY_TRACEBACK)
        item._warn("the work on the item %s has failed (%s)\n%s", text)
        return end

    def _decline(self, item: Item[Asyncio], decline: Decline) -> Settlement:
        end = item._settlement("decline")
        end["reason"] = truncated(decline.reason)
        if decline.schema:
            end["input_schema"] = decline.schema
        if (logged := (str(item.key_values.get("task")), end["reason"])) not in self._declined:
            if len(self._declined) >= MAX_LOGGED_DECLINES:
                self._declined.clear()
            self._declined.add(logged)
            fate = "becomes a dead letter, unless another version may accept it" if decline.schema else "waits"
            item._warn("declined the job %s (%s), which %s: %s", fate, decline.reason)
        return end

    async def _finish(self, item: Item[Asyncio], end: Settlement, took: float) -> Dequeued | None:
        if not (self._pool and self._pool.needs_replacement()):
            return await super()._finish(item, end, took)
        # The imports of the new process must count against the timeout of neither this job nor the next.
        try:
            await self._prefetcher.settler.settle([PendingSettlement(end, item)], 0)
        finally:
            self.forget(item)
            self._pool.replace()
        return None


class BatchJobRun(JobRun, BatchRun[Asyncio]):
    async def _process(self, dequeued: list[Dequeued]) -> None:
        try:
            await super()._process(dequeued)
        finally:
            if self._pool and self._pool.needs_replacement():
                self._pool.replace()

    async def _work_on_batch(self, items: list[Item[Asyncio]]) -> list[Settlement]:
        began = now()
        ends = await super()._work_on_batch(items)
        for item, end in zip(items, ends, strict=True):
            log_outcome(item, end, now() - began)
        return ends


def log_outcome(item: Item[Any], end: Settlement, seconds: float) -> None:
    level = logging.WARNING if end["action"] == "nack" or item.is_lost else logging.INFO
    # Errors and declines have their own lines.
    if not log.isEnabledFor(level) or "traceback" in end or end["action"] == "decline":
        return
    outcome = {"ack": "done", "nack": "failed", "snooze": "snoozed"}.get(end["action"], "interrupted")
    reason = end.get("reason") or end.get("signal") or item._loss()
    log.log(
        level,
        "%s after %.3f s%s [%s]",
        "gave up" if end.get("give_up") else outcome,
        seconds,
        f": {reason}" if reason else "",
        describe(item.id, item._queue, item.key_values, item.attempt),
        extra=log_fields(item.id, item._queue, item.key_values, item.attempt),
    )
