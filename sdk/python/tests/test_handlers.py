"""The table of handlers by type, and what a database's error means in a handler."""

import asyncio
import errno
import smtplib
import socket
from functools import wraps

import celery
import httpx
import psycopg
import pymysql
import pytest
import sqlalchemy as sa
from sqlalchemy import orm

from postrider import Handlers, Inbox, Received
from postrider._calls import outcome_of
from postrider._handler_name import name_of
from postrider._handlers import types_of
from postrider.celery import forward
from test_vectors import load


@pytest.mark.parametrize("case", load("errors"))
def test_what_a_databases_error_means(case):
    def handle(_):
        if case["number"]:
            raise pymysql.OperationalError(case["number"], "planned")
        raise psycopg.errors.lookup(case["state"])("planned")

    outcome = outcome_of(handle, Received(id="1"))
    assert outcome["kind"] == ("failed" if case["means"] == "failure" else "retry_later")
    assert outcome.get("timeout", False) == (case["means"] == "timeout")


@pytest.fixture
def silent_server():
    """Accepts connections and answers none."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()


def counts_as_timeout(handle):
    outcome = outcome_of(handle, Received(id="1"))
    assert outcome["kind"] == "retry_later"
    return outcome.get("timeout", False)


def test_a_request_that_gets_no_answer_in_time_is_a_timeout(silent_server):
    url = "http://{}:{}/".format(*silent_server)

    async def read():
        reader, writer = await asyncio.open_connection(*silent_server)
        try:
            await asyncio.wait_for(reader.read(1), 0.01)
        finally:
            writer.close()

    def receive(_):
        with socket.create_connection(silent_server) as connection:
            connection.settimeout(0.01)
            connection.recv(1)

    timeout = httpx.Timeout(None, read=0.01)
    assert counts_as_timeout(receive)
    assert counts_as_timeout(lambda _: httpx.get(url, timeout=timeout, trust_env=False))
    assert counts_as_timeout(lambda _: asyncio.run(read()))


def test_a_connection_that_is_not_made_in_time_is_an_outage(silent_server):
    async def connect():
        await asyncio.Event().wait()

    def fail_with(error):
        raise error

    assert not counts_as_timeout(lambda _: smtplib.SMTP(*silent_server, "shop", timeout=0.01))
    assert not counts_as_timeout(lambda _: asyncio.run(asyncio.wait_for(connect(), 0.01)))
    assert not counts_as_timeout(lambda _: fail_with(httpx.ConnectTimeout("planned")))
    assert not counts_as_timeout(lambda _: fail_with(OSError(errno.ETIMEDOUT, "planned")))


def test_a_savepoint_that_is_gone_does_not_hide_the_handlers_error(sqlite):
    def apply(session, _):
        session.execute(sa.text("ROLLBACK"))  # as MariaDB does after a conflict
        raise KeyError("the cause")

    engine = sa.create_engine(sqlite.alchemy_url())
    with pytest.raises(KeyError, match="the cause"), orm.sessionmaker(engine).begin() as session:
        Inbox("c").process(session, Received(id="1"), apply)
    engine.dispose()


def test_an_asynchronous_table_is_announced_behind_a_forwarder():
    handlers, seen = Handlers(), []

    @handlers.on("placed")
    async def placed(event):
        seen.append(event.type)

    handlers.ignore("*")
    handler = forward(celery.Celery(broker="memory://", set_as_current=False), otherwise=handlers)
    for event_type in "viewed", "placed":
        asyncio.run(handler(Received(id="1", type=event_type)))
    assert seen == ["placed"]
    wrapped = wraps(handler, updated=())(lambda event: handler(event))
    assert types_of(wrapped) == [{"type": "placed", "ignored": False}, {"type": "*", "ignored": True}]
    assert name_of(handlers) == f"{__name__}.Handlers"


def test_a_table_refuses_mistakes():
    handlers = Handlers()
    with pytest.raises(ValueError, match="empty"):
        types_of(handlers)
    handlers.on("placed")(print)
    with pytest.raises(ValueError, match="twice"):
        handlers.ignore("placed")
    with pytest.raises(TypeError, match="as text"):
        handlers.on(print)
    with pytest.raises(TypeError, match="cannot mix"):
        handlers.on("paid")(asyncio.sleep)
