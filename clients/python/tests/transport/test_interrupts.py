"""Ctrl-C, or the alarm of a time limit, can interrupt a call anywhere."""

import contextlib
import itertools
import sys
from collections.abc import Iterator
from types import FrameType

import pytest

from willow_client import Client, testing
from willow_client._calls import batcher as _batcher
from willow_client._calls.batching import CallBatcher


@contextlib.contextmanager
def interrupted(step: int) -> Iterator[None]:
    """Raises where a signal handler can: at the start of a function, or after a built-in one."""
    steps = itertools.count()

    def profile(frame: FrameType, event: str, _: object) -> None:
        if frame.f_code.co_filename == _batcher.__file__ and event in ("call", "c_return") and next(steps) == step:
            raise KeyboardInterrupt

    sys.setprofile(profile)
    try:
        yield
    finally:
        sys.setprofile(None)


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_client_works_after_an_interrupt(direct: Client, monkeypatch: pytest.MonkeyPatch, is_busy: bool) -> None:
    queue, runtime = direct.queue("jobs"), direct._core.runtime
    monkeypatch.setattr(runtime, "has_ready_tasks", lambda: is_busy)
    for step in itertools.count():
        queue.enqueue(key_values={"step": step})
        testing.wait_until(lambda: not runtime.local(CallBatcher)._batcher._in_flight, "the requests to end")
        with contextlib.suppress(KeyboardInterrupt), interrupted(step):
            queue.enqueue(key_values={"interrupted": step})
            break
    assert step > 2
