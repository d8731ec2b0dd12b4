"""Renews the lease of a lock, a hold or an item, and detects its loss."""

from __future__ import annotations

import os
import threading
from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .._calls.core import Call, Core
from .._calls.methods import R, SubClient, both
from .._calls.retries import QUEUED_PAUSE
from .._transport.clock import now
from .._transport.event import Event
from ..errors import LeaseLostError, NoAnswerError, RefusedError, WillowError
from ..types import KeyValues
from .heartbeats import Heartbeats, is_transient

TRIES = 6
"""A heartbeat may spend at most 1/6 of the lease on one of several servers. The first heartbeat is sent after a third
of the lease. So if two servers hang, there is still time to ask a third one.
"""

LONG_LEASE = 180.0
"""A longer lease is renewed as often as one of this many seconds. So you hear within a minute if it was taken away."""

POLL_PAUSE = 1.0
"""How often to look at the clock, in seconds. A timer would not count the time during which the computer slept."""

LAGS_PER_CALL = 10
"""A timer takes two iterations of the event loop, and a request up to 20. So a request is late by so many lags."""

SUSPENDED = "this program did not renew it in time, because it was suspended. The machine may have slept"
LOOP_BLOCKED = (
    "this program did not renew it in time, because its event loop was blocked, or the machine slept. Move blocking "
    "work into asyncio.to_thread"
)
SLOW_ITERATION = 0.1
"""An iteration of the event loop that takes longer, in seconds, is named as a cause of a failed heartbeat."""
SLOW_SHARE = 0.05
"""So is a lag since the last renewal, if it is also longer than this share of the time between two heartbeats."""
CLOSED = "the client was closed"
CANCELLED = "it was cancelled, so stop"


class Lease(SubClient[R]):
    """Is renewed in the background until it is stopped or lost.

        acquire ──► valid until sent + lease, by the clock of this computer
                      │ every lease/3: heartbeat ──► valid until sent + lease again
                      │ refused (it ended, or was taken away by force), or no response until then
                      ▼
                    lost, at the latest when the server may give it to another client

    The time is counted from before a request is sent. So this side never believes in a lease for longer than the server
    does.
    """

    def __init__(self, core: Core) -> None:
        super().__init__(core)
        self._process = os.getpid()
        self._queue = ""
        """Only an item has one."""
        self._until = 0.0
        """Until when it is certainly valid."""
        self._due = 0.0
        """When to send the next heartbeat."""
        self._interval = 0.0
        """The time between two heartbeats, in seconds."""
        self._lag = 0.0
        """The longest time by which a timer of the event loop was late since the last renewal, in seconds."""
        self._stall_reason = LOOP_BLOCKED if core.runtime.is_asyncio else SUSPENDED
        self._loss_reason = self._stall_reason
        """Why it is lost, if its time ends now."""
        self._is_urgent = False
        """Whether it has to send a heartbeat of its own at once."""
        self._woken = Event()
        self._renewal_claim = threading.Lock()
        """Taken for good when something begins to renew the lease."""
        self._stopped = Event()
        self._lost = Event()
        self._cause: WillowError | None = None
        self._interrupts: list[Callable[[], object]] = []
        self._has_new_progress = False
        """Whether the next heartbeat has progress to report. Then it is sent within `POLL_PAUSE`."""
        self._is_wanted_back = False
        self._is_cancelled = False
        """Whether the work was cancelled."""

    @abstractmethod
    def _heartbeats(self) -> list[Call]:
        """Returns the calls that renew it."""

    async def _renew(self, core: Core) -> float:
        """Sends its heartbeats. Returns how long the lease lasts from then on, in seconds."""
        return min([self._note_renewal(await core.call(call)) for call in self._heartbeats()])

    def _can_join_round(self) -> bool:
        """Returns whether it can be renewed together with other leases."""
        return not (self._is_urgent or self._has_new_progress or self._has_no_heartbeats())

    def _has_no_heartbeats(self) -> bool:
        return self._is_cancelled or self._stopped.is_set()

    @abstractmethod
    def _holdings(self) -> list[str]:
        """Returns its names in the header `Willow-Within`."""

    def _inherited_key_values(self) -> KeyValues | None:
        """Returns its key values, if tasks that begin within it are within it, too."""
        return None

    def _belongs_to(self, space: str, servers: Sequence[str]) -> bool:
        """Returns whether it is a lease in this space of the cluster that has these servers."""
        return self._core.space == space and not set(self._core.servers.urls).isdisjoint(servers)

    def _note_renewal(self, reply: Mapping[str, Any]) -> float:
        """Returns how long the lease lasts after this response, in seconds."""
        self._is_wanted_back = reply.get("wanted_back", False)
        return float(reply["expires_in_ms"]) / 1000

    async def _begin(self, sent: float, left: float) -> None:
        """Notes a lease that a response has given for this time. `sent` is when its request was sent."""
        if now() - sent > left / 3:
            # After a long wait, it is unknown when the lease began. A heartbeat gives it a known start.
            sent, left = await self._renew_first(left)
        self._note_lease(sent, left)

    def _note_lease(self, sent: float, left: float) -> None:
        self._until, self._interval, self._loss_reason = sent + left, min(left, LONG_LEASE) / 3, self._stall_reason
        self._due, self._lag = sent + self._interval, 0

    def _renew_in_background(self) -> None:
        """Renews it from now on. Only the first call counts."""
        if self._renewal_claim.acquire(blocking=False):
            try:
                self._core.runtime.start(self._run_renewal(), must_end=False)
            except RuntimeError:
                self._renewal_claim.release()
                raise

    async def _renew_first(self, left: float) -> tuple[float, float]:
        """Returns when the heartbeat was sent, and how long the lease lasts from then on."""
        until = now() + min(left, self._core.timeout)
        while True:
            sent = now()
            try:
                core = self._core.changed(lease_end=sent + left) if self._stays_on_loop else self._core
                return sent, await self._renew(core.untraced())
            except WillowError as error:
                # The server may just restart.
                may_try_again = is_transient(error) and now() < until
                if not may_try_again or await self._core.runtime.wait(self._lost, min(left / 10, QUEUED_PAUSE)):
                    raise

    async def _run_renewal(self) -> None:
        if self._stopped.is_set():
            return
        why, heartbeats = CLOSED, self._core.runtime.local(Heartbeats)
        heartbeats.leases.add(self)
        try:
            with self._stopped.waking(self._wake):
                why = await self._renew_until_lost(heartbeats)
        finally:
            heartbeats.leases.discard(self)
            if not self._has_no_heartbeats():
                self._interrupt(self._loss_error(why))

    async def _renew_until_lost(self, heartbeats: Heartbeats) -> str:
        """Returns why it is lost, or nothing if it was stopped or cancelled."""
        while True:
            woken = self._woken = Event()
            if not (self._is_urgent or self._has_no_heartbeats()):
                await self._pause(woken)
            if self._has_no_heartbeats():
                return ""
            sent = now()
            if sent >= self._until:
                return await self._with_blocked_loop(self._loss_reason)
            if not (sent >= self._due or self._has_new_progress or self._is_urgent):
                continue
            with self._core.runtime.measuring_lag(self._note_lag):
                if await heartbeats.renew(self):
                    continue
            self._has_new_progress = self._is_urgent = False
            self._due = sent + self._interval
            try:
                with self._core.runtime.measuring_lag(self._note_lag):
                    left = await self._renew(self._heartbeat_core(sent, self._interval))
                self._prolong(sent, left)
            except Exception as error:
                if isinstance(error, RefusedError) and error.code == "ITEM_CANCELLED":
                    self._note_cancelled()
                if not is_transient(error):
                    return await self._with_blocked_loop(str(error))
                self._note_failure(error, sent)

    async def _pause(self, woken: Event) -> None:
        began = now()
        pause = max(min(min(self._due, self._until) - began, POLL_PAUSE), 0)
        await self._core.runtime.wait(woken, pause)
        if self._core.runtime.is_asyncio:
            lag = now() - began - pause
            self._note_lag(lag)
            if self._stays_on_loop and LAGS_PER_CALL * lag > self._interval / 2:
                # The heartbeat will be slow, so it has to start early.
                self._due = min(self._due, now())

    def _note_lag(self, lag: float) -> None:
        self._lag = max(self._lag, lag)

    @property
    def _stays_on_loop(self) -> bool:
        """Whether its heartbeats need the event loop, however busy that is."""
        return self._core.runtime.is_asyncio and not self._core.runtime.has_side_loop

    async def _with_blocked_loop(self, why: str) -> str:
        """Adds that the event loop is or was blocked, if so. The server is then probably not at fault."""
        if not self._core.runtime.is_asyncio or why == self._stall_reason or now() < self._until:
            return why
        began = now()
        await self._core.runtime.yield_to_loop()
        took = now() - began
        if took > SLOW_ITERATION:
            return f"{why}; the event loop was blocked for {took:.1f} s at a time"
        # The program may have stopped its blocking work because it saw `is_lost`.
        if self._lag > max(SLOW_ITERATION, SLOW_SHARE * self._interval):
            return f"{why}; the event loop was blocked, so its timers were up to {self._lag:.1f} s late"
        return why

    def _heartbeat_core(self, sent: float, interval: float) -> Core:
        """Returns the client for a heartbeat. A connection can hang for ever, so there must be time for another one."""
        core, delay = self._core.untraced(), LAGS_PER_CALL * self._lag
        attempt_timeout = min(3 * interval / TRIES, core.attempt_timeout)
        if self._stays_on_loop:
            core, delay = core.changed(lease_end=self._until), 0
        elif core.runtime.has_side_loop and delay > attempt_timeout / 2:
            core, delay = core.changed(uses_side_loop=True), 0
        # The time in which the event loop is blocked does not count against the server.
        limit = max(min(self._interval + delay, self._until - sent), 0.001)
        return core.changed(timeout=limit, attempt_timeout=attempt_timeout + delay)

    def _prolong(self, sent: float, left: float) -> None:
        if now() < self._until:
            self._note_lease(sent, left)
        else:
            # The response was late, so `is_lost` was true for a moment.
            self._loss_reason = self._stall_reason

    def _note_failure(self, error: Exception, sent: float) -> None:
        # A timeout was pause enough, and its cause may be a blocked event loop.
        since = sent if isinstance(error, NoAnswerError) else now()
        # This allows several tries in the rest of the lease, but does not overload a server in trouble.
        self._loss_reason, self._due = str(error), since + max(0.3 * self._interval, 0.01)
        self._wake()

    def _note_cancelled(self) -> None:
        """Tells the work to stop. No heartbeat follows, because it would let the next item begin beside this work."""
        # A second interrupt would end an async function while it cleans up.
        if not self._is_cancelled:
            self._is_cancelled = True
            self._interrupt(LeaseLostError(CANCELLED))
            self._wake()

    def _renew_now(self) -> None:
        self._is_urgent = True
        self._wake()

    def _wake(self) -> None:
        self._woken.set()

    def _interrupt(self, cause: WillowError) -> None:
        self._cause = self._cause or cause
        self._lost.set()
        for interrupt in list(self._interrupts):
            interrupt()

    @property
    def _belongs_to_parent(self) -> bool:
        """Whether this process was forked from the one that has the lease, and renews it."""
        return os.getpid() != self._process

    def _loss(self) -> WillowError | None:
        """Returns why you must stop, if you must. This looks at the clock, because what renews the lease may have stood
        still together with you.
        """
        if self._belongs_to_parent:
            return lost("it belongs to the process from which this one was forked. Take it again in this process")
        if self._cause or self._stopped.is_set() or now() < self._until:
            return self._cause
        return self._loss_error(self._stall_reason)

    def _loss_error(self, why: str) -> LeaseLostError:
        return lost(why)

    @property
    def is_lost(self) -> bool:
        """Whether you must stop, because another client may have it now, or has cancelled the item."""
        return self._loss() is not None

    @property
    def is_wanted_back(self) -> bool:
        """Whether others need the capacity that this has borrowed. Then save your work and end it, because the lease is
        not renewed any longer.
        """
        return self._is_wanted_back

    def check(self) -> None:
        """Raises an error if you must stop. Call it between the steps of your work."""
        if loss := self._loss():
            raise loss

    @both
    async def wait_until_lost(self, seconds: float | None = None) -> bool:
        """Waits until you must stop, for at most this time. Returns whether you must."""
        return self.is_lost or await self._core.runtime.wait(self._lost, seconds) or self.is_lost


def lost(why: str) -> LeaseLostError:
    return LeaseLostError(f"another client may have taken over, so stop immediately: {why}")
