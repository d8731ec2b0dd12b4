"""A client of Willow, the server for locks, limits and queues. Begin with `Client` or `AsyncClient`."""

from importlib import metadata
from typing import TypeAlias

from . import types
from ._calls import item_group as _item_group
from ._calls.enqueued import AsyncEnqueued, Enqueued
from ._calls.methods import Event, Events, Page, Results
from ._calls.retries import RetryPolicy
from ._client import ANY, AsyncClient, Client
from ._leases import held as _held
from ._leases.overload import Down, Overloaded, Signal, signal_from
from ._leases.within import outside, within, within_text
from ._transport.asyncio_runtime import Asyncio
from ._transport.thread_runtime import Threads
from ._workers import item as _item
from ._workers import worker as _worker
from ._workers.outcomes import Again, GiveUp, Release, Retry, Snooze
from .errors import (
    AttemptTimeoutError,
    LeaseLostError,
    LimitReachedError,
    LockHeldError,
    NoAnswerError,
    NotDoneError,
    OutputError,
    QueryError,
    RefusedError,
    ReplyError,
    ServerError,
    StoppingError,
    UnfinishedError,
    WillowError,
)

try:
    __version__ = metadata.version("willow-client")
except metadata.PackageNotFoundError:
    # These files were copied instead of installed.
    __version__ = "unknown"

Lock: TypeAlias = _held.Lock[Threads]
Hold: TypeAlias = _held.Hold[Threads]
Item: TypeAlias = _item.Item[Threads]
ItemGroup: TypeAlias = _item_group.ItemGroup[Threads]
Worker: TypeAlias = _worker.Worker[Threads]
Workers: TypeAlias = _worker.Workers[Threads]
AsyncLock: TypeAlias = _held.Lock[Asyncio]
AsyncHold: TypeAlias = _held.Hold[Asyncio]
AsyncItem: TypeAlias = _item.Item[Asyncio]
AsyncItemGroup: TypeAlias = _item_group.ItemGroup[Asyncio]
AsyncWorker: TypeAlias = _worker.Worker[Asyncio]
AsyncWorkers: TypeAlias = _worker.Workers[Asyncio]

__all__ = [
    "ANY",
    "Again",
    "AsyncClient",
    "AsyncEnqueued",
    "AsyncHold",
    "AsyncItem",
    "AsyncItemGroup",
    "AsyncLock",
    "AsyncWorker",
    "AsyncWorkers",
    "AttemptTimeoutError",
    "Client",
    "Down",
    "Enqueued",
    "Event",
    "Events",
    "GiveUp",
    "Hold",
    "Item",
    "ItemGroup",
    "LeaseLostError",
    "LimitReachedError",
    "Lock",
    "LockHeldError",
    "NoAnswerError",
    "NotDoneError",
    "OutputError",
    "Overloaded",
    "Page",
    "QueryError",
    "RefusedError",
    "Release",
    "ReplyError",
    "Results",
    "Retry",
    "RetryPolicy",
    "ServerError",
    "Signal",
    "Snooze",
    "StoppingError",
    "UnfinishedError",
    "WillowError",
    "Worker",
    "Workers",
    "__version__",
    "outside",
    "signal_from",
    "types",
    "within",
    "within_text",
]
