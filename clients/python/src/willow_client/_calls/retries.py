"""Says when a call is sent again."""

from __future__ import annotations

import contextlib
import json
import random
from dataclasses import dataclass

from .._transport.clock import now
from .._transport.runtime import Reply
from ..errors import NoAnswerError, RefusedError, ReplyError, ServerError, WillowError, refusal

WAIT_PAUSE = 0.1
"""The shortest time between two calls of the same wait, in seconds, in case a server says at once that the call still
waits.
"""

QUIET_TIME = 9.0
"""If a call that waits breaks after this time, it was not in trouble before, in seconds. Some proxies end all long
calls. Servers without a leader answer within 8 s.
"""

QUEUED_PAUSE = 2.0
"""The longest pause between two attempts of a waiting call, in seconds. Servers keep its position for 15 s, but
others go first in the meantime.
"""

WARN_AFTER = 15.0
"""This is longer than a server needs to restart, in seconds."""


@dataclass(frozen=True)
class RetryPolicy:
    """Says when a call is retried: only if the error may be temporary, and never if the retry could do the work
    twice.

    Before each retry, the client waits a random time up to a bound that doubles, or as long as the server asks for.
    With several servers, it tries each once before it waits. Then the shortest time counts that one of them has asked
    for.
    """

    attempts: int = 5
    """How often to send a call. With 1, the client never retries one."""
    first_delay: float = 0.05
    """Longest first delay, in seconds."""
    max_delay: float = 2.0
    """Longest delay, in seconds. If all servers ask for a longer one, the call fails."""
    patience: float = 15.0
    """How long a call is retried while the cluster has no leader, or while one of several servers cannot be reached,
    in seconds. The number of attempts does not matter then.

    A waiting call is retried until its wait ends.
    """


class Failure(Exception):
    """A failed attempt."""

    def __init__(self, error: WillowError, *, is_unsent: bool = False, retry_after: float = 0) -> None:
        self.error = error
        self.is_unsent = is_unsent
        """Nothing was sent, so the call had no effect."""
        self.retry_after = retry_after
        """How long a server or a proxy asks to wait."""

    @property
    def repeats(self) -> str:
        if isinstance(self.error, RefusedError):
            return self.error.repeats
        return "Broken" if isinstance(self.error, ServerError) else "Never"


class Attempts:
    """Counts the attempts of one call, and says when there is another one.

    If a call waits, and a server has had it, it has a position in the wait queue. To give up would lose this
    position, so only the end of the wait ends the attempts.
    """

    def __init__(self, policy: RetryPolicy, servers: int, wait: float, began: float | None = None) -> None:
        self._policy, self._servers = policy, servers
        self._may_wait, self._is_queued = wait > 0, False
        self._count = 0
        """The attempts since the call was last waiting without errors."""
        self._failing_since = now() if began is None else began
        self._is_reported = False
        """Whether the client has warned that the failures continue."""
        self._shortest = 0.0
        """The shortest time that a server of this round has asked for."""

    def still_waiting(self, took: float) -> float:
        """Returns the pause before a waiting call is sent again. `took` is the time until this response."""
        self._is_queued = True
        self._reset_failures()
        return max(WAIT_PAUSE - took, 0)

    def _reset_failures(self) -> None:
        self._count, self._failing_since, self._is_reported = 0, now(), False

    def failed(self, failure: Failure, took: float, fails_over: bool) -> float | None:
        """Returns the pause before the next attempt, or None if there should be none."""
        self._is_queued = self._is_queued or (self._may_wait and not failure.is_unsent)
        if self._is_queued and took >= QUIET_TIME:
            self._reset_failures()
        self._count += 1
        is_useless = failure.repeats in ("Never", "ByCaller") or (failure.repeats == "Elsewhere" and not fails_over)
        if is_useless or not self._may_retry(failure, fails_over):
            return None
        asked, longest = failure.retry_after, self._policy.max_delay
        if fails_over:
            # What this server asks for does not matter to the next one.
            self._shortest = asked = asked if self._count % self._servers == 1 else min(asked, self._shortest)
            if self._count % self._servers:
                return 0
        if self._is_queued:
            longest = min(longest, QUEUED_PAUSE)
            asked = min(asked, longest)
        if asked > longest:
            return None
        bound = min(self._policy.first_delay * 2 ** min(self._rounds - 1, 16), longest)
        return max(asked, random.uniform(0, bound))

    @property
    def _rounds(self) -> int:
        """How often each server was tried."""
        return -(-self._count // self._servers)

    def _may_retry(self, failure: Failure, fails_over: bool) -> bool:
        policy, is_silent = self._policy, isinstance(failure.error, NoAnswerError)
        if self._is_queued:
            # Older servers say nothing until the wait ends, which is not a failure.
            return policy.attempts > 1 or is_silent
        if is_silent and not fails_over:
            # The caller's own time limit has passed.
            return False
        if failure.repeats == "Election" or (fails_over and failure.repeats in ("Restart", "Elsewhere", "Broken")):
            # A server may hold a call for a while during a fail-over, so counting attempts would take several times as
            # long.
            return policy.attempts > 1 and now() - self._failing_since < policy.patience
        return self._rounds < policy.attempts

    def should_warn(self) -> bool:
        """Returns whether to say that a call waits although it keeps failing."""
        should_warn = self._is_queued and not self._is_reported and now() - self._failing_since > WARN_AFTER
        self._is_reported = self._is_reported or should_warn
        return should_warn


def should_fail_over(failure: Failure) -> bool:
    """Returns whether another server of the cluster may succeed."""
    return failure.repeats in ("ElsewhereOrLater", "Elsewhere", "Restart", "Election", "Broken")


def is_definite_refusal(error: BaseException) -> bool:
    """Returns whether it is certain that a failed call was granted nothing."""
    return isinstance(error, RefusedError) and (error.problem.get("status", 500) < 500 or error.code == "OVERLOADED")


def refused(url: str, reply: Reply) -> Failure:
    """Describes a response that is not a success."""
    with contextlib.suppress(ValueError, TypeError, KeyError):
        problem = json.loads(reply.body)
        return Failure(refusal(problem), retry_after=problem.get("retry_after_ms", 0) / 1000)
    about = f"{url}: status {reply.status} without a Willow error code"
    if reply.status in (429, 500, 502, 503, 504):
        # A proxy answers like this while the server behind it is away. With HTTP/2, Apache answers 500.
        seconds = reply.header(b"retry-after")
        return Failure(ServerError(about), retry_after=int(seconds) if seconds.isdecimal() else 0)
    return Failure(ReplyError(f"{about}; check that this is a Willow server of the same version"))
