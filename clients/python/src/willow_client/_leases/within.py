"""Declares which locks, holds and items the running code keeps while it waits."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

from .._calls.wait_context import (
    CURRENT,
    MAX_HOLDINGS,
    Scope,
    WaitContext,
    enter,
    forget_ended,
    runner,
    text_of,
    using_context,
)
from .lease import Lease


@contextlib.contextmanager
def working_on(items: Sequence[Lease[Any]]) -> Iterator[None]:
    """A worker often outlives the block that has started it, so this block does not count."""
    before, scopes = CURRENT.get(), tuple([Scope(item, runner()) for item in items[:MAX_HOLDINGS]])
    CURRENT.set(WaitContext(before.inherited, scopes))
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
    with using_context(WaitContext()):
        yield


def within_text() -> str:
    """Returns what the running code is within. If you wait for a child process, give it this in `WILLOW_WITHIN`."""
    return text_of([scope for scope in CURRENT.get().scopes if scope.counts({})])
