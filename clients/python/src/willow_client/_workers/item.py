"""The item that the function of a worker gets."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Any

from .._calls.core import Call, Core, log
from .._calls.methods import R, both
from .._leases.lease import CANCELLED, LONG_LEASE
from .._leases.overload import LimitedWork
from .._leases.usage import with_usage
from .._transport.clock import now
from ..errors import AttemptTimeoutError, LeaseLostError, RefusedError, refusal
from ..types import Delivery, Id, JobFailure, KeyValues, SettleAction, Settlement
from .failures import truncated
from .logs import LogTail
from .outcomes import TIMED_OUT, Snooze
from .outputs import as_output

MAX_CHECKPOINT = 64 * 1024
"""How many bytes of JSON a checkpoint can have."""


class Item(LimitedWork[R]):
    """An item that your function works on. The client renews its lease until the function returns."""

    def __init__(self, core: Core, queue: str, delivery: Delivery) -> None:
        super().__init__(core)
        self._queue = queue
        self.delivery = delivery
        """Everything that the server says about it."""
        self._progress: str | None = None
        """What the server does not know yet."""
        self._checkpoint = delivery.get("checkpoint")
        self._used: dict[str, int] = {}
        self._snooze: Snooze | None = None
        self._is_running = False
        """Whether the function has been called for it, and has not returned."""
        self._is_abandoned = False
        """Whether a stopping worker has released it although the function still ran."""
        self._logs = LogTail()
        """In a batch, the first item has the logs of all."""
        timeout_ms = delivery.get("timeout_in_ms")
        self._deadline = None if timeout_ms is None else now() + timeout_ms / 1000
        self._is_capped = timeout_ms is not None and timeout_ms <= delivery["expires_in_ms"]
        """Whether the lease ends with the maximum runtime, so that no heartbeat can extend it."""

    @property
    def id(self) -> Id:
        return self.delivery["item"]

    @property
    def key_values(self) -> KeyValues:
        """The key values of its channel."""
        return self.delivery["key_values"]

    @property
    def data(self) -> Any:
        """Its data, if it is JSON. Other data is in `content`."""
        return self.delivery.get("data")

    @property
    def content(self) -> bytes | None:
        """Its data, if it is bytes and not JSON. It is empty for an item without data."""
        return None if "data" in self.delivery else base64.b64decode(self.delivery.get("data_base64", ""))

    @property
    def token(self) -> int:
        """The fencing token of this delivery. It is larger for each delivery of the item."""
        return int(self.delivery["lease_token"].split("-")[0])

    @property
    def traceparent(self) -> str | None:
        """The trace to which the work belongs, for OpenTelemetry."""
        return self.delivery.get("traceparent")

    @property
    def attempt(self) -> int:
        """How many times it was delivered, including this time."""
        return self.delivery["attempt"]

    @property
    def is_last_attempt(self) -> bool:
        """Whether it becomes a dead letter if this attempt fails. With an older server, this is always false."""
        return self.delivery.get("last_attempt", False)

    @property
    def failure(self) -> JobFailure | None:
        """The dead letter that this item reports, if the server has enqueued it for an `on_failure`."""
        return self.delivery.get("failure")

    @property
    def costs(self) -> Mapping[str, int]:
        """What it counts under rules with a unit, such as `{"tokens": 1500}`."""
        return self.delivery.get("costs", {})

    @property
    def group(self) -> KeyValues | None:
        """The key values of its item group."""
        return self.delivery.get("group")

    @property
    def group_index(self) -> int | None:
        """Its index in that group."""
        return self.delivery.get("group_index")

    @property
    def after_groups(self) -> list[KeyValues]:
        """The item groups that it has waited for. Read their results with `client.item_group(…).results()`."""
        return self.delivery.get("after_groups", [])

    @property
    def checkpoint(self) -> Any:
        """The last state that this attempt or an earlier one has saved, or `None`."""
        return self._checkpoint

    @property
    def last_progress(self) -> str | None:
        """The last progress that an earlier attempt has reported."""
        return self.delivery.get("last_progress")

    @property
    def time_left(self) -> float | None:
        """The seconds until this attempt exceeds its maximum runtime, if it has one. Pass it as the timeout of blocking
        calls, because Python cannot interrupt a thread.
        """
        return None if self._deadline is None else max(self._deadline - now(), 0)

    def report_usage(self, used: Mapping[str, int] | None = None, /, **units: int) -> None:
        """Reports what this attempt has really used in total, as in `report_usage(tokens=212)`.

        This never waits. When the attempt ends, rate limits count these amounts instead of the item's costs. `weight`
        corrects the rules without a unit. A later report replaces the amounts of its units.
        """
        self._used = with_usage(self._used, {**(used or {}), **units})

    def snooze(self, seconds: float, *, pause_key: str | None = None) -> None:
        """Snoozes the item when the function returns, instead of completing it. See `Snooze`."""
        self._snooze = Snooze(seconds, pause_key=pause_key)

    @both
    async def save_checkpoint(self, state: object) -> None:
        """Saves a state of at most 64 KiB of JSON, which the next attempt gets as `checkpoint`.

        It returns when the server has stored the state. If the attempt has ended, the error is a `LeaseLostError`.
        """
        try:
            checkpoint = as_output(state, MAX_CHECKPOINT)
        except ValueError as error:
            raise ValueError(f"cannot save the checkpoint: {error}; store it elsewhere, and save its address") from None
        # A worker that is only stopping still has the item, and has most reason to save its state.
        if isinstance(loss := self._loss(), LeaseLostError):
            raise loss
        body = {"items": [self._settlement("extend") | {"checkpoint": checkpoint}]}
        [result] = (await self._core.change("POST /v1/queues/{queue}/settle", self._queue, body=body))["results"]
        if result.get("status") == "cancelled":
            self._note_cancelled()
            raise LeaseLostError(CANCELLED)
        if "error" in result:
            loss = self._loss_error(str(refusal(result["error"])))
            self._interrupt(loss)
            raise loss
        self._checkpoint = checkpoint

    def report(self, progress: str) -> None:
        """Shows people how far the work is, such as `40%`, or a link to its log.

        Call this as often as you like: it never waits, and only the newest text is sent, about once a second.
        """
        self._progress = truncated(str(progress))
        self._has_new_progress = True

    def _settlement(self, action: SettleAction) -> Settlement:
        """Returns a settlement with everything that the function has reported."""
        settlement: Settlement = {"item": self.id, "lease_token": self.delivery["lease_token"], "action": action}
        if (progress := self._progress) is not None:
            settlement["progress"] = progress
        if self._used and action != "extend":
            settlement["used"] = self._used
        return settlement

    @property
    def _has_timed_out(self) -> bool:
        return isinstance(self._loss(), AttemptTimeoutError)

    def _loss_error(self, why: str) -> LeaseLostError:
        if (self._is_capped and now() >= self._until) or self.time_left == 0:
            return AttemptTimeoutError(f"{TIMED_OUT}; stop the work, or raise max_runtime_ms")
        return super()._loss_error(why)

    def _note_renewal(self, reply: Mapping[str, Any]) -> float:
        # The server shortens a lease only for a timeout or for preemption.
        if self._deadline is not None and reply["expires_in_ms"] < self.delivery["expires_in_ms"]:
            self._is_capped = not reply.get("wanted_back", False)
        return super()._note_renewal(reply)

    def _note_lease(self, sent: float, left: float) -> None:
        super()._note_lease(sent, left)
        if self._is_capped:
            # Otherwise, heartbeats would become ever more frequent as the deadline approaches.
            self._interval = min(self.delivery["expires_in_ms"] / 1000, LONG_LEASE) / 3
            self._due = sent + self._interval

    def _context(self) -> str:
        """Describes it for the log."""
        return f"queue {self._queue}, key values {self.key_values}, attempt {self.attempt}"

    def _warn(self, message: str, *arguments: object, error: BaseException | None = None) -> None:
        """Logs a message whose first two placeholders are the id and the context, which are also structured fields."""
        fields = {
            "willow_queue": self._queue,
            "willow_item": self.id,
            "willow_key_values": self.key_values,
            "willow_attempt": self.attempt,
        }
        log.warning(message, self.id, self._context(), *arguments, exc_info=error, extra=fields, stacklevel=2)

    def _warn_lost(self, error: Exception) -> None:
        self._warn("the item %s is lost, so it will be redelivered (%s): %s", error)

    def _holdings(self) -> list[str]:
        return [f"item:{self.id}"]

    def _inherited_key_values(self) -> KeyValues:
        return self.key_values

    def _heartbeats(self) -> list[Call]:
        body = {"lease_token": self.delivery["lease_token"]}
        return [Call("POST /v1/queues/{queue}/items/{item}/extend", (self._queue, self.id), body)]

    def _can_join_round(self) -> bool:
        return self._progress is None and super()._can_join_round()

    async def _renew(self, core: Core) -> float:
        body = {"lease_token": self.delivery["lease_token"]}
        if (progress := self._progress) is not None:
            result: Mapping[str, Any] = {}
            news = body | {"item": self.id, "action": "extend", "progress": progress}
            try:
                reply = await core.repeatable("POST /v1/queues/{queue}/settle", self._queue, body={"items": [news]})
                result = reply["results"][0]
            except RefusedError as error:
                # An older server does not know this. The lease matters more.
                if error.is_retryable:
                    raise
            if self._progress is progress:
                self._progress = None
            if result.get("status") == "cancelled":
                self._note_cancelled()
                raise LeaseLostError(CANCELLED)
            if "expires_in_ms" in result:
                return self._note_renewal(result)
        return await super()._renew(core)
