"""Tells the server within which work a call waits, so that it can follow chains and refuse deadlocks.

A wrong claim would let the server refuse a call that could succeed. So whatever is in doubt is left out.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import threading
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from .types import KeyValues, Value

if TYPE_CHECKING:
    from ._core import Core
    from ._leases import Lease

MOST = 16
"""How many holdings the server reads. Of a longer list, the innermost count."""

ID = "[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"
HOLDING = re.compile(f"(item|hold):{ID}|lock:{ID}:[0-9]{{1,19}}:[0-9a-fA-F]{{8}}")


@dataclass
class Scope:
    """A block of code that ends before its item, lock or hold is given back."""

    lease: Lease[Any]
    runner: object
    """The task or thread that runs the block."""
    is_open: bool = True

    @property
    def is_live(self) -> bool:
        # In a forked process, all leases of its parent count as lost.
        return self.is_open and not self.lease._stopped.is_set() and not self.lease.is_lost

    def counts(self, wanted: KeyValues) -> bool:
        """Whether the running code is within this block, if it waits for capacity for these key values."""
        if self.runner is runner():
            return self.is_live
        # Perhaps nothing awaits this task. If it needs the capacity of the item, it is meant to run after the item.
        inherited = self.lease._inherited_key_values()
        return inherited is not None and self.is_live and not have_a_pair_in_common(inherited, wanted)


class Surroundings(NamedTuple):
    """What code runs within, the outermost first."""

    of_program: tuple[str, ...] = ()
    scopes: tuple[Scope, ...] = ()

    def live_scopes(self) -> tuple[Scope, ...]:
        return tuple([scope for scope in self.scopes if scope.is_live])


def read(text: str) -> tuple[str, ...]:
    """Returns the parts of a list with commas. If one of them is no holding, the server would refuse each call."""
    parts = tuple(part.strip() for part in text.split(",") if part.strip())
    return parts if all(HOLDING.fullmatch(part) for part in parts) else ()


AT_START = Surroundings(read(os.environ.get("WILLOW_WITHIN", "")))
CURRENT = ContextVar("willow_within", default=AT_START)


def runner() -> object:
    loop = asyncio._get_running_loop()
    return (loop and asyncio.current_task(loop)) or threading.current_thread()


def have_a_pair_in_common(some: KeyValues, others: KeyValues) -> bool:
    """Whether both may count under the same limit. The types of values do not matter here."""

    def plain(value: Value) -> object:
        return next(iter(value.values()), None) if isinstance(value, dict) else value

    return any(key in others and plain(value) == plain(others[key]) for key, value in some.items())


def enter(lease: Lease[Any]) -> Scope:
    """Lets the running code be within a lease, until this is released or the scope is closed."""
    scope = Scope(lease, runner())
    current = CURRENT.get()
    CURRENT.set(Surroundings(current.of_program, (*current.live_scopes(), scope)))
    return scope


def forget_ended() -> None:
    """Blocks can end in any order, and in another context than they began in. So `ContextVar.reset` would not do."""
    current = CURRENT.get()
    CURRENT.set(Surroundings(current.of_program, current.live_scopes()))


@contextlib.contextmanager
def surrounded_by(surroundings: Surroundings) -> Iterator[None]:
    before = CURRENT.get()
    CURRENT.set(surroundings)
    try:
        yield
    finally:
        CURRENT.set(before)


@contextlib.contextmanager
def working_on(items: Sequence[Lease[Any]]) -> Iterator[None]:
    """A worker often outlives the block that has started it, so this block does not count."""
    before, scopes = CURRENT.get(), tuple([Scope(item, runner()) for item in items[:MOST]])
    CURRENT.set(Surroundings(before.of_program, scopes))
    try:
        yield
    finally:
        CURRENT.set(before)
        for scope in scopes:
            scope.is_open = False


@contextlib.contextmanager
def within(held: Lease[Any]) -> Iterator[None]:
    """Says that you do not give back this lock, hold or item before the end of the block. If the block waits for a lock
    or a limit, the server shows this in chains, and refuses a wait that would deadlock.

    The function of a worker, and the `with` block of a lock or a hold, are within theirs already. Use this for a lock
    without such a block, or in a thread or task that the block waits for.
    """
    scope = enter(held)
    try:
        yield
    finally:
        scope.is_open = False
        forget_ended()


@contextlib.contextmanager
def outside() -> Iterator[None]:
    """Lets a block, and the tasks that it starts, be within nothing. Use it for work that goes on in the background."""
    with surrounded_by(Surroundings()):
        yield


def within_text() -> str:
    """Returns what the running code is within. If you wait for a child process, give it this in `WILLOW_WITHIN`."""
    return text_of([scope for scope in CURRENT.get().scopes if scope.counts({})])


def header(core: Core, wanted: KeyValues) -> str:
    """Returns `Willow-Within` for a call of this client. `wanted` has the key values of an increment."""

    def is_here(other: Core) -> bool:
        # The id of a hold is a secret, which no other server may get.
        return other.space == core.space and not set(other.servers.urls).isdisjoint(core.servers.urls)

    return text_of([scope for scope in CURRENT.get().scopes if is_here(scope.lease._core) and scope.counts(wanted)])


def text_of(scopes: list[Scope]) -> str:
    holdings = [*CURRENT.get().of_program, *(holding for scope in scopes for holding in scope.lease._holdings())]
    return ",".join(list(dict.fromkeys(holdings))[-MOST:])
