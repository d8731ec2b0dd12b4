"""Typed tasks through the outbox, with each driver, a real PostgreSQL and the relay."""

import asyncio
import contextlib
import json
import uuid
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

import asyncpg
import postgres
import psycopg
import psycopg2
import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from willow_client import Client
from willow_client.tasks import App, Failure, InvalidInputError, Rate, testing
from willow_client.testing import wait_until

TEXT = 'it\'s 100% "é" :data $1 \\u0000'
"""What a driver could take for a parameter or an escape."""

app = App()
failures: list[Failure] = []


@app.task
def report(failure: Failure) -> None:
    failures.append(failure)


@app.task(retries=0, on_failure=report, limits=[Rate(10**7, "1m", per="tenant", cost=lambda tenant, text: len(text))])
def ship(tenant: str, text: str) -> str:
    return text


@pytest.fixture
def database(postgres_host: str) -> Iterator[dict[str, Any]]:
    """The address of a new database with the outbox table."""
    address = {"host": postgres_host, "port": 5432, "user": "willow", "dbname": f"test_{uuid.uuid4().hex}"}
    with connect(address | {"dbname": "postgres"}, autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {address['dbname']}")
    with connect(address) as connection:
        connection.execute(postgres.outbox_sql())
    yield address


def connect(address: dict[str, Any], *, autocommit: bool = False) -> Any:
    return psycopg.connect(**address, autocommit=autocommit)


def rows(address: dict[str, Any]) -> list[Any]:
    with connect(address) as connection:
        return list(connection.execute("SELECT queue, key_values, data, refused FROM willow_outbox ORDER BY id"))


def url(address: dict[str, Any], driver: str) -> str:
    return f"postgresql+{driver}://willow@:5432/{address['dbname']}?host={address['host']}"


def roll_back_then_commit(connection: Any) -> None:
    with contextlib.closing(connection):
        ship.enqueue_in_transaction(connection, "acme", "rolled back")
        connection.rollback()
        ship.enqueue_in_transaction(connection, "acme", text=TEXT)
        connection.commit()


async def aroll_back_then_commit(connection: Any) -> None:
    await ship.aenqueue_in_transaction(connection, "acme", "rolled back")
    await connection.rollback()
    await ship.aenqueue_in_transaction(connection, "acme", text=TEXT)
    await connection.commit()
    await connection.close()


async def with_async_psycopg(address: dict[str, Any]) -> None:
    await aroll_back_then_commit(await psycopg.AsyncConnection.connect(**address))


async def with_asyncpg(address: dict[str, Any]) -> None:
    def with_codec(connection: Any) -> Any:
        return connection.set_type_codec("jsonb", encoder=json.dumps, decoder=json.loads, schema="pg_catalog")

    options = {"host": address["host"], "port": 5432, "user": "willow", "database": address["dbname"]}
    async with asyncpg.create_pool(**options, min_size=1, init=with_codec) as pool, pool.acquire() as connection:
        with pytest.raises(TypeError, match="is a Pool, not the connection of a transaction"):
            await ship.aenqueue_in_transaction(pool, "acme", "outside")
        with contextlib.suppress(ZeroDivisionError):
            async with connection.transaction():
                await ship.aenqueue_in_transaction(connection, "acme", "rolled back")
                raise ZeroDivisionError
        async with connection.transaction():
            await ship.aenqueue_in_transaction(connection, "acme", TEXT)


def engine(address: dict[str, Any]) -> Any:
    return sqlalchemy.create_engine(url(address, "psycopg"), poolclass=sqlalchemy.NullPool)


def async_session(address: dict[str, Any]) -> Any:
    return AsyncSession(create_async_engine(url(address, "asyncpg"), poolclass=sqlalchemy.NullPool))


DRIVERS: dict[str, Callable[[dict[str, Any]], None]] = {
    "psycopg": lambda address: roll_back_then_commit(connect(address)),
    "psycopg2": lambda address: roll_back_then_commit(psycopg2.connect(**address)),
    "SQLAlchemy connection": lambda address: roll_back_then_commit(engine(address).connect()),
    "SQLAlchemy session": lambda address: roll_back_then_commit(Session(engine(address))),
    "async psycopg": lambda address: asyncio.run(with_async_psycopg(address)),
    "asyncpg": lambda address: asyncio.run(with_asyncpg(address)),
    "async SQLAlchemy": lambda address: asyncio.run(aroll_back_then_commit(async_session(address))),
}


@pytest.mark.parametrize("driver", DRIVERS)
def test_only_a_committed_transaction_leaves_a_row(database: dict[str, Any], driver: str) -> None:
    DRIVERS[driver](database)
    assert rows(database) == [("tasks", {"task": "ship", "tenant": "acme"}, {"tenant": "acme", "text": TEXT}, None)]


def test_the_job_has_its_keys_costs_options_and_handler(database: dict[str, Any], willow: Client) -> None:
    failures.clear()
    with connect(database) as connection:
        ship.options(priority=7, at=datetime.now(UTC) + timedelta(hours=1)).enqueue_in_transaction(
            connection, "a", TEXT
        )
        ship.enqueue_in_transaction(connection, "b", "fail")
    # Without a declaration on the server, only the row can name the retries and the handler.
    willow.queues.create(name="tasks")
    with postgres.relay(database["host"], database["dbname"]):
        wait_until(lambda: rows(database) == [], "the relay to empty the outbox")
    [later] = ship.find(keys={"tenant": "a"})
    assert (later["state"], later["priority"], later["costs"]) == ("delayed", 7, {"cost": len(TEXT)})

    @willow.worker("tasks", query='task = "ship"')
    def fail(item: object) -> None:
        raise ValueError("no stock")

    fail.run(until_empty=True)
    testing.drain(app)
    assert ship.handle(later["id"]).result() == TEXT
    assert [(each.attempts, each.input) for each in failures] == [(1, {"tenant": "b", "text": "fail"})]


def test_a_row_waits_until_its_queue_is_declared(database: dict[str, Any], willow: Client) -> None:
    with connect(database, autocommit=True) as connection, postgres.relay(database["host"], database["dbname"]):
        ship.enqueue_in_transaction(connection, "acme", "early")
        was_tried = "SELECT 1 FROM willow_outbox WHERE position < 0 OR refused IS NOT NULL"
        wait_until(lambda: bool(connection.execute(was_tried).fetchall()), "the relay to try the row")
        assert [refused for *_, refused in rows(database)] == [None]
        app.apply()
        wait_until(lambda: rows(database) == [], "the relay to empty the outbox")
    assert [job["state"] for job in ship.find()] == ["waiting"]


def test_mistakes_leave_the_transaction_usable(database: dict[str, Any]) -> None:
    with connect(database) as connection:
        for text, reason in [("\0", "U\\+0000"), ("\\\0", "U\\+0000"), ("é" * 2**19, "the outbox takes 1048576")]:
            with pytest.raises(InvalidInputError, match=reason):
                ship.enqueue_in_transaction(connection, "acme", text)
        with pytest.raises(TypeError, match="is blocking; call `enqueue_in_transaction`"):
            asyncio.run(ship.aenqueue_in_transaction(connection, "acme", "text"))
        with pytest.raises(TypeError, match="is async; use `await"):
            ship.enqueue_in_transaction(async_session(database), "acme", "text")
        with pytest.raises(TypeError, match="is a Engine, not the connection"):
            ship.enqueue_in_transaction(engine(database), "acme", "text")
        ship.enqueue_in_transaction(connection, "acme", "x" * (2**20 - len('{"text": "", "tenant": "acme"}')))
    assert len(rows(database)) == 1


def test_a_captured_job_needs_no_database(willow_jobs: testing.Captured) -> None:
    ship.enqueue_in_transaction(None, "acme", "text")
    willow_jobs.assert_enqueued(ship, "acme", "text")
