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

CURRENT: ContextVar[logging.LogRecord | None] = ContextVar("willow_record", default=None)

NO_CONTENT = dict.fromkeys(("args", "exc_info", "exc_text", "stack_info"))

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


class Echo(logging.StreamHandler):  # type: ignore[type-arg]
    """A root handler that is the worker's. If the application has its own for a record, it repeats what they write."""

    def handle(self, record: logging.LogRecord) -> Any:
        # `call_and_copy` comes back to this record when the other handlers have had it.
        return record is CURRENT.get() or super().handle(record)


@functools.cache
def wrap_call_handlers() -> None:
    """A handler on the root logger would disable `basicConfig` and `lastResort`, be removed by `dictConfig`, and miss
    the loggers that do not propagate.
    """
    call_handlers, handle = logging.Logger.callHandlers, logging.Handler.handle

    @functools.wraps(handle)
    def handle_and_note(self: logging.Handler, record: logging.LogRecord) -> Any:
        # A filter may count its records, so it must not be asked a second time.
        verdict: object = handle(self, record)
        if verdict and (accepted := ACCEPTED.get()) is not None and record is CURRENT.get():
            accepted.append((self, version_of(record, verdict)))
        return verdict

    @functools.wraps(call_handlers)
    def call_and_copy(self: logging.Logger, record: logging.LogRecord) -> None:
        sink, handlers = SINK.get(), list(handlers_of(self))
        echoes = [handler for handler in handlers if isinstance(handler, Echo)]
        if not sink and not echoes:
            return call_handlers(self, record)
        accepted: list[Handled] = []
        tokens = ACCEPTED.set(accepted), CURRENT.set(record)
        try:
            call_handlers(self, record)
        finally:
            ACCEPTED.reset(tokens[0])
            CURRENT.reset(tokens[1])
        # The handlers have reported a record that cannot be formatted.
        with contextlib.suppress(Exception):
            written = [(writer, its) for handler, its in accepted for writer in writers_of(handler, its)]
            if not written and len(handlers) > len(echoes):
                return
            shown, text = as_written(record, written)
            if text is not None:
                shown = with_fields(shown, NO_CONTENT | {"msg": text})
            # The application may also have given an echo a level, a filter or a formatter.
            verdicts = [(echo, handle(echo, shown)) for echo in echoes if record.levelno >= echo.level]
            echoed: list[Handled] = [(echo, version_of(shown, verdict)) for echo, verdict in verdicts if verdict]
            if sink and (written or echoed or not handlers):
                shown, changed = as_written(shown, echoed)
                line = changed if changed is not None else FORMATTER.format(shown) if text is None else shown.msg
                sink(f"{line}\n".encode(errors="backslashreplace"))

    logging.Handler.handle = handle_and_note  # type: ignore[method-assign]
    logging.Logger.callHandlers = call_and_copy  # type: ignore[method-assign]


def version_of(record: logging.LogRecord, verdict: object) -> logging.LogRecord:
    """Since Python 3.12, a filter can return another record."""
    return verdict if isinstance(verdict, logging.LogRecord) else record


def handlers_of(logger: logging.Logger) -> Iterator[logging.Handler]:
    yield from (handler for handler in logger.handlers if not isinstance(handler, logging.NullHandler))
    if logger.propagate and logger.parent is not None:
        yield from handlers_of(logger.parent)


def writers_of(handler: logging.Handler, record: logging.LogRecord) -> Iterator[logging.Handler]:
    """Follows a `QueueHandler` or `MemoryHandler`. A target with filters is left out, because they decide too late."""
    listener = getattr(handler, "listener", None)
    targets = getattr(listener, "handlers", None) or [getattr(handler, "target", None)]
    targets = [target for target in targets if isinstance(target, logging.Handler)]
    has_levels = getattr(listener, "respect_handler_level", False)
    reached = [target for target in targets if not (target.filters or (has_levels and record.levelno < target.level))]
    writers = [writer for target in reached for writer in writers_of(target, record)]
    if writers or not targets:
        yield from (*writers, handler)


def as_written(record: logging.LogRecord, written: list[Handled]) -> tuple[logging.LogRecord, str | None]:
    """Returns a copy of the record as the filters have left it, and a handler's line if that changes its content."""
    if versions := [its for _, its in written if its is not record]:
        original = content_of(record)
        record = min(versions, key=lambda its: shared_words(original, content_of(its)))
    parts = content_of(record) if written else []
    # A format can need the fields that a filter of its own handler has added.
    texts = [handler.format(with_fields(record, vars(its) | vars(record))) for handler, its in written]
    changed = [text for text in texts if any(part not in text for part in parts)]
    # One formatter may merely escape what another redacts.
    return copy.copy(record), min(changed, key=lambda text: shared_words(parts, [text]), default=None)


def with_fields(record: logging.LogRecord, fields: dict[str, Any]) -> logging.LogRecord:
    vars(record := copy.copy(record)).update(fields)
    return record


def content_of(record: logging.LogRecord) -> list[str]:
    FORMATTER.format(plain := copy.copy(record))
    return [part for part in (plain.message, plain.exc_text, plain.stack_info) if part]


def shared_words(original: list[str], version: list[str]) -> int:
    text = " ".join(version)
    return sum(word in text for word in set(re.findall(r"\w+", " ".join(original))))
