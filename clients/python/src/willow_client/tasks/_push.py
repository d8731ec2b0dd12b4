"""Runs a job that `willow item work --url` has pushed, and turns its settlement into an HTTP response."""

from __future__ import annotations

import asyncio
import json
import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote

from .._calls.core import Core
from .._calls.methods import R, both
from .._client import AsyncClient
from .._leases.lease import lost
from .._workers.item import Item
from .._workers.outcomes import TIMED_OUT
from ..errors import AttemptTimeoutError
from ..types import Settlement
from ._delivery import BatchJobRun, JobWorker
from ._dispatcher import Dispatcher
from ._job import Decline
from ._registration import Registration

if TYPE_CHECKING:
    from ._task import Task

REQUIRED = {
    "queue": str,
    "item": str,
    "key_values": dict,
    "attempt": int,
    "priority": int,
    "age_ms": int,
    "expires_in_ms": int,
}
"""The fields of a delivery that every job needs."""


class Response(NamedTuple):
    """The response to a pushed job. A view of Flask or a Cloud Function can return it as it is."""

    body: bytes
    status: int
    headers: dict[str, str]


class PushedItem(Item[R]):
    """The pushing worker holds and renews its lease."""

    def __init__(self, core: Core, delivery: Any) -> None:
        super().__init__(core, delivery["queue"], delivery | {"lease_token": ""})
        self._until = self._deadline or math.inf

    @both
    async def save_checkpoint(self, state: object) -> None:
        task = self.key_values["task"]
        self._core.warn_once(f"a handler cannot store checkpoints, so a retry of the task {task} starts over")


class Unregistered(Registration):
    """A handler is no registered worker, so the server does not tell it about other versions."""

    async def current_other_fields(self, core: Core, task: str) -> list[str]:
        core.warn_once(f"the merge {task} drops fields of its results that it does not know")
        return []


class PushRun(BatchJobRun):
    """Runs jobs as a worker does, without dequeuing or settling them."""

    def __init__(self, client: AsyncClient, registration: Unregistered) -> None:
        function = Dispatcher(client, registration, None).function()
        super().__init__(JobWorker(client._core, "", function, 1, 0, 0, {}, "none"), {}, None)

    async def respond(self, delivery: Mapping[str, Any], task: Task[..., Any] | None) -> Response:
        item: PushedItem[Any] = PushedItem(self._item_core, delivery)
        if task is None:
            reason = f"it has no task {item.key_values.get('task')} in the queue {item._queue}"
            return response_to(self._decline(item, Decline(reason, None)))
        timer = None
        if self._core.runtime.is_asyncio and (left := item.time_left) is not None:
            timer = asyncio.get_running_loop().call_later(left, item._interrupt, AttemptTimeoutError(TIMED_OUT))
        try:
            return response_to((await self._work_on_batch([item]))[0] if task._batch else await self._work_on(item))
        finally:
            if timer:
                timer.cancel()
            # A thread that still runs learns this from `job.check()`.
            item._interrupt(lost("the request has ended"))


def parse_delivery(body: bytes) -> dict[str, Any]:
    delivery = json.loads(body)
    for name, kind in REQUIRED.items():
        if not (isinstance(delivery, dict) and isinstance(delivery.get(name), kind)):
            raise ValueError(f"the field {name} is missing or invalid")
    return dict(delivery)


def response_to(end: Settlement) -> Response:
    headers = {"Willow-Used": ", ".join(f"{unit}={n}" for unit, n in end["used"].items())} if "used" in end else {}
    if end["action"] == "ack":
        body = json.dumps(end["output"], ensure_ascii=False).encode() if "output" in end else b""
        return Response(body, 200, headers | {"Content-Type": "application/json"})
    status, outcome = outcome_of(end)
    # The first line is the reason.
    lines = [" ".join(end.get("reason", "").splitlines()), end.get("traceback")]
    return text_response(status, "\n".join(filter(None, lines)), headers | outcome)


def outcome_of(end: Settlement) -> tuple[int, dict[str, str]]:
    """Returns the status and headers of anything but a success."""
    if end["action"] == "decline":
        schema = {"Willow-Input-Schema": end["input_schema"]} if "input_schema" in end else {}
        return 422, {"Willow-Decline": "true"} | schema
    if end.get("give_up"):
        return 422, {"Willow-Give-Up": "true"}
    if end["action"] == "nack":
        return 500, {"Retry-After": seconds(end["delay_ms"])} if "delay_ms" in end else {}
    if "signal" in end:
        delay = {"Retry-After": seconds(end["retry_after_ms"])} if "retry_after_ms" in end else {}
        rule = {"Willow-Signal-Rule": quote(end["signal_rule"], safe="")} if "signal_rule" in end else {}
        return 429 if end["signal"] == "overloaded" else 503, {"Willow-Signal": end["signal"]} | delay | rule
    pause = {"Willow-Pause-Key": quote(end["pause_key"], safe="")} if "pause_key" in end else {}
    # A release is a snooze without a delay.
    return 409, {"Willow-Snooze": seconds(end.get("delay_ms", 0))} | pause


def seconds(ms: int) -> str:
    return f"{ms // 1000}.{ms % 1000:03}".rstrip("0").rstrip(".")


def text_response(status: int, text: str, headers: Mapping[str, str] = {}) -> Response:
    return Response(text.encode(errors="replace"), status, {"Content-Type": "text/plain; charset=utf-8", **headers})
