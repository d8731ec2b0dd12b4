"""Sends the settle request that the slots of a worker share. The same request fetches their next items."""

from __future__ import annotations

import json
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol, cast

from ._clock import now
from ._core import Core, log
from ._event import Event
from ._failures import shortened
from ._policy import SETTLE_ITEM_BYTES
from ._retries import is_answer
from .errors import RefusedError, WillowError, refusal
from .types import Delivery, Settlement

if TYPE_CHECKING:
    from ._worker import Item

Taken = tuple[Delivery, float]
"""An item that no slot has started, and when its request was sent."""

SETTLE_PAUSE = 0.5
"""The pause between two tries to settle an item, in seconds."""

NEWER = {"output", "give_up"}
"""Parts of a settlement that older servers refuse."""

TOO_OLD = ("INVALID_FIELD", "CHANGE_PENDING")
"""How an older server, or a cluster during an upgrade, rejects a field that it does not support."""

OUTPUT_ERROR = "_willow_result_error"
"""The only field of an output that stands for one that cannot be stored."""


class Owner(Protocol):
    """The run of a worker."""

    def forget(self, item: Item[Any]) -> None: ...
    def complain(self, error: Exception) -> None: ...
    def fail(self, error: Exception) -> None: ...


@dataclass(eq=False)
class Ending:
    """A settlement that has no response yet."""

    settlement: Settlement
    item: Item[Any] | None
    """There is none if the work has never started."""
    next: Taken | None = None
    answered: Event = field(default_factory=Event)


class Settler:
    """Settles the items of one worker. `request` says how to dequeue the next ones."""

    def __init__(self, core: Core, queue: str, request: dict[str, Any], owner: Owner) -> None:
        self._core, self._queue, self._request, self._owner = core, queue, request, owner

    async def settle(self, endings: list[Ending], wanted: int) -> list[Taken]:
        """Sends settlements until a server answers, or until they no longer count. Returns the next items."""
        # With a request id of our own, a retry gets the recorded response, however late it comes.
        body: dict[str, Any] = {"items": [ending.settlement for ending in endings], "request_id": str(uuid.uuid4())}
        if wanted:
            body["next"] = self._request | ({"max_items": wanted} if wanted > 1 else {})
        while True:
            try:
                reply, sent = await self._core.lease("POST /v1/queues/{queue}/settle", self._queue, body=body)
                break
            except WillowError as error:
                if supported := without_hints(body, error):
                    body = supported
                elif len(endings) == 1 and (plain := without_newer(body["items"][0], error, self._owner.complain)):
                    body |= {"items": [plain], "request_id": str(uuid.uuid4())}
                elif not error.is_retryable or not await self._pause(endings):
                    if wanted and not is_answer(error):
                        self._core.give_back(body["request_id"], has_own_id=True)
                    raise
        for ending, result in zip(endings, reply["results"], strict=False):
            # No producer waits for the result of a cancelled item, and its delivery may have ended already.
            if ending.item and "error" in result and not ending.item._is_cancelled:
                log.warning("the result of the item %s came too late: %s", ending.item.id, refusal(result["error"]))
        return [(delivery, sent) for delivery in reply.get("next", [])]

    async def _pause(self, endings: list[Ending]) -> bool:
        """Waits before the next try. Returns whether there is one: a result counts as long as its lease lasts."""
        end = now() + SETTLE_PAUSE
        for item in (ending.item for ending in endings):
            if item and not (item.is_lost or await self._core.runtime.wait(item._lost, end - now()) or item.is_lost):
                return True
        return False


def unstarted(delivery: Delivery) -> Settlement:
    """Returns the settlement for an item whose work has not started. It costs neither an attempt nor quota."""
    return {"item": delivery["item"], "lease_token": delivery["lease_token"], "action": "release", "unstarted": True}


def size(settlement: Settlement) -> int:
    """Returns at least the bytes of a settlement in a request."""
    return len(json.dumps(settlement)) + 2 if "output" in settlement or "reason" in settlement else SETTLE_ITEM_BYTES


def output_error(error: Exception) -> dict[str, str]:
    """Returns the output that tells the producer why the real one is missing."""
    return {OUTPUT_ERROR: shortened(str(error))}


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


def without(fields: dict[str, Any], omitted: str) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if name != omitted}


def without_newer(
    settlement: Settlement, error: WillowError, complain: Callable[[Exception], None]
) -> Settlement | None:
    """Returns what to send after a refusal, if the server does not know a part, or the output is nested too deeply. The
    work still counts.
    """
    if not isinstance(error, RefusedError) or error.is_retryable or not settlement.keys() & NEWER:
        return None
    output = settlement.get("output")
    if "output" in settlement and not (isinstance(output, dict) and OUTPUT_ERROR in output):
        complain(error)
        return {**settlement, "output": output_error(error)}
    return cast(Settlement, {name: value for name, value in settlement.items() if name not in NEWER})
