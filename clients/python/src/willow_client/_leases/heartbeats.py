"""Renews the leases of a client together, in one call for each queue, and one for all other leases."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, Any

from .._calls.batching import BATCH, answers
from .._calls.core import Call
from .._policy import BATCH_MAX_CALLS
from .._transport.clock import now
from ..errors import RefusedError, WillowError

if TYPE_CHECKING:
    from .lease import Lease

Round = dict["Lease[Any]", list[Call]]
"""Leases that are renewed together, with their heartbeats."""

CALL_BYTES = 256
"""A heartbeat in a batch has fewer bytes than this, besides its path."""


class Heartbeats:
    """The leases of one client, in one process or event loop.

    When one of them is due, it takes along all that have used half of their interval. So they fall into step. Each
    lease still watches its own time, and sends its own heartbeat if the round brings it anything but a renewal.

    A round has only items of one queue, or no items at all, and the lease that is due sends it. So if the nodes of a
    queue are down, no other round waits for them.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self.leases: set[Lease[Any]] = set()

    async def renew(self, due: Lease[Any]) -> bool:
        """Renews a lease together with others. Returns false if it has to send its own heartbeat."""
        if not due._can_join_round() or not due._core.can_batch():
            return False
        with self._lock:
            sent = now()
            if sent < due._due:
                # Another round has just taken it along.
                return True
            round = self._collect(due, sent)
            if due not in round or sum(map(len, round.values())) < 2:
                return False
            for lease in round:
                lease._due = sent + lease._interval
        await send(due, round, sent)
        return True

    def _collect(self, due: Lease[Any], sent: float) -> Round:
        round: Round = {}
        count = size = 0
        max_bytes = due._core.support.max_bytes(due._core.servers.current)
        for lease in [due, *(self.leases - {due})]:
            is_eligible = lease._due - lease._interval / 2 <= sent < lease._until
            fits = lease._queue == due._queue and lease._core.space == due._core.space
            if is_eligible and fits and lease._can_join_round():
                calls = lease._heartbeats()
                count, size = count + len(calls), size + sum(len(call.path()) + CALL_BYTES for call in calls)
                if count > BATCH_MAX_CALLS or size > max_bytes:
                    # The rest makes another round.
                    break
                round[lease] = calls
        return round


async def send(due: Lease[Any], round: Round, sent: float) -> None:
    core = due._heartbeat_core(sent, min(lease._interval for lease in round))
    calls = [{"path": call.path(), "body": call.body} for calls in round.values() for call in calls]
    try:
        reply = await core.send(Call(BATCH, body={"calls": calls}))
        found = iter(answers(reply.body, len(calls)))
    except Exception as error:
        # `Core.transmit` has applied the batching policy to the response.
        is_temporary = is_transient(error)
        for lease in round:
            if is_temporary:
                lease._note_failure(error, sent)
            else:
                lease._renew_now()
        return
    for lease, heartbeats in round.items():
        own = [next(found) for _ in heartbeats]
        if all(status == 200 and isinstance(body, dict) and "expires_in_ms" in body for status, body in own):
            lease._prolong(sent, min(lease._note_renewal(body) for _, body in own))
        elif any(isinstance(body, dict) and body.get("code") == "ITEM_CANCELLED" for _, body in own):
            lease._note_cancelled()
        else:
            lease._renew_now()


def is_transient(error: Exception) -> bool:
    """Returns whether to retry a heartbeat. This does no harm, so it is retried if it is unknown whether this one
    worked.
    """
    if isinstance(error, RefusedError) and error.code in ("OUTCOME_UNKNOWN", "UNAUTHENTICATED"):
        # There may soon be a new token in its file.
        return True
    return isinstance(error, WillowError) and error.is_retryable
