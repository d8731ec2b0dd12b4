"""The errors of the client. All of them are a `WillowError`."""

from __future__ import annotations

from contextlib import AbstractContextManager
from typing import Any

from ._explain import Asked, explain
from ._names import ARGUMENTS
from .types import REPEATS, Blocking, Chain, ErrorCode, Holder, Id, Problem, WorkResult


class WillowError(Exception):
    """Every error of this client."""

    is_retryable = False
    """Whether the same call may succeed later."""


class RefusedError(WillowError):
    """The server has refused a call. `code` says why, and its page in `docs/errors` says what to do."""

    def __init__(self, problem: Problem) -> None:
        super().__init__(f"{problem['code']}: {explain(problem, {}, Asked())}")
        self._arguments: dict[str, str] = {}
        self._asked = Asked()
        self.problem = problem
        """The whole response, with the facts that belong to the code."""
        self.code: ErrorCode = problem["code"]
        """The stable code, to compare with."""
        self.is_retryable = problem.get("retryable", False)

    def __str__(self) -> str:
        return f"{self.code}: {explain(self.problem, self._arguments, self._asked)}"

    def __reduce__(self) -> tuple[Any, ...]:
        """Lets pickle make the error again, for example for another process. Otherwise, it would use the text."""
        return type(self), (self.problem,), vars(self)

    @property
    def repeats(self) -> str:
        """When the same call may succeed, as the table of the server says it."""
        kind = REPEATS.get(self.code, "Never")
        # The server does not know that each call of this client has a request id, or that there are other servers.
        if self.is_retryable or self.code == "OUTCOME_UNKNOWN" or kind == "Elsewhere":
            # A newer server may have new codes.
            return "Soon" if kind == "Never" and self.problem.get("status") in (429, 503) else kind
        return "Never"


class LockHeldError(RefusedError):
    """Others hold the lock."""

    @property
    def holders(self) -> list[Holder]:
        """Who holds it. The first has had it the longest."""
        return self.problem.get("holders", [])

    @property
    def circle(self) -> Chain | None:
        """Who waits for whom, if the call was refused at once because it would wait for itself."""
        return self.problem.get("circle")


class LimitReachedError(RefusedError):
    """Some limits have no capacity."""

    @property
    def denied_by(self) -> list[Blocking]:
        """These limits, with their rules and with who uses them."""
        return self.problem.get("denied_by", [])

    @property
    def circle(self) -> Chain | None:
        """Who waits for whom, if the call was refused at once because it would wait for itself."""
        return self.problem.get("circle")


class ServerError(WillowError):
    """A server did not answer, or something between you and the server did. The call may have taken effect.

    The client has retried it already if that is safe.
    """

    is_retryable = True


class NoAnswerError(ServerError):
    """A server took longer than `timeout` allows."""


class ReplyError(WillowError):
    """The client does not understand a response."""


class QueryError(WillowError):
    """The text of a query has a mistake."""


class LeaseLostError(WillowError):
    """Another client may have the lock, the hold or the item now, or has cancelled the item. Stop at once."""


class AttemptTimeoutError(LeaseLostError):
    """The attempt has exceeded the maximum runtime of its item, and counts as failed. Stop at once."""


class StoppingError(WillowError):
    """The worker is stopping, and its work took too long to end by itself."""


class NotDoneError(WillowError):
    """The work on an item has ended, but the item is not done."""

    def __init__(self, item: Id, result: WorkResult = "dead", reason: str = "") -> None:
        super().__init__(item, result, reason)
        self.item = item
        self.result: WorkResult = result
        """How it has ended: `dead`, `cancelled`, or `failed` if a newer item has replaced it."""
        self.reason = reason
        """Why the work has failed, or an empty text."""

    def __str__(self) -> str:
        ends = {"cancelled": "was cancelled", "failed": "was replaced by a newer one"}
        how = ends.get(self.result, "has failed, and is a dead letter")
        return f"the item {self.item} {how}" + (f": {self.reason}" if self.reason else "")


class OutputError(WillowError):
    """An item is done, but its result was too large, or could not be encoded."""

    def __init__(self, item: Id, reason: str = "") -> None:
        super().__init__(item, reason)
        self.item = item
        self.reason = reason
        """Why the result was not stored."""

    def __str__(self) -> str:
        reason = f": {self.reason}" if self.reason else ""
        return f"the item {self.item} is done, but its result was not stored{reason}"


class UnfinishedError(WillowError, TimeoutError):
    """The time is over, but the work on an item or an item group has not ended. The text says how far it is."""

    is_retryable = True


def with_own_arguments() -> AbstractContextManager[None]:
    """Lets errors name the arguments of `lock`, `hold` and `worker`, which the API does not know."""
    return _OwnArguments()


class _OwnArguments:
    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, RefusedError):
            error._arguments = ARGUMENTS


def refusal(problem: Problem) -> RefusedError:
    """Gives some refusals a type of their own."""
    match problem["code"]:
        case "LOCK_HELD":
            return LockHeldError(problem)
        case "LIMIT_REACHED" | "BACKLOG_FULL":
            return LimitReachedError(problem)
        case _:
            return RefusedError(problem)
