"""The helpers for an application's tests."""

import asyncio
import subprocess
import sys
from contextlib import suppress
from operator import attrgetter
from pathlib import Path

import flask
import pytest
from django.http import HttpResponse
from django.test import AsyncClient, Client, override_settings
from django.urls import path

import drivers
import postrider.mongodb
from postrider import Event, Outbox, from_webhook
from postrider.testing import AsyncFakeTransaction, Events, FakeTransaction
from test_webhooks import SECRET


@pytest.mark.parametrize("driver", drivers.DRIVERS)
def test_only_this_tests_events_that_were_not_rolled_back_are_found(driver, request, outbox_events):
    async def test(client, db):
        db.sql("INSERT INTO outbox (topic) VALUES ('earlier')")
        with suppress(ZeroDivisionError):
            async with client.transaction():
                await client.write(Outbox(), Event("undone", None))
                raise ZeroDivisionError
        async with client.transaction():
            ids = await client.write(Outbox(), Event("a", None), Event("b", None))
        read = outbox_events.awritten if client.asynchronous else outbox_events.written
        events = await drivers.result(read(client.tx))
        assert [(e.id, e.topic) for e in events] == [(ids[0], "a"), (ids[1], "b")]

    database, loop, connect = drivers.DRIVERS[driver]
    drivers.run(test, request.getfixturevalue(database), loop, connect)


def test_assert_one(outbox_events):
    tx = FakeTransaction()
    Outbox().write(tx, Event("t", None), Event("t", b"\xff"), Event.json("t", {"a": 1, "b": 2}, key="k"))
    events = outbox_events.written(tx)
    assert events.assert_one(json={"b": 2, "a": 1}).key == "k"
    assert events.matching(json=None) == outbox_events.written(FakeTransaction()) == []
    with pytest.raises(AssertionError, match="3 of 3 written events"):
        events.assert_one(topic="t")
    with pytest.raises(AssertionError, match=r"(?s)0 of 3 .*key='k'"):
        events.assert_one(key="other")


def test_an_asynchronous_fake(outbox_events):
    tx = AsyncFakeTransaction()
    asyncio.run(Outbox().awrite(tx, Event("t", None)))
    asyncio.run(outbox_events.awritten(tx)).assert_one(topic="t")


def test_written_and_not_written():
    events = Events([Event.json("t", 1, key=17), Event.json("t", 2, key=17)])
    assert events.assert_written(key=17) is events[0]
    events.assert_not_written(key=17, json=3)
    with pytest.raises(AssertionError, match="0 of 2"):
        events.assert_written(json=3)
    with pytest.raises(AssertionError, match="2 of 2"):
        events.assert_not_written(key=17)
    with pytest.raises(TypeError, match="no field 'tpoic'"):
        Events().assert_not_written(tpoic="t")


def test_an_open_transaction_of_mongodb(mongodb, outbox_events):
    with mongodb.client.start_session() as session:
        session.start_transaction()
        postrider.mongodb.Outbox(mongodb).write(session, Event("t", None))
        outbox_events.written_in_mongodb(mongodb, session).assert_written(topic="t")
    outbox_events.written_in_mongodb(mongodb).assert_not_written()


def test_the_helpers_need_no_pytest():
    script = "from postrider.testing import OutboxEvents"
    subprocess.run([sys.executable, "-S", "-c", script], cwd=Path(postrider.__file__).parents[1], check=True)


@pytest.mark.parametrize("kind", ["django", "django-async", "flask"])
def test_deliver_keeps_every_field(databases, kind):
    def receive(headers, body):
        got.append(from_webhook(headers, body, secret=SECRET))
        return ""

    got, app = [], flask.Flask(__name__)
    app.post("/")(lambda: receive(flask.request.headers, flask.request.get_data()))
    urls = [path("", lambda request: HttpResponse(receive(request.headers, request.body)))]
    odd = Event("é", b"\xff", key=" %41\n", type="ü", headers={"X-A": " é"}, content_type="a/b")
    odd.schema_version, odd.subject_version = 2, 2**62
    events = Events([odd, Event("t", b"", type="t"), Event("t", None, type="t", content_type="")])
    with override_settings(ROOT_URLCONF=type("URLs", (), {"urlpatterns": urls})):
        if kind == "django-async":
            asyncio.run(events.adeliver(AsyncClient(), "/", secret=SECRET, twice=True))
        else:
            events.deliver(
                Client() if kind == "django" else app.test_client(), "/", secret=SECRET, twice=True
            )
    fields = attrgetter(
        "topic", "key", "type", "payload", "content_type", "schema_version", "subject_version"
    )
    assert list(map(fields, got[::2])) == list(map(fields, events))
    assert got[0].headers["x-a"] == " é"
    assert got[0].id == got[1].id != got[2].id


def test_deliver_fails_unless_something_is_accepted():
    client = flask.Flask(__name__).test_client()
    with pytest.raises(AssertionError, match="no event"):
        Events().deliver(client, "/")
    with pytest.raises(AssertionError, match="answered 404"):
        Events([Event("t", None)]).deliver(client, "/")
