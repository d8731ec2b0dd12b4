"""Locks and holds that stay yours until you release them."""

from __future__ import annotations

import asyncio
import contextlib
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, TypeVar

from .._calls.core import Call, Core
from .._calls.methods import R, both
from .._calls.wait_context import enter, forget_ended
from .._transport.asyncio_runtime import Asyncio
from .._transport.clock import now
from .._transport.runtime import RELEASE_TIMEOUT, run
from .._transport.thread_runtime import Threads
from ..errors import RefusedError, WillowError
from ..types import AcquireReply, ErrorCode, HoldGrant, LockGrant
from .lease import CLOSED, Lease, lost
from .new_leases import NewLeases
from .overload import LimitedWork, Signal
from .usage import with_usage

Blocking = TypeVar("Blocking", bound="Held[Threads]")
Awaited = TypeVar("Awaited", bound="Held[Asyncio]")
H = TypeVar("H", bound="Held[Any]")


class Held(Lease[R]):
    """Something that you hold until you release it, or until the end of a `with` block.

    If it is lost, an `async with` block is cancelled, and raises a `LeaseLostError`. A `with` block raises this error
    at its end.
    """

    _task: asyncio.Task[Any]
    _cancellings: int

    @abstractmethod
    async def _end(self, core: Core) -> None:
        """Gives it back."""

    async def _start(self, sent: float, left: float) -> None:
        try:
            await self._begin(sent, left)
            runtime = self._core.runtime
            if runtime.is_asyncio:
                self._renew_in_background()
            else:
                runtime.local(NewLeases, runtime).add(self)
        except BaseException:
            self._core.in_background(self._end(self._core))
            raise

    async def _run_renewal(self) -> None:
        try:
            await super()._run_renewal()
        except asyncio.CancelledError:
            await self._release_on_close()
            raise

    def _note_closed(self) -> None:
        if not self._stopped.is_set():
            self._interrupt(lost(CLOSED))

    async def _release_on_close(self) -> None:
        """The client, the event loop or the program ends. Others need not wait until the lease does, too."""
        if not self._stopped.is_set() and not self._belongs_to_parent:
            with contextlib.suppress(Exception):
                await self._end(self._core.changed(timeout=RELEASE_TIMEOUT))

    async def _release(self) -> None:
        if self._belongs_to_parent:
            self.check()
        self._cause = self._loss()
        self._stopped.set()
        forget_ended()
        try:
            await self._end(self._core)
        except BaseException as error:
            if not isinstance(error, RefusedError):
                self._core.in_background(self._end(self._core))
            raise

    @both
    async def release(self) -> None:
        """Gives it back. The error is a `RefusedError` if it was lost before."""
        await self._release()

    async def _leave(self, error: BaseException | None) -> WillowError | None:
        """Returns why the block was not protected until its end. `error` is what the block has raised."""
        loss = self._loss()
        # If this fails, the work was protected until its end all the same.
        with contextlib.suppress(WillowError):
            await self._release()
        return loss

    def __enter__(self: Blocking) -> Blocking:
        enter(self)
        return self

    def __exit__(
        self: Held[Threads], kind: type[BaseException] | None, error: BaseException | None = None, *_: object
    ) -> None:
        loss = run(self._leave(error))
        if loss and kind is None:
            raise loss

    async def __aenter__(self: Awaited) -> Awaited:
        self.check()
        task = asyncio.current_task()
        assert task is not None
        self._task, self._cancellings = task, task.cancelling()
        self._interrupts.append(task.cancel)
        enter(self)
        return self

    async def __aexit__(
        self: Held[Asyncio], kind: type[BaseException] | None, error: BaseException | None, _: object
    ) -> None:
        self._interrupts.clear()
        is_interrupted, is_cancelled = self._lost.is_set(), False
        if is_interrupted:
            if kind is not asyncio.CancelledError:
                # The block has ended before it was cancelled.
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(0)
            # If other code has cancelled the task, too, it stays cancelled.
            is_cancelled = self._task.uncancel() > self._cancellings
        loss = await self._leave(error)
        if loss and not is_cancelled and (kind is None or (is_interrupted and kind is asyncio.CancelledError)):
            raise loss


class Lock(Held[R]):
    """One or several locks that you hold."""

    def __init__(self, core: Core, reply: AcquireReply) -> None:
        super().__init__(core)
        self.session = reply["session"]
        """The session that holds the locks. It is a secret."""
        self.grants: list[LockGrant] = reply["locks"]
        """The locks, in the order of the request."""

    @property
    def token(self) -> int:
        """The fencing token of the first lock. Show it to what the lock protects: it must refuse a token that is
        smaller than one it has seen before.
        """
        return self.grants[0]["token"]

    def _holdings(self) -> list[str]:
        return [f"lock:{grant['lock']}:{grant['token']}:{self.session[-8:]}" for grant in self.grants]

    def _heartbeats(self) -> list[Call]:
        # A lock can be taken away by force while its session lives on, so each needs a heartbeat.
        body = {"session": self.session}
        return [Call("POST /v1/locks/{lock}/heartbeat", (grant["lock"],), body) for grant in self.grants]

    async def _end(self, core: Core) -> None:
        await core.change("POST /v1/sessions/end", body={"session": self.session})


class Hold(Held[R], LimitedWork[R]):
    """A share of the limits that is yours."""

    def __init__(self, core: Core, grant: HoldGrant) -> None:
        super().__init__(core)
        self.id = grant["id"]
        self._used: dict[str, int] = {}

    def report_usage(self, used: Mapping[str, int] | None = None, /, **units: int) -> None:
        """Reports what the work has really used in total, as in `report_usage(tokens=212)`.

        This never waits. When the hold is released, rate limits count these amounts instead of its costs. `weight`
        corrects the rules without a unit. A later report replaces the amounts of its units.
        """
        self._used = with_usage(self._used, {**(used or {}), **units})

    def _holdings(self) -> list[str]:
        return [f"hold:{self.id}"]

    def _heartbeats(self) -> list[Call]:
        return [Call("POST /v1/limiter/holds/heartbeat", body={"hold": self.id})]

    async def _leave(self, error: BaseException | None) -> WillowError | None:
        if isinstance(error, Signal):
            # Otherwise, the release would count as a success.
            self._signal = self._signal or error
        return await super()._leave(error)

    async def _end(self, core: Core) -> None:
        operation = "POST /v1/limiter/holds/release"
        body = {"hold": self.id, **({"used": self._used} if self._used else {})}
        if self._signal:
            try:
                await core.change(operation, body=body | self._signal._fields())
                return
            except RefusedError as error:
                if error.code not in ("INVALID_FIELD", "CHANGE_PENDING"):
                    raise
                core.warn_once(f"the server has refused a signal, so no limit adapts; it may need an upgrade: {error}")
        await core.change(operation, body=body)


async def wait_for(wait: float, ended: ErrorCode, take: Callable[[float], Awaitable[H]]) -> H:
    """Takes something, and waits for it for at most this time, in seconds. `ended` is the error if it is taken, but its
    lease has ended.

    This happens if the program stood still while it was first in the wait queue, for example because its computer
    slept. Then it waits again for the rest of the time.
    """
    end, left = now() + wait, wait
    while True:
        try:
            return await take(left)
        except RefusedError as error:
            if error.code != ended or left <= 0:
                raise
        left = max(end - now(), 0)
