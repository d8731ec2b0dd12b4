"""Connects jobs to the items of the client's worker."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from .._calls.core import log
from .._client import AsyncClient
from .._transport.asyncio_runtime import Asyncio
from .._transport.clock import now
from .._workers.drain import DrainTracker
from .._workers.failures import MAX_HISTORY_TRACEBACK, MAX_TRACEBACK, truncate_middle, truncated
from .._workers.item import Item
from .._workers.outcomes import GiveUp, Snooze
from .._workers.settlements import raised, returned
from .._workers.worker import Run, Worker
from ..errors import NotDoneError, OutputError
from ..types import KeyValues, Settlement
from ._connection import either
from ._handles import outputs
from ._job import Attempt, Job, describe, log_fields

EARLY_MERGE_SNOOZE = 5.0
"""The time between two checks of a merge whose group has not ended, in seconds."""


class ProcessFailure(Exception):
    """A failure in a child process. Its arguments are the reason and the traceback."""


async def attempt_of(client: AsyncClient, item: Item[Any]) -> Attempt:
    task, data = str(item.key_values["task"]), item.data
    if item.after_groups:
        # The span of the job has not started yet.
        client = client._with(is_traced=False)
        try:
            data = [output for group in item.after_groups for output in await merge_input(client, group)]
        except (NotDoneError, OutputError) as error:
            raise GiveUp(f"an input of the merge {task} is missing: {error}") from error
    elif item.content:
        raise GiveUp(f"invalid input of the task {task}: it is {item.delivery['content_type']}; enqueue JSON")
    return Attempt(
        id=item.id,
        task=task,
        queue=item._queue,
        keys=item.key_values,
        number=item.attempt,
        checkpoint=item.checkpoint,
        traceparent=item.traceparent,
        data=data,
        is_merge=bool(item.after_groups),
    )


async def merge_input(client: AsyncClient, key_values: KeyValues) -> list[object]:
    """An operator can reschedule a merge before its group has ended, or even has all its members."""
    group = await either(client.item_group(key_values).get())
    if "ended_ago_ms" not in group:
        raise Snooze(EARLY_MERGE_SNOOZE)
    if not group["sealed"]:
        raise GiveUp("cannot merge: the map has ended before all its jobs were enqueued")
    return await outputs(client, key_values)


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
    """A worker of either client that logs each outcome, and understands `ProcessFailure`."""

    async def _work(self, drain: DrainTracker | None) -> None:
        await JobRun(self, self._request, drain).work()


class JobRun(Run[Asyncio]):
    def _warn_of_loss(self, item: Item[Asyncio]) -> None:
        # `log_outcome` has reported a timeout.
        if not item._has_timed_out:
            super()._warn_of_loss(item)

    async def _work_on(self, item: Item[Asyncio]) -> Settlement:
        began = now()
        try:
            end = returned(item, await self._call(item, [item], item._interrupts), self)
        except ProcessFailure as failure:
            reason, text = failure.args
            end = item._settlement("nack")
            end["reason"] = truncated(reason)
            end["traceback"] = truncate_middle(text, MAX_TRACEBACK)
            end["output"] = truncate_middle(text, MAX_HISTORY_TRACEBACK)
        except BaseException as error:
            end = raised(item, self._failure_of_work(error, item.is_lost))
            if "traceback" in end:
                # `raised` has logged it.
                return end
        log_outcome(item, end, now() - began)
        return end


def log_outcome(item: Item[Any], end: Settlement, seconds: float) -> None:
    level = logging.WARNING if end["action"] == "nack" or item.is_lost else logging.INFO
    if not log.isEnabledFor(level):
        return
    outcome = {"ack": "done", "nack": "failed", "snooze": "snoozed"}.get(end["action"], "interrupted")
    reason = end.get("reason") or item._loss()
    log.log(
        level,
        "%s after %.3f s%s [%s]%s",
        "gave up" if end.get("give_up") else outcome,
        seconds,
        f": {reason}" if reason else "",
        describe(item.id, item._queue, item.key_values, item.attempt),
        f"\n{end['traceback']}" if "traceback" in end else "",
        extra=log_fields(item.id, item._queue, item.key_values, item.attempt),
    )
