"""The table of handlers by type, and what a database's error means in a handler."""

import asyncio
import errno
import smtplib
import socket
import ssl
import urllib.request
from functools import wraps

import celery
import httpx
import psycopg
import pymysql
import pytest
import redis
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
    assert outcome.get("guess", False) == (case["means"] == "outage" and not case.get("free"))


def meaning(handle):
    outcome = outcome_of(handle, Received(id="1"))
    if outcome["kind"] == "failed":
        return "failure"
    return "timeout" if outcome.get("timeout") else "guess" if outcome.get("guess") else "free"


@pytest.mark.parametrize("server", ["postgres", "mariadb"])
def test_a_driver_passes_on_what_an_error_means(request, server):
    db = request.getfixturevalue(server)
    for case in load("errors"):
        if bool(case["number"]) != (server == "mariadb"):
            continue
        statement = f"DO $$ BEGIN RAISE SQLSTATE '{case['state']}'; END $$"
        if case["number"]:
            statement = f"SIGNAL SQLSTATE '{case['state']}' SET MYSQL_ERRNO = {case['number']}"
        want = "free" if case.get("free") else case["means"].replace("outage", "guess")
        assert meaning(lambda _, statement=statement: db.sql(statement)) == want, case["name"]


def test_an_error_that_one_event_can_cause_is_a_guess(postgres):
    def query(*arguments, **options):
        with psycopg.connect(postgres.url, **options) as conn:
            conn.execute(*arguments)

    def fall_back(_):
        try:
            raise ConnectionRefusedError
        except OSError:
            return {}["customer"]

    assert meaning(lambda _: query("SELECT 1 IN (" + ",".join(["%s"] * 66000) + ")", [1] * 66000)) == "guess"
    assert meaning(lambda _: query("SELECT pg_terminate_backend(pg_backend_pid())")) == "guess"
    assert meaning(fall_back) == "guess"
    assert meaning(lambda _: query("SELECT 1", dbname="no_such_tenant")) == "free"


def test_a_refused_connection_is_free():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        host, port = reserved.getsockname()
        for connect in (
            lambda _: smtplib.SMTP(host, port, "shop"),
            lambda _: urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                f"http://{host}:{port}/"
            ),
            lambda _: httpx.get(f"http://{host}:{port}/", trust_env=False),
            lambda _: psycopg.connect(host=host, port=port),
            lambda _: pymysql.connect(host=host, port=port),
            lambda _: sa.create_engine(f"postgresql+psycopg2://u@{host}:{port}/d").connect(),
            lambda _: redis.Redis(host, port, retry=None).ping(),
        ):
            assert meaning(connect) == "free"


@pytest.fixture
def silent_server():
    """Accepts connections and answers none."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()


def test_a_request_that_gets_no_answer_in_time_is_a_guess(silent_server):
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
    assert meaning(receive) == "guess"
    assert meaning(lambda _: httpx.get(url, timeout=timeout, trust_env=False)) == "guess"
    assert meaning(lambda _: asyncio.run(read())) == "guess"
    assert meaning(lambda _: smtplib.SMTP(*silent_server, "shop", timeout=0.01)) == "guess"


def test_what_other_errors_of_a_connection_mean():
    def fail_with(error):
        raise error

    assert meaning(lambda _: fail_with(httpx.ConnectTimeout("planned"))) == "free"
    assert meaning(lambda _: fail_with(OSError(errno.ETIMEDOUT, "planned"))) == "free"
    assert meaning(lambda _: fail_with(ssl.SSLEOFError())) == "guess"
    assert meaning(lambda _: fail_with(smtplib.SMTPConnectError(421, "closing"))) == "guess"
    assert meaning(lambda _: fail_with(smtplib.SMTPDataError(550, "no such user"))) == "failure"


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
