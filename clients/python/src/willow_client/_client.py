"""The two clients."""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self, TypeVar, Unpack

import httpx

from . import _environment
from ._calls import api
from ._calls.core import Call, Core, Options
from ._calls.enqueued import result
from ._calls.item_group import ItemGroup
from ._calls.methods import R, SubClient, both, milliseconds, opening
from ._calls.signatures import with_fields
from ._environment import AllOptions
from ._leases.held import Hold, Lock, wait_for
from ._leases.usage import with_usage
from ._names import process
from ._transport.asyncio_runtime import Asyncio
from ._transport.certificates import Certificates
from ._transport.runtime import run
from ._transport.thread_runtime import Threads
from ._workers.batches import BatchWorker
from ._workers.item import Item
from ._workers.logs import KeepLogs
from ._workers.worker import Worker, Workers
from .errors import RefusedError, ReplyError, with_own_arguments
from .types import CheckReply, DequeueOrder, Id, KeyValues, LockSpec, Query, Toleration, Value

C = TypeVar("C", bound="Calls[Any]")

ANY: Value = {"any": True}
"""Any value of a key. Only rules and overrides can have it."""

LEASE = 30.0
"""How long something stays yours if your program ends without a word, in seconds. A shorter lease frees things sooner
after a crash. A longer one survives longer interruptions.
"""

GRACE = 20.0
"""How long work may go on after its worker was stopped, in seconds. Kubernetes kills a program after 30."""


class Calls(SubClient[R]):
    """What both clients can do."""

    def __init__(self, core: Core) -> None:
        super().__init__(core)
        self._connect()

    def _connect(self) -> None:
        core = self._core
        self.locks = api.Locks[R](core)
        self.sessions = api.Sessions[R](core)
        self.rules = api.Rules[R](core)
        self.counters = api.Counters[R](core)
        self.holds = api.Holds[R](core)
        self.buckets = api.Buckets[R](core)
        self.lock_history = api.LockHistory[R](core)
        self.queues = api.Queues[R](core)
        self.item_groups = api.ItemGroups[R](core)
        self.apps = api.Apps[R](core)
        self.registered_workers = api.RegisteredWorkers[R](core)
        self.overview = api.Overview[R](core)
        self.access = api.Access[R](core)
        self.cluster = api.Cluster[R](core)
        self.spaces = api.Spaces[R](core)
        self.partitions = api.Partitions[R](core)

    def space(self: C, name: str) -> C:
        """Returns a client of another space, with the same connections. "-" stands for all spaces: then only some
        queries work.
        """
        return self._with(space=name)

    def stale(self: C) -> C:
        """Returns a client whose reads may be out of date, with the same connections. They wait for no other node."""
        return self._with(is_stale=True)

    def _with(self: C, **fields: Any) -> C:
        other = copy.copy(self)
        other._core = self._core.changed(**fields)
        other._connect()
        return other

    def queue(self, name: str) -> Queue[R]:
        """Returns the calls for one queue."""
        return Queue(self._core, name)

    def item_group(self, key_values: KeyValues) -> ItemGroup[R]:
        """Returns the calls for one item group: items of any queues, for all of which other items can wait."""
        return ItemGroup(self._core, key_values)

    def overrides(self, rule: str) -> api.Overrides[R]:
        """Returns the calls for the overrides of one rule."""
        return api.Overrides(self._core, rule)

    @opening
    async def lock(
        self,
        *key_values: KeyValues,
        wait: float = 0,
        lease: float = LEASE,
        owner: str | None = None,
        shared: bool = False,
        permits: tuple[int, int] | None = None,
        request_id: str | None = None,
    ) -> Lock[R]:
        """Acquires a lock, or several at once: all or none. Times are in seconds.

        The client renews the lease until the end of the `with` block, or until you release the lock. If others hold it,
        even after you have waited for `wait`, the error is a `LockHeldError`. Both times can be up to 30 days.

        `owner` is a name for people who look at the lock. By default, it names this process, such as ann@build-7:4711.
        With `shared`, others can share it. With `permits`, it is a semaphore: how many permits to take, and how many
        there are. With a `request_id`, another thread can end the wait by `cancel_request`.
        """
        spec: dict[str, Any] = {"mode": "shared"} if shared else {}
        if permits:
            spec = {"mode": "semaphore", "permits": permits[0], "max_permits": permits[1]}
        locks: list[LockSpec] = [{"key_values": pairs, **spec} for pairs in key_values]  # type: ignore[typeddict-item]
        request: dict[str, Any] = {"locks": locks, "ttl_ms": milliseconds(lease)}
        request |= {"owner": owner or process()} | ({"request_id": request_id} if request_id else {})

        async def take(wait: float) -> Lock[R]:
            reply, sent = await self._core.lease("POST /v1/locks", body=request | {"wait_ms": milliseconds(wait)})
            lock: Lock[R] = Lock(self._core, reply)
            await lock._start(sent, reply["expires_in_ms"] / 1000)
            return lock

        with with_own_arguments():
            # The server would return its recorded response if it got the same id again.
            return await (take(wait) if request_id else wait_for(wait, "SESSION_EXPIRED", take))

    @opening
    async def hold(
        self,
        key_values: KeyValues,
        *,
        amount: int = 1,
        costs: Mapping[str, int] | None = None,
        wait: float = 0,
        lease: float = LEASE,
        owner: str | None = None,
    ) -> Hold[R]:
        """Counts something under all limits that apply to the key values. Times are in seconds.

        The client renews the lease until the end of the `with` block, or until you release the hold. If there is no
        capacity, even after you have waited for `wait`, the error is a `LimitReachedError`.

        Rules with a unit count the `costs`, such as `{"tokens": 1500}`, and the others count the `amount`.

        `owner` is a name for people who look at the limit. By default, it names this process, such as ann@build-7:4711.
        """
        request = {"key_values": key_values, "amount": amount, "hold": {"ttl_ms": milliseconds(lease)}}
        if costs:
            request["costs"] = dict(costs)

        async def take(wait: float) -> Hold[R]:
            body = request | {"wait_ms": milliseconds(wait)}
            call = "POST /v1/limiter/counters/increment"
            try:
                reply, sent = await self._core.lease(call, body=body | {"owner": owner or process()})
            except RefusedError as error:
                if error.problem.get("field") != "owner":
                    raise
                # An older server does not know who has a hold.
                reply, sent = await self._core.lease(call, body=body)
            if "hold" not in reply:
                raise ReplyError("the answer has no hold; check that this is a Willow server of the same version")
            hold: Hold[R] = Hold(self._core, reply["hold"])
            await hold._start(sent, reply["hold"]["expires_in_ms"] / 1000)
            return hold

        with with_own_arguments():
            return await wait_for(wait, "HOLD_NOT_FOUND", take)

    @both
    async def check(
        self, key_values: KeyValues, *more: KeyValues, amount: int = 1, costs: Mapping[str, int] | None = None
    ) -> CheckReply:
        """Counts a request under all rate limits that apply to these sets of key values, or under none. It never waits,
        and there is nothing to release. A refusal is not an error: test `reply["allowed"]`.

        Rules with a unit count the `costs`, such as `{"tokens": 1500}`, and the others count the `amount`. An amount of
        0 counts nothing, and passes if 1 would. `rules.check` takes a separate amount and costs for each set.
        """
        demand: dict[str, Any] = {"amount": amount, "costs": dict(costs)} if costs else {"amount": amount}
        entries = [{"key_values": pairs, **demand} for pairs in (key_values, *more)]
        reply: CheckReply = await self._core.change("POST /v1/limiter/check", body={"entries": entries})
        return reply

    @both
    async def report_usage(
        self, key_values: KeyValues, used: Mapping[str, int] | None = None, /, **units: int
    ) -> CheckReply:
        """Counts usage that has already happened, as in `report_usage({"api_key": "k7"}, tokens=212)`.

        Rate limits count it even beyond their limit, and then refuse further work. `weight` counts under the rules
        without a unit. This is a check with `already_used`.
        """
        costs = with_usage({}, {**(used or {}), **units})
        entry = {"key_values": key_values, "amount": costs.pop("weight", 0), "costs": costs, "already_used": True}
        reply: CheckReply = await self._core.change("POST /v1/limiter/check", body={"entries": [entry]})
        return reply

    def worker(
        self,
        queue: str,
        *,
        query: str | Query = "",
        concurrency: int = 1,
        prefetch: int = 0,
        lease: float | None = None,
        grace: float = GRACE,
        order: DequeueOrder | None = None,
        tolerations: list[Toleration] | None = None,
        consumer: str | None = None,
        keep_logs: KeepLogs = "failed",
    ) -> Callable[[Callable[[Item[R]], object]], Worker[R]]:
        """Makes a worker of the function below. Start it with `run`. Times are in seconds.

        The function is called for each item. If it returns, the item is done. `Queue.result` has what it has returned,
        if this is JSON of at most 1 MiB. If it raises an error, the item is tried again, or becomes a dead letter. See
        also `Again`, `Retry`, `Snooze`, `GiveUp` and `Release`. A returned awaitable is awaited. A returned exception
        or generator never completes the item.

        The worker has up to `concurrency` items at the same time, and only those that match the `query`. When it is
        stopped, the running work has `grace` seconds to end. `lease` is how long an item stays with this worker if the
        program ends without a word. The default is that of the item. `consumer` is a name for people who look at the
        queue. By default, it names this process, such as ann@build-7:4711.

        With `prefetch`, the worker takes up to so many more items ahead while its work is quick, so that it does not
        wait for the server between two items. These count under limits, and cost an attempt if the program dies. An
        item that has not begun after 100 ms goes back to the queue. This costs neither an attempt nor quota.

        `keep_logs` says for which attempts the server gets the last 64 KiB that the function has logged with `logging`:
        `"failed"`, `"all"` or `"none"`. Read them with `queue.jobs.logs(item)`.
        """
        request = dequeue_request(query, lease, order, tolerations, consumer)
        return lambda function: Worker(self._core, queue, function, concurrency, prefetch, grace, request, keep_logs)

    def work_batches(
        self,
        queue: str,
        *,
        size: int,
        wait: float = 0,
        key: str | None = None,
        query: str | Query = "",
        concurrency: int = 1,
        lease: float | None = None,
        grace: float = GRACE,
        order: DequeueOrder | None = None,
        tolerations: list[Toleration] | None = None,
        consumer: str | None = None,
        keep_logs: KeepLogs = "failed",
    ) -> Callable[[Callable[[Sequence[Item[R]]], object]], Worker[R]]:
        """Like `worker`, but the function gets `size` items, or as many as there are `wait` seconds after the first.
        With `key`, they all have the same value of that key. `concurrency` counts batches.

        The function returns `None` to complete all items, or a list with one result for each, in their order. An
        exception in that list counts as raised for its item. A raised exception applies to all items. An async function
        is cancelled only if all its items are lost.
        """
        request = dequeue_request(query, lease, order, tolerations, consumer) | {"max_items": size}
        if wait:
            request["batch_wait_ms"] = milliseconds(wait)
        if key is not None:
            request["batch_key"] = key
        return lambda function: BatchWorker(self._core, queue, function, concurrency, 0, grace, request, keep_logs)

    def workers(self, *workers: Worker[R]) -> Workers[R]:
        """Lets several workers run together, each with its own function: `client.workers(send, resize).run()`."""
        return Workers(self._core, workers)

    @both
    async def cancel_request(self, request_id: str) -> bool:
        """Ends the waiting call that has this `request_id`, or takes back what it was granted. Returns whether there
        was such a call.

        The client does this itself for calls that are interrupted and have no `request_id` of yours.
        """
        call = Call("POST /v1/requests/cancel", body={"request_id": request_id}, has_own_id=True)
        return bool((await self._core.call(call))["undone"])

    @classmethod
    @with_fields
    def from_environment(cls, **options: Unpack[AllOptions]) -> Self:
        """Makes a client from the environment variables of the command line. Options override them.

        `WILLOW_SERVER` has the server, or several. The default is `http://127.0.0.1:7070`. `WILLOW_SPACE` has the
        space, `WILLOW_TOKEN_FILE` or else `WILLOW_TOKEN` the token, `WILLOW_CA_FILE` the CA of the servers, and
        `WILLOW_CLIENT_CERT` and `WILLOW_CLIENT_KEY` the certificate of the client. A login by `willow login` does not
        matter here.
        """
        make: Callable[..., Self] = cls
        client = make(_environment.servers(), **_environment.options(options))
        space = _environment.space()
        return client.space(space) if space else client


def dequeue_request(
    query: str | Query,
    lease: float | None,
    order: DequeueOrder | None,
    tolerations: list[Toleration] | None,
    consumer: str | None,
) -> dict[str, Any]:
    request = {
        "query": query or None,
        "lease_ms": None if lease is None else milliseconds(lease),
        "order": order,
        "tolerations": tolerations,
        "consumer": consumer or process(),
    }
    return {name: value for name, value in request.items() if value is not None}


class Queue(api.Queue[R]):
    """The calls for one queue."""

    def __init__(self, core: Core, name: str) -> None:
        super().__init__(core, name)
        self.channels = api.Channels[R](core, name)
        self.dead_letters = api.DeadLetters[R](core, name)
        self.finished_items = api.FinishedItems[R](core, name)
        self.jobs = api.Jobs[R](core, name)
        self.maps = api.Maps[R](core, name)
        self.history = api.History[R](core, name)
        self.schedules = api.Schedules[R](core, name)

    @both
    async def result(self, item: Id, /, timeout: float | None = None) -> Any:
        """Waits until a worker has done the item, and returns what its function has returned.

        If the item is a dead letter, or was cancelled or replaced by a newer one, the error is a `NotDoneError`. If the
        work has not ended after `timeout`, in seconds, the error is a `TimeoutError`. By default, the wait has no end.

        The queue keeps results for its `keep_results_ms`, and how an item has ended for its `keep_records_ms`. After
        that, the code of the error is `ITEM_NOT_FOUND`.
        """
        return await result(self._core, self._scope[0], item, timeout)


class Client(Calls[Threads]):
    """Calls one server, or several servers of one cluster, separated by commas. Threads can share it, and also forked
    processes: each opens connections of its own.

    With several servers, it uses one until that one fails. Then it continues with the next one and the same request id.
    So nothing is done twice, and a waiting call keeps its position in the wait queue.

    `ca_file` is a PEM file with the CA of the servers. `client_cert` and `client_key` are PEM files that prove who you
    are. Or `http` is a client of yours, for example with a proxy. It must have no maximum of connections.

    Arguments:
        token (str): Proves who you are. It needs https, except on this machine.
        token_file (str | Path): A file with the token. If it changes, new calls use the new token.
        name (str): Only for clients that retry each other's requests: the server keeps their request ids apart.
        timeout (float): How long a call may take in all, in seconds, besides its wait. The default is 30.
        attempt_timeout (float): How long one of several servers may take. The default is 10 seconds.
        retry (RetryPolicy): When calls are retried.
    """

    @with_fields
    def __init__(
        self,
        servers: str,
        *,
        http: httpx.Client | None = None,
        ca_file: str | Path | None = None,
        client_cert: str | Path | None = None,
        client_key: str | Path | None = None,
        **options: Unpack[Options],
    ) -> None:
        certificates = Certificates(ca_file, client_cert, client_key)
        super().__init__(Core(servers, Threads(http, certificates), **options))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Gives back the locks and holds that you still have, and what interrupted calls may have been granted. Then it
        closes the connections.

        This takes at most 15 s.
        """
        run(self._core.runtime.close())


class AsyncClient(Calls[Asyncio]):
    """Like `Client`, for asyncio. Event loops can share it: each opens connections of its own.

    If `http` is a client of yours, only one event loop can use it at a time.
    """

    @with_fields
    def __init__(
        self,
        servers: str,
        *,
        http: httpx.AsyncClient | None = None,
        ca_file: str | Path | None = None,
        client_cert: str | Path | None = None,
        client_key: str | Path | None = None,
        **options: Unpack[Options],
    ) -> None:
        certificates = Certificates(ca_file, client_cert, client_key)
        super().__init__(Core(servers, Asyncio(http, certificates), **options))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Like `Client.close`, for the running event loop."""
        await self._core.runtime.close()
