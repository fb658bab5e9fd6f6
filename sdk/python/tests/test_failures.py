"""What a view answers when its database is down, or when its handler asks for a retry or for none."""

import socket
import ssl
from datetime import timedelta

import fastapi
import flask
import httpx
import pika
import pymongo
import pytest
import redis
import sqlalchemy as sa
from django.db import connections
from django.test import Client, override_settings
from django.urls import path
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

import drivers
import postrider.mongodb
from postrider import Inbox, NeverRetryError, Received, RetryLaterError, webhooks
from postrider._failure import verdict
from test_webhooks import SECRET, post_asgi, post_through, signed


@pytest.fixture
def closed_port():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield reserved.getsockname()[1]


def test_the_django_view_does_not_take_a_relays_check_for_a_forgery(caplog):
    view = webhooks.django_view(Inbox("c"), lambda *_: None, secret=SECRET)
    with override_settings(ROOT_URLCONF=type("URLs", (), {"urlpatterns": [path("", view)]})):
        assert Client().head("/").status_code == 405
    assert not [record for record in caplog.records if record.name == "postrider"]


def post_to_django(view):
    with override_settings(ROOT_URLCONF=type("URLs", (), {"urlpatterns": [path("", view)]})):
        return Client().post("/", b"1", "application/json", headers=signed(b"1"))


@pytest.mark.parametrize("scheme", ["postgresql+psycopg", "postgresql+psycopg2", "mysql+pymysql"])
def test_flask_without_its_database(scheme, closed_port):
    assert post_through(sa.create_engine(f"{scheme}://u@127.0.0.1:{closed_port}/d").begin) == 503


def test_fastapi_without_its_database(closed_port):
    async def handle(*_):
        pytest.fail("there is no transaction")

    sessions = async_sessionmaker(create_async_engine(f"postgresql+asyncpg://u@127.0.0.1:{closed_port}/d"))
    app = fastapi.FastAPI()
    app.post("/events")(webhooks.fastapi_view(Inbox("c"), handle, transaction=sessions.begin, secret=SECRET))
    assert post_asgi(app, signed(b"1"), b"1") == 503


@pytest.mark.parametrize("atomic_requests", [False, True])
def test_django_without_its_database(postgres, closed_port, monkeypatch, atomic_requests):
    view = webhooks.django_view(Inbox("c"), lambda *_: None, secret=SECRET, using="postgres")
    connections["postgres"].close()
    monkeypatch.setitem(connections.settings["postgres"], "ATOMIC_REQUESTS", atomic_requests)
    with monkeypatch.context() as outage:
        outage.setitem(connections.settings["postgres"], "PORT", closed_port)
        assert post_to_django(view).status_code == 503
    assert post_to_django(view).status_code == 204
    assert postgres.column("SELECT identity FROM inbox") == ["1"]


@pytest.mark.parametrize(("code", "outage"), [(133, True), (319, True), (14031, True), (11000, False)])
def test_the_code_of_a_mongodb_error_decides(code, outage):
    for error in (
        pymongo.errors.OperationFailure("planned", code),
        pymongo.errors.WriteError("planned", code),
        pymongo.errors.BulkWriteError({"writeErrors": [{"code": code}]}),
        pymongo.errors.BulkWriteError({"writeErrors": [], "writeConcernErrors": [{"code": code}]}),
    ):
        assert isinstance(verdict(error), RetryLaterError) == outage


@pytest.mark.parametrize(
    ("kind", "outage"),
    [
        (redis.ConnectionError, True),
        (redis.BusyLoadingError, True),
        (redis.TimeoutError, True),
        (redis.DataError, False),
        (pika.exceptions.StreamLostError, True),
        (pika.exceptions.ShortStringTooLong, False),
        (httpx.ConnectError, True),
        (httpx.ConnectTimeout, True),
        (httpx.RemoteProtocolError, True),
        (httpx.UnsupportedProtocol, False),
    ],
)
def test_some_clients_report_a_failed_connection_without_its_cause(kind, outage):
    assert isinstance(verdict(kind("planned")), RetryLaterError) == outage


def test_without_mongodb(databases, closed_port):
    with pymongo.MongoClient("127.0.0.1", closed_port, serverSelectionTimeoutMS=1) as client:
        view = webhooks.django_view(postrider.mongodb.Inbox(client.d, "c"), print, secret=SECRET)
        assert post_to_django(view).status_code == 503


def test_an_exhausted_pool(sqlite):
    engine = sa.create_engine(sqlite.alchemy_url(), pool_size=1, max_overflow=0, pool_timeout=0)
    with engine.connect():
        assert post_through(engine.begin) == 503
    engine.dispose()


@drivers.each()
async def test_only_an_outage_in_a_handler_is_one(client, db):
    async def verdict_of(*statements):
        async def handle(*_):
            for sql in statements:
                await client.execute(sql)

        try:
            async with client.transaction():
                await client.process(Inbox("c"), Received(id="1"), handle)
        except Exception as error:
            return verdict(error)
        pytest.fail("the handler did not fail")

    insert = "INSERT INTO changes VALUES (1)"
    assert await verdict_of(insert, insert) is None
    assert await verdict_of("SELECT missing FROM changes") is None
    outage = {
        "postgres": "SELECT pg_terminate_backend(pg_backend_pid())",
        "mysql": "KILL CONNECTION_ID()",
        "sqlite": "PRAGMA query_only = ON",
    }
    found = await verdict_of(outage[db.dialect], insert)
    if not client.asynchronous:  # Django would reuse its broken connection
        connections[db.name].close()
    assert isinstance(found, RetryLaterError)


@pytest.mark.parametrize(
    ("error", "status", "retry_after"),
    [
        (RetryLaterError(), 503, None),
        (RetryLaterError("busy", delay=0.2), 503, "1"),
        (RetryLaterError(delay=timedelta(hours=10)), 503, "3600"),
        (RetryLaterError(delay=-1), 503, None),
        (NeverRetryError("no such order"), 413, None),
    ],
)
def test_a_handler_decides(sqlite, caplog, error, status, retry_after):
    def handle(*_):
        raise error from ConnectionError()

    app = flask.Flask(__name__)
    sessions = orm.sessionmaker(sa.create_engine(sqlite.alchemy_url(), poolclass=sa.NullPool))
    app.post("/")(webhooks.flask_view(Inbox("c"), handle, transaction=sessions.begin, secret=SECRET))
    for response in (
        app.test_client().post("/", data=b"1", headers=signed(b"1")),
        post_to_django(webhooks.django_view(Inbox("c"), handle, secret=SECRET)),
    ):
        assert (response.status_code, response.headers.get("Retry-After")) == (status, retry_after)
        assert response.headers.get("Postrider-Retry") == ("never" if status == 413 else None)
    assert type(error).__name__ in caplog.text
    assert sqlite.sql("SELECT * FROM inbox") == []


@pytest.mark.parametrize(
    ("error", "retry"),
    [
        (ConnectionRefusedError(), None),
        (BrokenPipeError(), "guess"),
        (ssl.SSLEOFError(), "guess"),
        (pymongo.errors.ExecutionTimeout("planned", 50), "guess"),
    ],
)
def test_a_view_marks_an_outage_that_the_event_may_have_caused(sqlite, error, retry):
    def handle(*_):
        raise error

    response = post_to_django(webhooks.django_view(Inbox("c"), handle, secret=SECRET))
    assert (response.status_code, response.headers.get("Postrider-Retry")) == (503, retry)
