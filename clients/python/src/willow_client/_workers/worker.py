"""Workers take items from a queue, and call a function for each."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
from collections.abc import Callable, Sequence
from typing import Any

from .._calls.core import Call, Core, log, random_id
from .._calls.methods import R, SubClient, both
from .._leases.within import working_on
from .._transport.asyncio_runtime import Asyncio
from .._transport.clock import now
from .._transport.event import Event
from ..errors import RefusedError, StoppingError, WillowError, with_own_arguments
from ..types import Delivery, Query, Settlement
from . import logs
from .drain import NOT_YET, DrainTracker
from .failures import WrappedSystemExit, ends_event_loop
from .item import Item
from .prefetch import Prefetcher
from .returns import awaited, check_function, is_pending
from .settlements import raised, returned
from .settling import SETTLE_PAUSE, Dequeued, PendingSettlement, Settler, parts
from .signals import WORKERS, is_from_signal_handler
from .watch import Watch

WAIT_MS = 300_000
"""How long a worker waits for an item in the same position in the wait queue. Servers of all versions allow this."""

FIRST_WAIT_MS = 20_000
"""The first wait is shorter, because only its end says whether the query has misspelt keys."""

MAX_PAUSE = 5.0
"""The longest pause between two tries to reach a server, in seconds."""

CLEANUP = 2.0
"""How long interrupted work may take to save its state after the grace period, in seconds."""

ABANDON_PAUSE = 0.05
"""How often a worker that has abandoned work checks whether its other items are settled, in seconds."""


class Worker(SubClient[R]):
    """Takes items from a queue, and calls your function for each. `run` starts it."""

    def __init__(
        self,
        core: Core,
        queue: str,
        function: Callable[[Any], object],
        concurrency: int,
        prefetch: int,
        grace: float,
        request: dict[str, Any],
        keep_logs: logs.KeepLogs = "failed",
    ) -> None:
        super().__init__(core)
        check_function(function, has_event_loop=isinstance(core.runtime, Asyncio))
        if not isinstance(prefetch, int) or prefetch < 0:
            raise ValueError(f"prefetch={prefetch!r} is not valid; give a number of items, or 0 to disable prefetch")
        self._queue, self._function, self._concurrency, self._grace = queue, function, concurrency, grace
        self._prefetch, self._request, self._keep_logs = prefetch, request, logs.checked(keep_logs)
        self._stopping, self._process = Event(), os.getpid()

    def stop(self) -> None:
        """Lets `run` take nothing new, and return when the running work has ended. You can call this from anywhere,
        also from a signal handler.
        """
        self._stopping.set()

    @both
    async def run(self, *, signals: bool = True, until_empty: bool = False) -> None:
        """Works until `stop` is called, or until the program is to end by SIGTERM or Ctrl-C. Then it takes nothing new,
        lets the running work end, and returns. Work that takes longer than `grace` is interrupted (see `Item.is_lost`),
        and returned to the queue. If the function has not ended two seconds later, `run` returns without it.

        With `until_empty`, it also returns when there is nothing to take now, and none of its work runs any more. Items
        that are delayed, or that others work on, stay in the queue.

        One signal stops all workers of the program. If there was a handler before, for example that of a web server, it
        is called, too. A second signal ends the program at once. Python tells only the main thread about signals. So if
        all workers run in other threads, call `stop` yourself. With `signals=False`, this worker leaves them alone.

        If no server can be reached, the worker goes on trying, except at the beginning with `until_empty`. If the
        server refuses the worker, for example because there is no such queue, this raises the error.
        """
        await run_together([self], self.stop, signals, until_empty)

    async def _work(self, drain: DrainTracker | None) -> None:
        request = await self._core.untraced().with_queries(self._request)
        await Run(self, request, drain).work()


class Workers(SubClient[R]):
    """Several workers that run together. `run` starts them."""

    def __init__(self, core: Core, workers: Sequence[Worker[R]]) -> None:
        super().__init__(core)
        if not workers:
            raise TypeError("name at least one worker, as in client.workers(send, resize)")
        self._workers = workers

    def stop(self) -> None:
        """Stops all of them, like `Worker.stop`."""
        for worker in self._workers:
            worker.stop()

    @both
    async def run(self, *, signals: bool = True, until_empty: bool = False) -> None:
        """Works like `Worker.run`, until all of them have ended. If one is refused, the others stop, and this raises
        the error.

        With `until_empty`, it returns when none of them has anything to do. So they can give work to each other.
        """
        await run_together(self._workers, self.stop, signals, until_empty)


async def run_together(
    workers: Sequence[Worker[Any]], stop: Callable[[], None], signals: bool, until_empty: bool
) -> None:
    """Runs workers until all have ended. `stop` stops them."""
    failures: list[Exception] = []

    async def work(worker: Worker[Any]) -> None:
        try:
            await worker._work(drain)
        except Exception as error:
            failures.append(error)
            stop()

    for worker in workers:
        if worker._process != os.getpid():
            # The parent of this process may have stopped.
            worker._stopping, worker._process = Event(), os.getpid()
    drain = DrainTracker(sum(worker._concurrency for worker in workers)) if until_empty else None
    try:
        with WORKERS.ending(stop) if signals else contextlib.nullcontext():
            if len(workers) == 1:
                await work(workers[0])
            else:
                await workers[0]._core.runtime.all([work(worker) for worker in workers], stop)
    finally:
        for worker in workers:
            # If this was interrupted, they may still run, but take nothing new.
            worker._stopping.set()
            # So they can run again.
            worker._stopping = Event()
    if failures:
        raise failures[0]


class Run(SubClient[R]):
    """One run of a worker. If it is interrupted, its threads may outlive it, but they take nothing new."""

    def __init__(self, worker: Worker[R], request: dict[str, Any], drain: DrainTracker | None) -> None:
        super().__init__(worker._core.untraced())
        self._item_core = worker._core
        """What the function does with its item is part of its trace."""
        self._queue, self._grace, self._request = worker._queue, worker._grace, request
        self._function, self._keep_logs = worker._function, worker._keep_logs
        self._slots, self._prefetch = worker._concurrency, worker._prefetch
        self._stopping, self._done = worker._stopping, Event()
        self._watch = Watch(self._core, self._queue)
        self._prefetcher = Prefetcher(
            self._core, self._queue, request, self._stopping, self, self._slots, self._prefetch
        )
        self._drain = drain
        """Only if the work ends when there is nothing left."""
        self._is_connected = False
        self._waiting: set[str] = set()
        """The request ids of the calls that wait for an item."""
        self._items: set[Item[R]] = set()
        """The items in work."""
        self.has_abandoned_work = False
        """Whether a call of the function has outlasted the grace period, and may still run."""
        self._failure: Exception | None = None
        self._has_warned_of_output = False
        """Whether the log says already that the function returns something that cannot be stored."""

    async def work(self) -> None:
        if self._keep_logs != "none":
            logs.install()
        runtime = self._core.runtime
        runtime.start(self._end(), must_end=False)
        runtime.start(self._watch.run(self._done), must_end=False)
        if self._prefetch:
            runtime.start(self._prefetcher.release_late_items(self._done), must_end=False)
        try:
            slots = [self._run_slot(number == 0) for number in range(self._slots)]
            await runtime.all(slots, self._stopping.set, self._done)
        finally:
            self._stopping.set()
            self._done.set()
        if self._failure:
            raise self._failure

    async def _end(self) -> None:
        """Ends the work in steps after `stop`."""
        runtime = self._core.runtime
        await runtime.wait(self._stopping, None)
        if self._drain:
            self._drain.stop(self)
        self._cancel_dequeues()
        if await runtime.wait(self._done, self._grace):
            return
        for item in list(self._items):
            item._interrupt(StoppingError("the worker is stopping"))
        pause = CLEANUP
        while not await runtime.wait(self._done, pause):
            for item in await self.release_running(self._core):
                self.forget(item)
            if self.has_abandoned_work and not self._items:
                self._done.set()
            pause = ABANDON_PAUSE

    async def release_running(self, core: Core) -> list[Item[R]]:
        """Releases the items whose function ignores the interruption, before a SIGKILL costs them an attempt."""
        items = [item for item in list(self._items) if item._is_running and not item._is_abandoned]
        for item in items:
            self.has_abandoned_work = item._is_abandoned = True
            item._warn("releasing the item %s (%s), whose work has outlasted the grace period")
        for part in parts([PendingSettlement(item._settlement("release"), None) for item in items]):
            try:
                await Settler(core, self._queue, {}, self).settle(part, 0)
            except WillowError as error:
                log.warning("cannot release items of the queue %s, so their leases will expire: %s", self._queue, error)
        return items

    async def cancel_dequeues(self, core: Core) -> None:
        """Ends the waits of its slots from another thread, if their event loop is blocked."""
        with contextlib.suppress(WillowError):
            for key in list(self._waiting):
                await core.send(Call("POST /v1/requests/cancel", body={"request_id": key}, has_own_id=True))

    def change_query(self, query: Query) -> None:
        """Slots that wait for an item start again with this query."""
        self._request = self._request | {"query": query}
        self._prefetcher.settler.change_request({"query": query})
        self._cancel_dequeues()

    def _cancel_dequeues(self) -> None:
        for key in list(self._waiting):
            if self._stop_waiting(key):
                self._cancel_dequeue(key)

    def _stop_waiting(self, key: str) -> bool:
        """Returns true only once, so that either the slot gets the items of a dequeue, or the server gets them back."""
        try:
            self._waiting.remove(key)
        except KeyError:
            return False
        return True

    async def _run_slot(self, is_first: bool) -> None:
        """Works on one item after the other."""
        try:
            # There may be little to do. So one looks, and a slot that finds an item wakes another one.
            drain = None if is_first else self._drain
            if drain and await drain.wait_until_drained(self, NOT_YET, self._core.runtime, self._stopping):
                return
            while dequeued := await self._take():
                await self._process(dequeued)
        except Exception as error:
            self.fail(error)
        finally:
            if self._drain:
                self._drain.leave()

    async def _process(self, dequeued: list[Dequeued]) -> None:
        """Works on what a dequeue has brought, and on the items that the settlements bring."""
        next: Dequeued | None = dequeued[0]
        while next:
            next = await self._handle(*next) or await self._prefetcher.next_prefetched()

    def fail(self, error: Exception) -> None:
        """Stops the worker, whose `run` then raises this error."""
        self._failure = self._failure or error
        self._stopping.set()

    async def _take(self) -> list[Dequeued]:
        """Waits for an item or a batch. There is none if the worker was stopped."""
        while not self._stopping.is_set():
            key, ended = random_id(), self._drain.ended if self._drain else 0
            self._waiting.add(key)
            if self._stopping.is_set():
                # `_end` may have looked for waiting calls just before, so nothing would cancel this one.
                self._waiting.discard(key)
                break
            try:
                items, sent = await self._dequeue_with_retries(key)
            except BaseException as error:
                if is_own := self._stop_waiting(key):
                    self._cancel_dequeue(key)
                if isinstance(error, WillowError) and (self._stopping.is_set() or not is_own):
                    continue
                raise
            # From now on, `_end` does not give back the item. So this must come before the worker looks whether it was
            # stopped.
            if not self._stop_waiting(key):
                await self._release_unstarted(items)
                continue
            if items:
                if self._drain:
                    self._drain.find(self)
                return await self._begin(items, sent)
            if self._drain and await self._drain.wait_until_drained(self, ended, self._core.runtime, self._stopping):
                return []
        return []

    async def _dequeue_with_retries(self, key: str) -> tuple[list[Delivery], float]:
        """Asks for an item until a server answers, and also returns when it asked last. The request id stays the same.
        So if a response got lost, the next one brings the same item.
        """
        wait_ms = WAIT_MS if self._is_connected else FIRST_WAIT_MS
        body = self._request | {"wait_ms": 0 if self._drain else wait_ms, "request_id": key}
        pause = SETTLE_PAUSE
        while True:
            try:
                with with_own_arguments():
                    reply, sent = await self._core.lease(
                        "POST /v1/queues/{queue}/dequeue", self._queue, body=body, stopping=self._stopping
                    )
                self._is_connected = True
                if not reply["items"]:
                    self._core.log_query_warnings(f"the worker for the queue {self._queue} gets no items", reply)
                return reply["items"], sent
            except WillowError as error:
                # Without a server from the beginning, something is wrong with a job that has to end.
                is_useless = self._drain is not None and not self._is_connected
                is_cancelled = self._stopping.is_set() or key not in self._waiting
                if is_cancelled or is_useless or not self._may_try_again(error):
                    raise
                log.warning("a worker of the queue %s cannot dequeue; retrying: %s", self._queue, error)
                if await self._core.runtime.wait(self._stopping, pause):
                    raise
            pause = min(2 * pause, MAX_PAUSE)

    def _cancel_dequeue(self, key: str) -> None:
        """Returns an item that a lost response may have brought."""
        self._core.cancel_grant(key, has_own_id=True)

    def _may_try_again(self, error: WillowError) -> bool:
        token = self._core.token
        # There may soon be a new token in the file.
        is_old_token = (
            isinstance(error, RefusedError) and error.code == "UNAUTHENTICATED" and token is not None and token.is_file
        )
        return error.is_retryable or is_old_token

    async def _begin(self, items: list[Delivery], sent: float) -> list[Dequeued]:
        """Returns the next items. If the worker was stopped in the meantime, they go back."""
        if self._stopping.is_set():
            await self._release_unstarted(items)
            return []
        return [(delivery, sent) for delivery in items]

    async def _release_unstarted(self, items: list[Delivery]) -> None:
        if items:
            with contextlib.suppress(WillowError):
                await self._prefetcher.release_unstarted(items)

    async def _release(self, delivery: Delivery) -> None:
        operation, body = "POST /v1/queues/{queue}/items/{item}/release", {"lease_token": delivery["lease_token"]}
        await self._core.change(operation, self._queue, delivery["item"], body=body)

    async def _handle(self, delivery: Delivery, sent: float) -> Dequeued | None:
        """Works on an item. Returns the next one, if there is one already."""
        item = self._track(delivery)
        try:
            await item._begin(sent, delivery["expires_in_ms"] / 1000)
            self._watch.add(item)
            began = now()
            end = item._logs.attach(await self._work_on(item), self._keep_logs)
            self._end_work(item)
            return None if item._is_abandoned else await self._finish(item, end, now() - began)
        except BaseException as error:
            # In a forked process, threads that no longer exist may have the locks.
            if not item._belongs_to_parent:
                self.forget(item)
                if item._is_cancelled:
                    # It counts under the limits until the server hears that its work has ended.
                    self._core.in_background(self._release(delivery))
            if not isinstance(error, WillowError):
                raise
            item._warn_lost(error)
            return None

    async def _finish(self, item: Item[R], end: Settlement, took: float) -> Dequeued | None:
        return await self._prefetcher.finish(item, end, took)

    def _track(self, delivery: Delivery) -> Item[R]:
        """Counts an item as in work, until `forget`."""
        item: Item[R] = Item(self._item_core, self._queue, delivery)
        self._items.add(item)
        if self._drain:
            self._drain.begin_work()
        return item

    def _end_work(self, item: Item[R]) -> None:
        if item._belongs_to_parent:
            # The function has forked, and this is the child. Only its parent knows how the work ends.
            raise SystemExit
        self._watch.end_work(item)
        if now() >= item._until and not (item._is_cancelled or item._is_abandoned):
            self._warn_of_loss(item)

    def _warn_of_loss(self, item: Item[R]) -> None:
        item._warn("the item %s has lost its lease (%s): %s", item._loss())

    def forget(self, item: Item[Any]) -> None:
        """Ends everything about an item that is settled or lost."""
        if item._stopped.is_set():
            return
        self._items.discard(item)
        self._watch.remove(item)
        item._stopped.set()
        if self._drain:
            self._drain.end_work()

    async def _work_on(self, item: Item[R]) -> Settlement:
        """Calls the function, and says how to settle the item."""
        try:
            return returned(item, await self._call(item, [item], item._interrupts), self)
        except BaseException as error:
            return self._failed(item, self._failure_of_work(error, item.is_lost))

    def _failed(self, item: Item[R], error: BaseException) -> Settlement:
        return raised(item, error)

    def _failure_of_work(self, error: BaseException, is_interrupted: bool) -> BaseException:
        """Returns what the function has raised, or raises it if it is meant for the whole worker."""
        if self._core.runtime.is_asyncio and ends_event_loop(error, is_interrupted):
            raise error
        return error.exit if isinstance(error, WrappedSystemExit) else error

    async def _call(self, argument: object, items: list[Item[R]], interrupts: list[Callable[[], object]]) -> object:
        """Calls the function, which works on these items."""
        call = self._await_function if self._core.runtime.is_asyncio else self._call_function
        outer = logs.SINK.get()
        logs.SINK.set(None if self._keep_logs == "none" else items[0]._logs.write)
        for item in items:
            item._is_running = True
        try:
            return await self._core.runtime.call(functools.partial(call, items), argument, interrupts)
        finally:
            for item in items:
                item._is_running = False
            logs.SINK.set(outer)

    def _call_function(self, items: list[Item[R]], argument: object) -> object:
        with working_on(items):
            result = self._function(argument)
        # The thread of a slot has no event loop.
        return asyncio.run(self._await_result(items, result)) if is_pending(result) else result

    async def _await_result(self, items: list[Item[R]], result: object) -> object:
        with working_on(items):
            return await awaited(result)

    async def _await_function(self, items: list[Item[R]], argument: object) -> object:
        """This runs in a task of its own."""
        with working_on(items):
            try:
                return await awaited(self._function(argument))
            except SystemExit as error:
                if items[0]._belongs_to_parent or is_from_signal_handler(error):
                    raise
                raise WrappedSystemExit(error) from None

    def warn_of_output(self, item: Item[Any], error: Exception) -> None:
        """Logs once why what the function returns is lost."""
        if not self._has_warned_of_output:
            item._warn("cannot store the output of the worker for the item %s (%s): %s", error)
        self._has_warned_of_output = True
