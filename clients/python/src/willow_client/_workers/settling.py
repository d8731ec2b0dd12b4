"""Sends the settle request that the slots of a worker share. The same request fetches their next items."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Protocol, cast

from .._calls.batcher import chunked
from .._calls.core import Core, log, random_id
from .._calls.retries import is_definite_refusal
from .._leases.overload import SIGNAL_FIELDS
from .._policy import SETTLE_ITEM_BYTES, SETTLE_MAX_BYTES, SETTLE_MAX_ITEMS
from .._transport.clock import now
from .._transport.event import Event
from ..errors import RefusedError, ReplyError, WillowError, refusal
from ..types import Delivery, Settlement
from .failures import truncated
from .item import Item

Dequeued = tuple[Delivery, float]
"""An item that no slot has started, and when its request was sent."""

SETTLE_PAUSE = 0.5
"""The pause between two tries to settle an item, in seconds."""

NEWER = {"output", "give_up"}
"""Parts of a settlement that older servers refuse."""

DIAGNOSTICS = ("traceback", "progress", "logs")
"""Parts of a settlement that a worker sends by itself, and leaves out for older servers."""

TOO_OLD = ("INVALID_FIELD", "CHANGE_PENDING")
"""How an older server, or a cluster during an upgrade, rejects a field that it does not support."""

INVALID = (400, 403, 413, 422)
"""The statuses with which a server refuses a settlement although its lease may be valid."""

SIGNAL_SNOOZE_MS = 1000
"""The server's delay for a signal without `retry_after_ms`."""

OUTPUT_ERROR = "_willow_result_error"
"""The only field of an output that stands for one that cannot be stored."""


class SettleContext(Protocol):
    """The run of a worker."""

    def forget(self, item: Item[Any]) -> None: ...
    def warn_of_output(self, item: Item[Any], error: Exception) -> None: ...
    def fail(self, error: Exception) -> None: ...


@dataclass(eq=False)
class PendingSettlement:
    """A settlement that has no response yet."""

    settlement: Settlement
    item: Item[Any] | None
    """There is none if the work has never started."""
    next: Dequeued | None = None
    answered: Event = field(default_factory=Event)


class Settler:
    """Settles the items of one worker. `request` says how to dequeue the next ones."""

    def __init__(self, core: Core, queue: str, request: dict[str, Any], owner: SettleContext) -> None:
        self._core, self._queue, self._request, self._owner = core, queue, request, owner

    def change_request(self, fields: dict[str, Any]) -> None:
        self._request = self._request | fields

    async def settle(self, batch: list[PendingSettlement], wanted: int) -> list[Dequeued]:
        """Sends settlements until a server answers, or until they no longer count. Returns the next items."""
        # With a request id of our own, a retry gets the recorded response, however late it comes.
        body: dict[str, Any] = {"items": [pending.settlement for pending in batch], "request_id": random_id()}
        if wanted:
            body["next"] = self._request | ({"max_items": wanted} if wanted > 1 else {})
        while True:
            try:
                reply, sent = await self._core.lease("POST /v1/queues/{queue}/settle", self._queue, body=body)
                break
            except WillowError as error:
                if older := without_logs(body["items"], error) or for_older_server(body["items"], error):
                    body |= {"items": older, "request_id": random_id()}
                elif supported := without_hints(body, error):
                    body = supported
                elif len(batch) == 1 and (plain := without_newer(body["items"][0], error, batch[0].item, self._owner)):
                    body |= {"items": [plain], "request_id": random_id()}
                elif len(batch) == 1 and (failure := as_failure(body["items"][0], error, batch[0].item)):
                    body |= {"items": [failure], "request_id": random_id()}
                elif not error.is_retryable or not await self._pause(batch):
                    if wanted and not is_definite_refusal(error):
                        self._core.cancel_grant(body["request_id"], has_own_id=True)
                    raise
        for pending, settlement, result in zip(batch, body["items"], reply["results"], strict=False):
            if "error" in result:
                await self._note_refusal(settlement, pending.item, refusal(result["error"]))
            elif result.get("signal_ignored"):
                which = f"the adaptive limit {settlement['signal_rule']}" if "signal_rule" in settlement else ""
                self._core.warn_once(
                    f"a signal has only snoozed an item of the queue {self._queue}, which is not under "
                    f"{which or 'any adaptive limit'}; give its limit adaptive=True"
                )
        return [(delivery, sent) for delivery in reply.get("next", [])]

    async def _note_refusal(self, settlement: Settlement, item: Item[Any] | None, error: RefusedError) -> None:
        """Handles the refusal of a single settlement in a request that has succeeded."""
        # For these items, the end of the delivery is no news.
        if not item or item._is_cancelled or item._has_timed_out:
            return
        if error.problem.get("status") not in INVALID:
            item._warn("the result of the item %s came too late (%s): %s", error)
            return
        # During an upgrade, a cluster still has the smaller bound for outputs.
        plain = without_newer(settlement, error, item, self._owner) if field_of(error) == "output" else None
        if other := plain or as_failure(settlement, error, item):
            # A failure here must not lose the next items.
            with contextlib.suppress(WillowError):
                await self.settle([PendingSettlement(other, item)], 0)
        else:
            item._warn("the item %s cannot be settled, so it will be redelivered (%s): %s", error)

    async def _pause(self, batch: list[PendingSettlement]) -> bool:
        """Waits before the next try. Returns whether there is one: a result counts as long as its lease lasts."""
        end = now() + SETTLE_PAUSE
        for item in (pending.item for pending in batch):
            if item and not (item.is_lost or await self._core.runtime.wait(item._lost, end - now()) or item.is_lost):
                return True
        return False


def unstarted(delivery: Delivery) -> Settlement:
    """Returns the settlement for an item whose work has not started. It costs neither an attempt nor quota."""
    return {"item": delivery["item"], "lease_token": delivery["lease_token"], "action": "release", "unstarted": True}


def as_failure(settlement: Settlement, error: WillowError, item: Item[Any] | None) -> Settlement | None:
    """Returns the failure that replaces an invalid settlement. Otherwise, the item would wait for its lease to end."""
    if not item or not isinstance(error, RefusedError) or error.problem.get("status") not in INVALID:
        return None
    action = settlement["action"]
    reason = truncated(f"the server refused the {action}: {error}")
    failure: Settlement = {
        "item": item.id,
        "lease_token": settlement["lease_token"],
        "action": "nack",
        "reason": reason,
    }
    if settlement.get("give_up"):
        failure["give_up"] = True
    if action == "nack" and settlement.keys() <= failure.keys():
        return None
    item._warn("the attempt of the item %s fails (%s), because the server refused its %s: %s", action, error)
    return failure


def size(settlement: Settlement) -> int:
    """Returns at least the bytes of a settlement in a request."""
    is_small = settlement.keys().isdisjoint(("output", "reason", "used", "pause_key", "signal", *DIAGNOSTICS))
    return SETTLE_ITEM_BYTES if is_small else len(json.dumps(settlement)) + 2


def parts(batch: list[PendingSettlement]) -> Iterator[list[PendingSettlement]]:
    """Splits settlements into requests that every server accepts."""
    return chunked(batch, lambda pending: size(pending.settlement), SETTLE_MAX_ITEMS, SETTLE_MAX_BYTES)


def output_error(error: Exception) -> dict[str, str]:
    """Returns the output that tells the producer why the real one is missing."""
    return {OUTPUT_ERROR: truncated(str(error))}


def without_logs(settlements: list[dict[str, Any]], error: WillowError) -> list[dict[str, Any]] | None:
    """Returns the settlements without their logs, if a server or a proxy may have rejected the request for those."""
    if isinstance(error, RefusedError) and field_of(error) == "output":
        return None
    is_too_old = isinstance(error, RefusedError) and error.code in TOO_OLD
    # After any other rejection, each settlement is first sent alone.
    if not is_too_old and (error.is_retryable or len(settlements) > 1):
        return None
    return [without(end, "logs") for end in settlements] if any("logs" in end for end in settlements) else None


def for_older_server(settlements: list[dict[str, Any]], error: WillowError) -> list[dict[str, Any]] | None:
    """Returns what to send instead if the server does not support diagnostics, signals, usage or snoozing."""
    if not isinstance(error, RefusedError) or error.code not in TOO_OLD or field_of(error) == "output":
        return None
    plain = [without(settlement, *DIAGNOSTICS) for settlement in settlements]
    if plain != settlements:
        return plain
    if any("signal" in settlement for settlement in settlements):
        log.warning("the server has refused a signal, so no limit adapts; it may need an upgrade: %s", error)
        return [without_signal(settlement) for settlement in settlements]
    plain = [without(settlement, "used", "pause_key") for settlement in settlements]
    plain = [end | {"action": "nack", "reason": "snoozed"} if end["action"] == "snooze" else end for end in plain]
    if plain == settlements:
        return None
    log.warning("usage is ignored and a snooze costs an attempt until you upgrade the server: %s", error)
    return plain


def without_signal(settlement: dict[str, Any]) -> dict[str, Any]:
    delay = {"delay_ms": settlement.get("retry_after_ms", SIGNAL_SNOOZE_MS)} if settlement["action"] == "snooze" else {}
    return delay | without(settlement, *SIGNAL_FIELDS)


def field_of(error: RefusedError) -> str:
    """Returns the name of the refused field, without its path."""
    return error.problem.get("field", "").rsplit(".", 1)[-1]


def without_hints(body: dict[str, Any], error: WillowError) -> dict[str, Any] | None:
    """Returns the request without `unstarted` and `next.prefetch`, if the server may have rejected it for those.

    The request id stays: the server ignores both when it recognizes a retry, and an earlier attempt may have succeeded.
    """
    if not isinstance(error, RefusedError) or error.code not in TOO_OLD:
        return None
    plain = body | {"items": [without(settlement, "unstarted") for settlement in body["items"]]}
    if "next" in body:
        plain["next"] = without(body["next"], "prefetch")
    return plain if plain != body else None


def without(fields: dict[str, Any], *omitted: str) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if name not in omitted}


def without_newer(
    settlement: Settlement, error: WillowError, item: Item[Any] | None, owner: SettleContext
) -> Settlement | None:
    """Returns what to send after a refusal, if the server does not know a part, or the output is nested too deeply. The
    work still counts.
    """
    # A proxy rejects a large body without a Willow error code.
    is_refused = isinstance(error, RefusedError) or (isinstance(error, ReplyError) and "status 413" in str(error))
    if not is_refused or error.is_retryable or not settlement.keys() & NEWER:
        return None
    output = settlement.get("output")
    if item and "output" in settlement and not (isinstance(output, dict) and OUTPUT_ERROR in output):
        owner.warn_of_output(item, error)
        return {**settlement, "output": output_error(error)}
    return cast(Settlement, {name: value for name, value in settlement.items() if name not in NEWER})
