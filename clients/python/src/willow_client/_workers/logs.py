"""Keeps the end of what an attempt logs with `logging`, for its settlement."""

from __future__ import annotations

import contextlib
import copy
import functools
import inspect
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

CURRENT: ContextVar[Passage | None] = ContextVar("willow_record", default=None)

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


class Passage:
    """What the handlers have done with the record that is being logged."""

    def __init__(self, record: logging.LogRecord) -> None:
        self.record = record
        self.accepted: list[Handled] = []
        """The handlers whose filters have accepted it, each with its version of it."""
        self.taken: dict[int, dict[str, Any]] = {}
        """By the id of a handler: the fields that it had to format, and that a formatter has since removed."""


def passage_of(record: logging.LogRecord) -> Passage | None:
    """Also takes a copy of the current record, but not an earlier record that a handler flushes."""
    passage = CURRENT.get()
    return passage if passage and getattr(record, "created", 0) is getattr(passage.record, "created", None) else None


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
        passage = CURRENT.get()
        return (passage is not None and record is passage.record) or super().handle(record)


@functools.cache
def wrap_call_handlers() -> None:
    """A handler on the root logger would disable `basicConfig` and `lastResort`, be removed by `dictConfig`, and miss
    the loggers that do not propagate.
    """
    call_handlers, handle, format_record = logging.Logger.callHandlers, logging.Handler.handle, logging.Handler.format

    @functools.wraps(handle)
    def handle_and_note(self: logging.Handler, record: logging.LogRecord) -> Any:
        # A filter may count its records, so it must not be asked a second time.
        verdict: object = handle(self, record)
        if verdict and (passage := CURRENT.get()) and record is passage.record:
            passage.accepted.append((self, version_of(record, verdict)))
        return verdict

    @functools.wraps(format_record)
    def format_and_note(self: logging.Handler, record: logging.LogRecord) -> str:
        if not (passage := passage_of(record)):
            return format_record(self, record)
        fields = vars(record).copy()
        text = format_record(self, record)
        if record is not passage.record and not has_own_handle(self):
            # Its `emit` has made a copy, as for redaction.
            passage.accepted.append((self, record))
        passage.taken.setdefault(id(self), {})
        for taken in passage.taken.values():
            taken.update({name: fields[name] for name in fields.keys() - vars(record).keys()})
        return text

    @functools.wraps(call_handlers)
    def call_and_copy(self: logging.Logger, record: logging.LogRecord) -> None:
        sink, handlers = SINK.get(), list(handlers_of(self))
        echoes = [handler for handler in handlers if isinstance(handler, Echo)]
        if not sink and not echoes:
            return call_handlers(self, record)
        for handler in filter(has_own_handle, handlers):
            wrap_emit(next(kind for kind in inspect.getmro(type(handler)) if "emit" in vars(kind)))
        token = CURRENT.set(passage := Passage(record))
        try:
            call_handlers(self, record)
            # The handlers have reported a record that cannot be formatted.
            with contextlib.suppress(Exception):
                written = [(writer, its) for handler, its in passage.accepted for writer in writers_of(handler, its)]
                if not written and len(handlers) > len(echoes):
                    return
                shown, text = as_written(record, written, passage)
                if text is not None:
                    shown = with_fields(shown, NO_CONTENT | {"msg": text})
                # The application may also have given an echo a level, a filter or a formatter.
                verdicts = [(echo, handle(echo, shown)) for echo in echoes if record.levelno >= echo.level]
                echoed: list[Handled] = [(echo, version_of(shown, verdict)) for echo, verdict in verdicts if verdict]
                if sink and (written or echoed or not handlers):
                    shown, changed = as_written(shown, echoed, passage)
                    line = line_of(shown, text if changed is None else changed)
                    sink(f"{line}\n".encode(errors="backslashreplace"))
        finally:
            CURRENT.reset(token)

    logging.Handler.handle = handle_and_note  # type: ignore[method-assign]
    logging.Handler.format = format_and_note  # type: ignore[method-assign]
    logging.Logger.callHandlers = call_and_copy  # type: ignore[method-assign]


def has_own_handle(handler: logging.Handler) -> bool:
    is_inherited = getattr(handler.handle, "__func__", None) is logging.Handler.handle
    return isinstance(handler, logging.Handler) and not is_inherited and not isinstance(handler, Echo)


@functools.cache
def wrap_emit(kind: Any) -> None:
    """A handler's own `handle` may drop or redact a record. Only what reaches `emit` shows which."""
    if not inspect.isfunction(emit := vars(kind)["emit"]):
        return

    @functools.wraps(emit)
    def emit_and_note(self: logging.Handler, record: logging.LogRecord, *args: object, **kwargs: object) -> object:
        if (passage := passage_of(record)) and has_own_handle(self):
            passage.accepted.append((self, record))
        return emit(self, record, *args, **kwargs)

    kind.emit = emit_and_note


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


def as_written(
    record: logging.LogRecord, written: list[Handled], passage: Passage
) -> tuple[logging.LogRecord, str | None]:
    """Returns a copy of the record as the filters have left it, and a handler's line if that changes its content."""
    if versions := [its for _, its in written if its is not record]:
        original = content_of(record)
        record = min(versions, key=lambda its: shared_words(original, content_of(its)))
    parts = content_of(record) if written else []
    # A format can need the fields that a filter of its own handler has added.
    fields = [(handler, passage.taken.get(id(handler), {}) | vars(its) | vars(record)) for handler, its in written]
    texts = [handler.format(with_fields(record, its)) for handler, its in fields]
    changed = [text for text in texts if any(part not in text for part in parts)]
    # One formatter may merely escape what another redacts.
    return copy.copy(record), min(changed, key=lambda text: shared_words(parts, [text]), default=None)


def line_of(record: logging.LogRecord, text: str | None) -> str:
    """A handler's own text gets the time, the level and the logger, unless it has the level already."""
    if text is None:
        return FORMATTER.format(record)
    return text if record.levelname in text else FORMATTER.format(with_fields(record, NO_CONTENT | {"msg": text}))


def with_fields(record: logging.LogRecord, fields: dict[str, Any]) -> logging.LogRecord:
    vars(record := copy.copy(record)).update(fields)
    return record


def content_of(record: logging.LogRecord) -> list[str]:
    FORMATTER.format(plain := copy.copy(record))
    return [part for part in (plain.message, plain.exc_text, plain.stack_info) if part]


def shared_words(original: list[str], version: list[str]) -> int:
    text = " ".join(version)
    return sum(word in text for word in set(re.findall(r"\w+", " ".join(original))))
