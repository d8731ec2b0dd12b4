"""Workers that call their function with several items at once."""

from __future__ import annotations

from collections.abc import Callable

from .._calls.methods import R
from .._transport.clock import now
from ..errors import WillowError
from ..types import Settlement
from .drain import DrainTracker
from .item import Item
from .outcomes import OUTCOMES, Again
from .returns import result_error
from .settlements import returned
from .settling import Dequeued, PendingSettlement, Settler, parts
from .worker import Run, Worker


class BatchWorker(Worker[R]):
    async def _work(self, drain: DrainTracker | None) -> None:
        await BatchRun(self, await self._core.untraced().with_queries(self._request), drain).work()


class BatchRun(Run[R]):
    """Each slot dequeues a batch, works on it and settles it. The server collects the batch."""

    async def _process(self, dequeued: list[Dequeued]) -> None:
        items = [self._track(delivery) for delivery, _ in dequeued]
        try:
            if held := await self._start_leases(items, sent=dequeued[0][1]):
                settlements = await self._work_on_batch(held)
                for item, end in zip(held, settlements, strict=True):
                    self._end_work(item)
                    held[0]._logs.attach(end, self._keep_logs, len(held))
                ends = zip(settlements, held, strict=True)
                for part in parts([PendingSettlement(end, item) for end, item in ends if not item._is_abandoned]):
                    await self._settle(part)
        except WillowError as error:
            items[0]._warn("the batch of the item %s is lost, so it will be redelivered (%s): %s", error)
        finally:
            # In a forked process, threads that no longer exist may have the locks.
            if not items[0]._belongs_to_parent:
                for item in items:
                    self.forget(item)

    async def _start_leases(self, items: list[Item[R]], sent: float) -> list[Item[R]]:
        """Returns the items that the worker still has. This is `Lease._begin` with one request for all of them."""
        leases = {item: item.delivery["expires_in_ms"] / 1000 for item in items}
        if now() - sent > min(leases.values()) / 3:
            sent, body = now(), {"items": [item._settlement("extend") for item in items]}
            reply = await self._core.repeatable("POST /v1/queues/{queue}/settle", self._queue, body=body)
            results = zip(items, reply["results"], strict=True)
            leases = {item: item._note_renewal(result) for item, result in results if "expires_in_ms" in result}
        for item, left in leases.items():
            item._note_lease(sent, left)
            self._watch.add(item)
        return list(leases)

    async def _work_on_batch(self, items: list[Item[R]]) -> list[Settlement]:
        interrupts: list[Callable[[], object]] = []

        def are_all_lost() -> bool:
            return all(item._lost.is_set() for item in items)

        def interrupt() -> None:
            if are_all_lost():
                for cancel in list(interrupts):
                    cancel()

        for item in items:
            item._interrupts.append(interrupt)
        try:
            # Results are matched by position, so the function gets a sequence that it cannot reorder.
            results = one_for_each(await self._call(tuple(items), items, interrupts), len(items))
        except BaseException as error:
            results = [self._failure_of_work(error, are_all_lost())] * len(items)
        return [
            self._failed(item, result) if isinstance(result, BaseException) else returned(item, result, self)
            for item, result in zip(items, results, strict=True)
        ]

    async def _settle(self, batch: list[PendingSettlement]) -> None:
        try:
            await Settler(self._core, self._queue, self._request, self).settle(batch, 0)
        except WillowError as error:
            if error.is_retryable:
                raise
            if len(batch) == 1:
                if item := batch[0].item:
                    item._warn_lost(error)
                return
            # The cause may be one of the settlements, which must not fail the others.
            for pending in batch:
                await self._settle([pending])


def one_for_each(result: object, count: int) -> list[object]:
    """Returns the result of each item of a batch."""
    if result is None or isinstance(result, (Again, *OUTCOMES)):
        return [result] * count
    if mistake := result_error(result):
        raise mistake
    if not isinstance(result, list | tuple):
        raise TypeError(f"the function returned {type(result).__name__}; return None, or a list of one result per item")
    if len(result) != count:
        raise ValueError(f"the function returned {len(result)} results for {count} items; return one per item")
    return list(result)
