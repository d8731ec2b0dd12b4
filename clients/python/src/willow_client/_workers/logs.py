"""Keeps the end of what an attempt logs with `logging`, for its settlement."""

from __future__ import annotations

import contextlib
import copy
import functools
import logging
import re
import threading
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, Literal, TypeAlias, get_args

from ..types import Settlement

KeepLogs: TypeAlias = Literal["failed", "all", "none"]
"""The attempts whose logs a worker sends to the server."""

MAX_LOGS = 64 * 1024
"""How many bytes of logs the server accepts for an attempt."""

MIN_BATCH_LOGS = 4096
"""The items of a batch share `MAX_LOGS`, but each gets at least this many bytes."""

NOTICE_BYTES = 64
"""The space for the line that says how much is omitted."""

SINK: ContextVar[Callable[[bytes], None] | None] = ContextVar("willow_logs", default=None)
"""Gets the lines of the running attempt, as UTF-8."""

Handled: TypeAlias = tuple[logging.Handler, logging.LogRecord]

ACCEPTED: ContextVar[list[Handled] | None] = ContextVar("willow_handlers", default=None)
"""The handlers whose filters have accepted the record that is being logged, each with its version of it."""

FORMATTER = logging.Formatter("%(asctime)s.%(msecs)03dZ %(levelname)s %(name)s: %(message)s", "%Y-%m-%dT%H:%M:%S")
FORMATTER.converter = time.gmtime

INSTALLING = threading.Lock()


class LogTail:
    """The last bytes that an attempt has logged. It has no lock, because signal handlers and forks log, too."""

    __slots__ = ("_tail", "_total")

    def __init__(self) -> None:
        self._tail, self._total = bytearray(), 0

    def write(self, line: bytes) -> None:
        size = len(line)
        self._total += size
        self._tail += line[-MAX_LOGS:]
        del self._tail[:-MAX_LOGS]

    def attach(self, end: Settlement, keep: KeepLogs, batch_size: int = 1) -> Settlement:
        """Adds the logs to a settlement, if they are kept for its outcome."""
        if self._total and (end["action"] == "nack" or (end["action"] == "ack" and keep == "all")):
            end["logs"] = self._text(max(MAX_LOGS // batch_size, MIN_BATCH_LOGS))
        return end

    def _text(self, max_bytes: int) -> str:
        # A thread that the attempt has left behind may still write.
        tail, total = self._tail[-max_bytes:], self._total
        if total <= max_bytes:
            return tail.decode(errors="ignore")
        text = tail[NOTICE_BYTES - max_bytes :].decode(errors="ignore")
        return f"… {total - len(text.encode())} bytes omitted …\n{text}"


def checked(keep: KeepLogs) -> KeepLogs:
    if keep not in get_args(KeepLogs):
        raise ValueError(f'keep_logs={keep!r} is not valid; give "failed", "all" or "none"')
    return keep


def install() -> None:
    """Makes all loggers copy their records to `SINK`."""
    with INSTALLING:
        wrap_call_handlers()


@functools.cache
def wrap_call_handlers() -> None:
    """A handler on the root logger would disable `basicConfig` and `lastResort`, be removed by `dictConfig`, and miss
    the loggers that do not propagate.
    """
    call_handlers, handle = logging.Logger.callHandlers, logging.Handler.handle
    current: ContextVar[logging.LogRecord | None] = ContextVar("willow_record", default=None)

    @functools.wraps(handle)
    def handle_and_note(self: logging.Handler, record: logging.LogRecord) -> Any:
        # A filter may count its records, so it must not be asked a second time.
        verdict: object = handle(self, record)
        if verdict and (accepted := ACCEPTED.get()) is not None and record is current.get():
            # Since Python 3.12, a filter can return another record.
            accepted.append((self, verdict if isinstance(verdict, logging.LogRecord) else record))
        return verdict

    @functools.wraps(call_handlers)
    def call_and_copy(self: logging.Logger, record: logging.LogRecord) -> None:
        if not (sink := SINK.get()):
            return call_handlers(self, record)
        accepted: list[Handled] = []
        tokens = ACCEPTED.set(accepted), current.set(record)
        try:
            call_handlers(self, record)
        finally:
            ACCEPTED.reset(tokens[0])
            current.reset(tokens[1])
        # The handlers have reported a record that cannot be formatted.
        with contextlib.suppress(Exception):
            written = [(writer, its) for handler, its in accepted for writer in writers_of(handler)]
            if written or not has_handlers(self):
                sink(f"{text_of(record, written)}\n".encode(errors="backslashreplace"))

    logging.Handler.handle = handle_and_note  # type: ignore[method-assign]
    logging.Logger.callHandlers = call_and_copy  # type: ignore[method-assign]


def has_handlers(logger: logging.Logger) -> bool:
    if any(not isinstance(handler, logging.NullHandler) for handler in logger.handlers):
        return True
    return logger.propagate and logger.parent is not None and has_handlers(logger.parent)


def writers_of(handler: logging.Handler) -> Iterator[logging.Handler]:
    """Follows a `QueueHandler` or `MemoryHandler`. A target with filters is left out, because they decide too late."""
    targets = getattr(getattr(handler, "listener", None), "handlers", None) or [getattr(handler, "target", None)]
    targets = [target for target in targets if isinstance(target, logging.Handler)]
    writers = [writer for target in targets if not target.filters for writer in writers_of(target)]
    if writers or not targets:
        yield from (*writers, handler)


def text_of(record: logging.LogRecord, written: list[Handled]) -> str:
    """Returns the standard line, unless a handler changes or omits some of its content. Then it is that handler's."""
    record = next((its for _, its in written if its is not record), record)
    plain = copy.copy(record)
    line = FORMATTER.format(plain)
    parts = [part for part in (plain.message, plain.exc_text, plain.stack_info) if part]
    texts = [handler.format(copy.copy(record)) for handler, _ in written]
    changed = [text for text in texts if any(part not in text for part in parts)]
    if not changed:
        return line
    # One formatter may merely escape what another redacts.
    words = set(re.findall(r"\w+", " ".join(parts)))
    return min(changed, key=lambda text: sum(word in text for word in words))
