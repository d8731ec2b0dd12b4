"""Waits for conditions."""

import os
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

DEADLINE = float(os.environ.get("CONFORMANCE_DEADLINE", "120"))
"""The longest wait, in seconds. It allows for a machine that stalls."""

PAUSE = 0.05


def pause() -> None:
    time.sleep(PAUSE)


def wait_for(find: Callable[[], T | None], what: str, meanwhile: Callable[[], None] = pause) -> T:
    """Returns the first result of `find` that is true."""
    end = time.monotonic() + DEADLINE
    while not (found := find()):
        assert time.monotonic() < end, f"timed out waiting for {what}"
        meanwhile()
    return found


def wait_until_equal(read: Callable[[], object], expected: object, meanwhile: Callable[[], None] = pause) -> None:
    end = time.monotonic() + DEADLINE
    while (actual := read()) != expected and time.monotonic() < end:
        meanwhile()
    assert actual == expected
