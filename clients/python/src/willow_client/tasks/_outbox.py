"""Writes jobs to the outbox table, on the caller's PostgreSQL connection. `willow relay` enqueues them.

No driver is a dependency, so connections are recognized by the names of their classes.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import re
from typing import Any

from ._codec import InvalidInputError
from ._producer import RECORDERS, NewJob

COLUMNS = ("queue", "key_values", "data", "options")

# The cast to text keeps a driver from encoding the JSON a second time.
INSERT = (
    "INSERT INTO willow_outbox (queue, key_values, data, options) VALUES ({}, CAST(CAST({} AS text) AS jsonb), "
    "CAST(CAST({} AS text) AS jsonb), CAST(CAST({} AS text) AS jsonb))"
)

MAX_DATA = 1024 * 1024
"""The bound of the column `data`, in bytes. PostgreSQL counts a space after each colon and comma."""

UNSTORABLE = re.compile(r"(?<!\\)(?:\\\\)*\\u0000|[\ud800-\udfff]")
"""Finds U+0000 and lone surrogates in JSON text."""

SYNC = {
    "psycopg.Connection": "cursor",
    "psycopg2.connection": "cursor",
    "django.BaseDatabaseWrapper": "cursor",
    "django.ConnectionProxy": "cursor",
    "sqlalchemy.Connection": "sqlalchemy",
    "sqlalchemy.Session": "sqlalchemy",
    "sqlalchemy.scoped_session": "sqlalchemy",
}
ASYNC = {
    "psycopg.AsyncConnection": "cursor",
    "asyncpg.Connection": "asyncpg",
    "asyncpg.PoolConnectionProxy": "asyncpg",
    "sqlalchemy.AsyncConnection": "sqlalchemy",
    "sqlalchemy.AsyncSession": "sqlalchemy",
    "sqlalchemy.async_scoped_session": "sqlalchemy",
}
"""How to run a statement, by package and class."""


def insert(connection: Any, job: NewJob) -> None:
    row = row_of(job)
    if RECORDERS:
        RECORDERS[-1].append(job)
    elif style_of(connection, is_async=False) == "sqlalchemy":
        connection.execute(*for_sqlalchemy(row))
    else:
        with contextlib.closing(connection.cursor()) as cursor:
            cursor.execute(INSERT.format(*["%s"] * len(row)), row)


async def ainsert(connection: Any, job: NewJob) -> None:
    row = row_of(job)
    if RECORDERS:
        RECORDERS[-1].append(job)
    elif (style := style_of(connection, is_async=True)) == "sqlalchemy":
        await connection.execute(*for_sqlalchemy(row))
    elif style == "asyncpg":
        await connection.execute(INSERT.format("$1", "$2", "$3", "$4"), *row)
    else:
        async with connection.cursor() as cursor:
            await cursor.execute(INSERT.format(*["%s"] * len(row)), row)


def for_sqlalchemy(row: list[str]) -> tuple[object, dict[str, str]]:
    statement = importlib.import_module("sqlalchemy").text(INSERT.format(*(f":{name}" for name in COLUMNS)))
    return statement, dict(zip(COLUMNS, row, strict=True))


def style_of(connection: object, *, is_async: bool) -> str:
    """Refuses pools and engines, too, because their statement would run outside the caller's transaction."""
    wanted, other = (ASYNC, SYNC) if is_async else (SYNC, ASYNC)
    for kind in type(connection).__mro__:
        name = f"{kind.__module__.partition('.')[0]}.{kind.__name__}"
        if name in wanted:
            return wanted[name]
        if name in other:
            cure = "call `enqueue_in_transaction`" if is_async else "use `await task.aenqueue_in_transaction(…)`"
            raise TypeError(f"this connection is {'blocking' if is_async else 'async'}; {cure}")
    raise TypeError(
        f"the first argument is a {type(connection).__name__}, not the connection of a transaction; give a connection "
        "of psycopg, psycopg2, asyncpg or Django, or a connection or session of SQLAlchemy"
    )


def row_of(job: NewJob) -> list[str]:
    """Refuses what PostgreSQL would, because its error aborts the whole transaction."""
    options: dict[str, object] = dict(job.item)
    parts = options.pop("key_values"), options.pop("data"), options
    key_values, data, rest = (json.dumps(part, ensure_ascii=False, allow_nan=False) for part in parts)
    subject = f"invalid input of the task {job.task.name}"
    if any(UNSTORABLE.search(text) for text in (key_values, data, rest)):
        raise InvalidInputError(
            f"{subject}: PostgreSQL cannot store U+0000 or a lone surrogate; remove it, or pass bytes"
        )
    if (size := len(data.encode())) > MAX_DATA:
        raise InvalidInputError(
            f"{subject}: it has {size} bytes, and the outbox takes {MAX_DATA}; store it elsewhere, and pass its address"
        )
    return [job.task.queue, key_values, data, rest]
