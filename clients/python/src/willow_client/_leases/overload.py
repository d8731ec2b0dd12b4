"""The signals that move adaptive limits, and how to derive them from the result of an HTTP request."""

from __future__ import annotations

import errno
import math
import re
import socket
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any, ClassVar, Literal

from .._calls.methods import R, milliseconds
from ..errors import WillowError
from .lease import Lease

MAX_RETRY_AFTER = 3600
"""The server caps a longer `retry_after` at so many seconds."""

MAX_NAME = 256
"""The server would refuse the whole settlement or release for a longer name of a limit, in bytes."""

SIGNAL_FIELDS = ("signal", "retry_after_ms", "signal_rule")

UNREACHABLE = (errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH)


class Signal(Exception):
    """The base of `Overloaded` and `Down`. In the function of a worker, it snoozes the item, which costs no attempt.

    `retry_after` is the delay that the service has asked for, in seconds. `limit` is the name of a rule or of a shared
    limit. By default, the signal applies to every adaptive limit of the work.
    """

    kind: ClassVar[Literal["overloaded", "down"]]

    def __init__(self, retry_after: float | None = None, *, limit: str | None = None) -> None:
        if type(self) is Signal:
            raise TypeError("Signal is only a base class; use Overloaded or Down")
        if retry_after is not None and not (isinstance(retry_after, int | float) and 0 <= retry_after < math.inf):
            raise ValueError(f"retry_after={retry_after!r} is not valid; give a number of seconds, or None")
        if limit is not None and not (isinstance(limit, str) and 0 < len(limit.encode()) <= MAX_NAME):
            raise ValueError(f"limit={limit!r} is not valid; give the name of a rule or of a shared limit")
        super().__init__(*([] if retry_after is None else [retry_after]))
        self.retry_after, self.limit = retry_after, limit

    def _fields(self) -> Any:
        """Returns its part of a settlement, or of the release of a hold."""
        fields: dict[str, object] = {"signal": self.kind}
        if self.retry_after is not None:
            fields["retry_after_ms"] = milliseconds(min(self.retry_after, MAX_RETRY_AFTER))
        if self.limit:
            fields["signal_rule"] = self.limit
        return fields


class Overloaded(Signal):
    """The downstream service has refused the work for lack of capacity. This lowers adaptive limits."""

    kind = "overloaded"


class Down(Signal):
    """The downstream service is unavailable. Five of these in a row open the circuit breaker of an adaptive limit."""

    kind = "down"


BY_STATUS: dict[int, type[Signal]] = {429: Overloaded, 503: Overloaded, 502: Down, 504: Down}


class LimitedWork(Lease[R]):
    """An item or a hold. When it ends, it reports its last signal. An item is then snoozed, unless its function
    chooses another outcome, such as `GiveUp`.
    """

    _signal: Signal | None = None

    def overloaded(self, retry_after: float | None = None, *, limit: str | None = None) -> None:
        """Reports `Overloaded` when the work ends. This neither waits nor raises."""
        self.signal(Overloaded(retry_after, limit=limit))

    def down(self, retry_after: float | None = None, *, limit: str | None = None) -> None:
        """Reports `Down` when the work ends. This neither waits nor raises."""
        self.signal(Down(retry_after, limit=limit))

    def signal(self, signal: Signal | None) -> None:
        """Reports the result of `signal_from` when the work ends. `None` changes nothing."""
        self._signal = checked(signal) or self._signal


def checked(signal: Signal | None) -> Signal | None:
    if signal is not None and not isinstance(signal, Signal):
        raise TypeError(f"a {type(signal).__name__} is not a signal; convert a response or an error with signal_from")
    return signal


def signal_from(source: object, headers: object = None, *, limit: str | None = None) -> Signal | None:
    """Derives a signal from a response or an exception of httpx, requests, aiohttp or urllib, or from a status and
    its `headers`.

    429 and 503 are `Overloaded`. 502, 504, a refused connection, an unreachable host and a failed DNS lookup are
    `Down`. Anything else, including a timeout, is `None`. `Retry-After` becomes the signal's `retry_after`.
    """
    if isinstance(source, BaseException):
        return from_error(source, limit, set())
    status = source if isinstance(source, int) else status_of(source)
    if status is None:
        raise TypeError(f"a {type(source).__name__} has no HTTP status; give a response, an exception or a status")
    kind = BY_STATUS.get(status)
    return kind(retry_after_in(headers or getattr(source, "headers", None)), limit=limit) if kind else None


def status_of(response: object) -> int | None:
    found = (getattr(response, name, None) for name in ("status_code", "status"))
    return next((status for status in found if isinstance(status, int)), None)


def from_error(error: BaseException | None, limit: str | None, seen: set[int]) -> Signal | None:
    # An unreachable Willow server says nothing about the downstream service.
    if error is None or id(error) in seen or isinstance(error, WillowError):
        return None
    seen.add(id(error))
    for response in (getattr(error, "response", None), error):
        if status_of(response) is not None:
            return signal_from(status_of(response), getattr(response, "headers", None), limit=limit)
    # With aiodns, only the class of aiohttp's error says what has failed.
    is_dns = isinstance(error, socket.gaierror) or type(error).__name__ == "ClientConnectorDNSError"
    if is_dns or isinstance(error, ConnectionRefusedError) or getattr(error, "errno", None) in UNREACHABLE:
        return Down(limit=limit)
    if isinstance(error, BaseExceptionGroup):
        return next(filter(None, (from_error(member, limit, seen) for member in error.exceptions)), None)
    # Libraries also wrap errors without `from`. A built-in error during the handling of another is rather a bug.
    context = None if type(error).__module__ == "builtins" else error.__context__
    return from_error(error.__cause__ or context, limit, seen)


def retry_after_in(headers: Any) -> float | None:
    """Returns `Retry-After` in seconds, unless it is missing, invalid or in the past (RFC 9110, 10.2.3)."""
    fields = headers.items() if hasattr(headers, "items") else headers or ()
    text = next((str(value).strip() for name, value in fields if name.lower() == "retry-after"), "")
    if re.fullmatch(r"[0-9]+\.?[0-9]*|\.[0-9]+", text):
        seconds = float(text)
    else:
        try:
            date = parsedate_to_datetime(text)
        except (ValueError, OverflowError):
            return None
        seconds = (date.replace(tzinfo=date.tzinfo or UTC) - datetime.now(UTC)).total_seconds()
    return min(seconds, MAX_RETRY_AFTER) if seconds > 0 else None
