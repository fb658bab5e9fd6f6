"""The peculiarities of each driver's transactions."""

import asyncio
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import asyncpg
import psycopg
import pymysql
import pytest
import sqlalchemy
from django.db import connection, transaction
from django.test import TestCase
from psycopg.rows import dict_row
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession

import drivers
import postrider
from postrider import Event, Inbox, NoTransactionError, Outbox, Received, RowsError, TransactionEndedError

outbox = Outbox()
EVENT = Event("orders", b"{}")


def test_what_is_not_a_connection_is_refused():
    with closing(sqlite3.connect(":memory:")) as conn:
        for tx in (None, sqlalchemy.create_engine("sqlite://"), orm.sessionmaker(), conn.cursor()):
            with pytest.raises(NoTransactionError, match="not a connection"):
                outbox.write(tx, EVENT)

    async def with_a_pool():
        await outbox.awrite(asyncpg.create_pool(), EVENT)

    with pytest.raises(NoTransactionError, match="not a connection"):
        asyncio.run(with_a_pool())


def test_an_unknown_client_is_told_sql_that_works(postgres, shop):
    with pytest.raises(postrider.UnsupportedClientError) as refusal:
        outbox.write(object(), EVENT)
    for db in (postgres, shop):
        db.sql(str(refusal.value).split('"')[1])
        assert len(db.ids()) == 1


def test_mixing_sync_and_async_is_refused():
    with pytest.raises(TypeError, match="await awrite"):
        outbox.write(AsyncSession(), EVENT)
    with pytest.raises(TypeError, match="call write"):
        asyncio.run(outbox.awrite(orm.Session(), EVENT))


@drivers.each("psycopg", "psycopg2", "psycopg-async", "pymysql-mariadb", "sqlite3", "sqlalchemy-sqlite")
async def test_a_transaction_that_the_change_began_implicitly_is_accepted(client, db):
    await client.execute("INSERT INTO changes VALUES (1)")
    ids = await client.write(outbox, EVENT)
    assert db.ids() == []
    await drivers.result(client.tx.commit())
    assert db.ids() == ids


@drivers.each(
    "psycopg-autocommit",
    "psycopg2-autocommit",
    "pymysql-mysql-autocommit",
    "sqlite3-autocommit",
    "django-postgres",
)
async def test_autocommit_is_refused_after_a_change(client, db):
    await client.execute("INSERT INTO changes VALUES (1)")
    with pytest.raises(NoTransactionError):
        await client.write(outbox, EVENT)


@drivers.each("psycopg", "asyncpg", "django-postgres")
async def test_a_savepoint_takes_its_events_with_it(client, db):
    async with client.transaction():
        ids = await client.write(outbox, EVENT)
        with suppress(ZeroDivisionError):
            async with client.transaction():
                await client.write(outbox, EVENT)
                raise ZeroDivisionError
    assert db.ids() == ids


def test_psycopg_pipeline_can_write_but_cannot_tell_a_duplicate(postgres):
    with psycopg.connect(postgres.url, row_factory=dict_row) as conn, conn.pipeline():
        conn.execute("INSERT INTO changes VALUES (1)")
        ids = outbox.write(conn, EVENT)
        with pytest.raises(RowsError):
            Inbox("c").process(conn, Received(id="1"), pytest.fail)
    assert postgres.ids() == ids
    assert postgres.sql("SELECT * FROM inbox") == []


def test_psycopg_pipeline_in_autocommit_needs_a_transaction_block(postgres):
    with psycopg.connect(postgres.url, autocommit=True) as conn, conn.pipeline():
        with conn.transaction():
            conn.execute("INSERT INTO changes VALUES (1)")
            ids = outbox.write(conn, EVENT)
        conn.execute("INSERT INTO changes VALUES (2)")
        with pytest.raises(NoTransactionError):
            outbox.write(conn, EVENT)
    assert postgres.ids() == ids


@drivers.each("pymysql-mariadb")
async def test_pymysql_transaction_that_began_with_a_select(client, db):
    await client.execute("SELECT * FROM changes FOR UPDATE")
    ids = await client.write(outbox, EVENT)
    client.tx.commit()
    assert db.ids() == ids


def test_pymysql_character_set_does_not_change_the_row(mariadb):
    with pymysql.connect(**mariadb.login, charset="latin1") as conn:
        conn.begin()
        outbox.write(conn, Event("é", b"", key="😀", headers={"a": "😀"}))
        conn.commit()
    row = ("é".encode(), "😀".encode(), "😀")
    assert mariadb.sql("SELECT topic, `key`, JSON_VALUE(headers, '$.a') FROM outbox") == [row]


def lose_a_deadlock(conn, db):
    """Make the server roll back the transaction of conn, and swallow the error."""
    with pymysql.connect(**db.login) as other, ThreadPoolExecutor() as pool:
        # The server keeps the transaction that has changed more rows.
        other.cursor().executemany("INSERT INTO changes VALUES (%s)", [(n,) for n in range(2, 50)])
        conn.cursor().execute("INSERT INTO changes VALUES (1)")
        waiting = pool.submit(other.cursor().execute, "INSERT INTO changes VALUES (1)")
        with pytest.raises(pymysql.OperationalError, match="1213"):
            conn.cursor().execute("INSERT INTO changes VALUES (2)")
        waiting.result()


def test_a_handler_that_swallows_a_mysql_deadlock_is_not_acknowledged(mariadb):
    with pymysql.connect(**mariadb.login) as conn:
        conn.begin()
        with pytest.raises(TransactionEndedError):
            Inbox("c").process(conn, Received(id="1"), lambda conn, _: lose_a_deadlock(conn, mariadb))


def test_pymysql_reports_a_write_after_a_swallowed_deadlock_in_autocommit(mariadb):
    with pymysql.connect(**mariadb.login, autocommit=True) as conn:
        conn.begin()
        lose_a_deadlock(conn, mariadb)
        with pytest.raises(TransactionEndedError):
            outbox.write(conn, EVENT)


def test_sqlite3_autocommit_attribute(sqlite):
    with closing(sqlite3.connect(sqlite.url, autocommit=True)) as conn, pytest.raises(NoTransactionError):
        outbox.write(conn, EVENT)
    with closing(sqlite3.connect(sqlite.url, autocommit=False)) as conn, conn:
        ids = outbox.write(conn, EVENT)
    assert sqlite.ids() == ids


@pytest.mark.parametrize(
    ("database", "driver"),
    [("postgres", None), ("postgres", "asyncpg"), ("postgres", "psycopg"), ("mysql", None), ("sqlite", None)],
)
def test_sqlalchemy_autocommit_is_refused_inside_begin(database, driver, request):
    async def test(client, db):
        async with client.transaction():
            with pytest.raises(NoTransactionError, match="AUTOCOMMIT"):
                await client.write(outbox, EVENT)

    def connect(db):
        return drivers.alchemy(
            db, AsyncSession if driver else orm.Session, driver, isolation_level="AUTOCOMMIT"
        )

    drivers.run(test, request.getfixturevalue(database), bool(driver), connect)


class Base(orm.DeclarativeBase):
    pass


class Change(Base):
    __tablename__ = "changes"
    n: orm.Mapped[int] = orm.mapped_column(primary_key=True)


@drivers.each("sqlalchemy-postgres", "sqlalchemy-asyncpg")
async def test_sqlalchemy_flushes_the_change_before_the_event(client, db):
    client.tx.autoflush = False
    client.tx.add(Change(n=1))
    await client.write(outbox, EVENT)
    assert not client.tx.new


@drivers.each("sqlalchemy-postgres")
async def test_sqlalchemy_can_write_during_a_flush(client, db):
    sqlalchemy.event.listen(client.tx, "after_flush", lambda session, _: outbox.write(session, EVENT))
    client.tx.add(Change(n=1))
    client.tx.commit()
    assert len(db.ids()) == 1


@drivers.each("sqlalchemy-postgres", "sqlalchemy-sqlite", "sqlalchemy-asyncpg")
async def test_sqlalchemy_forgets_the_objects_of_a_failed_handler(client, db):
    async def fail(session, _):
        session.add(Change(n=1))
        raise ZeroDivisionError

    async with client.transaction():
        with suppress(ZeroDivisionError):
            await client.process(Inbox("c"), Received(id="1"), fail)
    assert db.sql("SELECT * FROM changes") == []


@drivers.each("sqlalchemy-postgres", "sqlalchemy-asyncpg", "psycopg2", "pymysql-mariadb", "sqlite3")
async def test_a_handler_that_rolls_back_is_not_acknowledged(client, db):
    async def roll_back(tx, _):
        await drivers.result(tx.rollback())

    with pytest.raises(TransactionEndedError):
        async with client.transaction():
            await client.process(Inbox("c"), Received(id="1"), roll_back)


@drivers.each("sqlalchemy-postgres", "sqlalchemy-sqlite", "sqlalchemy-asyncpg", "sqlalchemy-scoped-asyncpg")
async def test_sqlalchemy_handler_cannot_commit_a_part_of_its_work(client, db):
    async def commit(session, _):
        session.add(Change(n=1))
        await drivers.result(session.commit())

    async def use_a_savepoint(session, _):
        savepoint = await drivers.result(session.begin_nested())
        session.add(Change(n=2))
        await drivers.result(savepoint.commit())

    async with client.transaction():
        with pytest.raises(TransactionEndedError, match="must not commit"):
            await client.process(Inbox("c"), Received(id="1"), commit)
    async with client.transaction():
        assert await client.process(Inbox("c"), Received(id="1"), use_a_savepoint)
    assert db.column("SELECT n FROM changes") == [2]


def test_django_handler_that_marks_the_block_for_rollback_is_not_acknowledged(sqlite):
    with transaction.atomic(), pytest.raises(TransactionEndedError):
        Inbox("c").process(connection, Received(id="1"), lambda *_: transaction.set_rollback(True))


def test_django_atomic_on_another_alias_does_not_count(postgres):
    with transaction.atomic("postgres"), pytest.raises(NoTransactionError):
        outbox.write(connection, EVENT)


@pytest.mark.usefixtures("databases")
class TestDjangoTestCase(TestCase):
    def test_its_own_transaction_does_not_hide_a_missing_atomic(self):
        with pytest.raises(NoTransactionError):
            outbox.write(connection, EVENT)
        with transaction.atomic():
            assert len(outbox.write(connection, EVENT)) == 1


def test_sqlalchemy_updates_a_value_that_seems_unchanged(postgres):
    class Order(orm.declarative_base()):
        __tablename__ = "assigned"
        id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
        state = sqlalchemy.Column(sqlalchemy.Text)
        note = sqlalchemy.Column(sqlalchemy.Text)
        twice = sqlalchemy.Column(sqlalchemy.Integer, sqlalchemy.Computed("id * 2", persisted=True))

    engine = sqlalchemy.create_engine(postgres.alchemy_url(), poolclass=sqlalchemy.NullPool)
    Order.metadata.create_all(engine)
    postgres.sql("INSERT INTO assigned VALUES (1, 'paid', 'read')")
    with orm.Session(engine) as session, session.begin():
        order = session.get_one(Order, 1)
        postgres.sql("UPDATE assigned SET state = 'cancelled', note = 'newer'")
        order.id, order.state, order.twice = 1, "paid", 2
        outbox.write(session, EVENT)
    assert postgres.sql("SELECT state, note FROM assigned") == [("paid", "newer")]
    postgres.sql("DROP TABLE assigned")
