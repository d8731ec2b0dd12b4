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
from typing import NamedTuple, Protocol

from .._transport.event import Event
from ..types import KeyValues, Value

MAX_HOLDINGS = 16
"""How many holdings the server reads. Of a longer list, the innermost count."""

ID = "[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"
HOLDING = re.compile(f"(item|hold):{ID}|lock:{ID}:[0-9]{{1,19}}:[0-9a-fA-F]{{8}}")


class HeldResource(Protocol):
    """A lock, a hold or an item. The layer of leases implements this."""

    _stopped: Event

    @property
    def is_lost(self) -> bool: ...
    def _holdings(self) -> list[str]: ...
    def _inherited_key_values(self) -> KeyValues | None: ...
    def _belongs_to(self, space: str, servers: Sequence[str]) -> bool: ...


@dataclass
class Scope:
    """A block of code that ends before its item, lock or hold is given back."""

    lease: HeldResource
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
        return inherited is not None and self.is_live and not have_common_pair(inherited, wanted)


class WaitContext(NamedTuple):
    """What code runs within, the outermost first."""

    inherited: tuple[str, ...] = ()
    scopes: tuple[Scope, ...] = ()

    def live_scopes(self) -> tuple[Scope, ...]:
        return tuple([scope for scope in self.scopes if scope.is_live])


def parse_holdings(text: str) -> tuple[str, ...]:
    """Returns the parts of a list with commas. If one of them is no holding, the server would refuse each call."""
    parts = tuple(part.strip() for part in text.split(",") if part.strip())
    return parts if all(HOLDING.fullmatch(part) for part in parts) else ()


AT_START = WaitContext(parse_holdings(os.environ.get("WILLOW_WITHIN", "")))
CURRENT = ContextVar("willow_within", default=AT_START)


def runner() -> object:
    loop = asyncio._get_running_loop()
    return (loop and asyncio.current_task(loop)) or threading.current_thread()


def have_common_pair(some: KeyValues, others: KeyValues) -> bool:
    """Whether both may count under the same limit. The types of values do not matter here."""

    def plain(value: Value) -> object:
        return next(iter(value.values()), None) if isinstance(value, dict) else value

    return any(key in others and plain(value) == plain(others[key]) for key, value in some.items())


def enter(lease: HeldResource) -> Scope:
    """Lets the running code be within a lease, until this is released or the scope is closed."""
    scope = Scope(lease, runner())
    current = CURRENT.get()
    CURRENT.set(WaitContext(current.inherited, (*current.live_scopes(), scope)))
    return scope


def forget_ended() -> None:
    """Blocks can end in any order, and in another context than they began in. So `ContextVar.reset` would not do."""
    current = CURRENT.get()
    CURRENT.set(WaitContext(current.inherited, current.live_scopes()))


@contextlib.contextmanager
def using_context(context: WaitContext) -> Iterator[None]:
    before = CURRENT.get()
    CURRENT.set(context)
    try:
        yield
    finally:
        CURRENT.set(before)


def header(space: str, servers: Sequence[str], wanted: KeyValues) -> str:
    """Returns `Willow-Within` for a call to these servers. `wanted` has the key values of an increment."""
    # The id of a hold is a secret, which no other server may get.
    scopes = [scope for scope in CURRENT.get().scopes if scope.lease._belongs_to(space, servers)]
    return text_of([scope for scope in scopes if scope.counts(wanted)])


def text_of(scopes: list[Scope]) -> str:
    holdings = [*CURRENT.get().inherited, *(holding for scope in scopes for holding in scope.lease._holdings())]
    return ",".join(list(dict.fromkeys(holdings))[-MAX_HOLDINGS:])
