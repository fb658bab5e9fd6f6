"""What a write does with each driver."""

import enum
import json
from contextlib import suppress
from datetime import UTC, datetime

import pytest

from drivers import each
from postrider import Event, Names, NoTransactionError, Outbox, RowsError, ValidationError

outbox = Outbox()
EVENT = Event("orders", b"{}")
AT = datetime(2031, 1, 2, 3, 4, 5, tzinfo=UTC)


@each()
async def test_the_event_commits_with_the_change(client, db):
    async with client.transaction():
        await client.execute("INSERT INTO changes VALUES (1)")
        ids = await client.write(outbox, EVENT)
        assert db.ids() == []
    assert db.ids() == ids
    assert db.column("SELECT n FROM changes") == [1]


@each()
async def test_a_rollback_leaves_nothing(client, db):
    with suppress(ZeroDivisionError):
        async with client.transaction():
            await client.write(outbox, EVENT)
            await client.write(outbox, EVENT, EVENT)
            raise ZeroDivisionError
    assert db.ids() == []


@each()
async def test_a_write_before_the_begin_or_after_the_commit_is_refused(client, db):
    with pytest.raises(NoTransactionError):
        await client.write(outbox, EVENT)
    async with client.transaction():
        await client.execute("INSERT INTO changes VALUES (1)")
    with pytest.raises(NoTransactionError):
        await client.write(outbox, EVENT)
    assert db.ids() == []


@each()
async def test_an_invalid_event_writes_nothing_and_leaves_the_transaction_usable(client, db):
    async with client.transaction():
        with pytest.raises(ValidationError, match="event 1: topic: empty"):
            await client.write(outbox, EVENT, Event("", b""))
        assert await client.write(outbox) == []
        ids = await client.write(outbox, EVENT)
    assert db.ids() == ids


class Topic(str, enum.Enum):  # noqa: UP042 (unlike with a StrEnum, str() gives the name)
    ORDERS = "orders"


@each()
async def test_a_batch_stores_the_same_rows_as_single_writes(client, db):
    odd = "é😀 %s ? $1 :a '\"\\{,}"
    full = Event(
        odd,
        bytes(range(256)),
        key="NULL",
        type=odd,
        headers={"a": odd},
        schema_version=3,
        subject_version=2**63 - 1,
        available_at=AT,
    )
    events = [full, Event(Topic.ORDERS, None), Event("t", b"")]
    async with client.transaction():
        ids = [id for event in events for id in await client.write(outbox, event)]
        ids += await client.write(outbox, *events)
        ids += await client.write(outbox, events[1], events[1])  # whole columns of NULL
    assert db.ids() == ids
    rows = db.sql(
        "SELECT topic, type, payload, headers, subject_version, o.key, available_at FROM outbox o ORDER BY id"
    )
    assert rows[:3] == rows[3:6]
    topic, type, payload, headers, version, key, _ = rows[0]
    text = bytes.decode if db.dialect == "mysql" else str
    assert (text(topic), type, payload, version, text(key)) == (odd, odd, full.payload, 2**63 - 1, "NULL")
    assert (headers if db.dialect == "postgres" else json.loads(headers)) == {"a": odd}
    assert [(text(row[0]), row[2]) for row in rows[1:3]] == [("orders", None), ("t", b"")]


@each("psycopg", "asyncpg", "pymysql-mariadb", "sqlite3")
async def test_a_batch_beyond_the_limit_on_parameters_keeps_its_order(client, db):
    async with client.transaction():
        ids = await client.write(outbox, *[EVENT] * 6_600)
    assert db.ids() == ids == sorted(set(ids))


@each("asyncpg", "pymysql-mariadb")
async def test_a_batch_beyond_the_limit_on_packets(client, db):
    async with client.transaction():
        await client.write(outbox, *[Event("t", b"\0" * (1 << 20))] * 17)
    assert db.column("SELECT length(payload) FROM outbox") == [1 << 20] * 17


@each("psycopg", "psycopg2", "asyncpg", "pymysql-mariadb", "sqlite3", "sqlalchemy-asyncpg", "django-sqlite")
async def test_names_may_contain_placeholders_and_quotes(client, db):
    name = 'a%s?$1"`'
    table = '`a%s?$1"```' if db.dialect == "mysql" else '"a%s?$1""`"'
    db.sql(f"ALTER TABLE outbox RENAME TO {table}")
    try:
        async with client.transaction():
            ids = await client.write(Outbox(Names(table=name)), EVENT)
            ids += await client.write(Outbox(Names(table=name)), EVENT, EVENT)
    finally:
        db.sql(f"ALTER TABLE {table} RENAME TO outbox")
    assert db.ids() == ids


@each("sqlite3", "django-sqlite", "sqlalchemy-sqlite")
async def test_rows_that_a_trigger_swallows_are_an_error(client, db):
    db.sql("CREATE TRIGGER swallow BEFORE INSERT ON outbox BEGIN SELECT RAISE(IGNORE); END")
    try:
        with pytest.raises(RowsError, match="0 rows for 1 events"):
            async with client.transaction():
                await client.write(outbox, EVENT)
    finally:
        db.sql("DROP TRIGGER swallow")


@each("psycopg", "psycopg-async", "asyncpg", "sqlalchemy-postgres", "sqlalchemy-asyncpg", "django-postgres")
async def test_a_write_in_a_failed_transaction_raises(client, db):
    async def carry_on():
        async with client.transaction():
            with suppress(Exception):
                await client.execute("SELECT 1 / 0")
            await client.write(outbox, EVENT)

    with pytest.raises(Exception, match="current transaction is aborted"):
        await carry_on()
