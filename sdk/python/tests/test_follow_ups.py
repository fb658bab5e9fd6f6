"""A handler behind consume: its table, its follow-up events and its tests."""

import sqlite3
from contextlib import closing, contextmanager
from typing import TYPE_CHECKING

import flask
import pytest

from postrider import Event, Handlers, Inbox, Outbox
from postrider.testing import Events, received, record_events
from postrider.webhooks import flask_view

if TYPE_CHECKING:
    from sqlite3 import Connection

    from werkzeug.test import TestResponse

PLACED = Event.json("orders", {"id": 17}, key="17", type="order.placed")


@pytest.fixture
def transaction(sqlite):
    @contextmanager
    def begin():
        with closing(sqlite3.connect(sqlite.url.removeprefix("sqlite:"), isolation_level=None)) as conn, conn:
            conn.execute("BEGIN IMMEDIATE")
            yield conn

    return begin


def test_a_follow_up_is_written_once_however_often_its_cause_is_applied(transaction):
    inbox, cause = Inbox("billing"), received(PLACED)

    def bill(tx, event):
        for name in ("invoice", "receipt"):
            if inbox.once(tx, event, name):
                Outbox().write(tx, Event.json(name, event.json(), key=event.key))

    def fail(tx, event):
        bill(tx, event)
        raise ZeroDivisionError

    with transaction() as tx:
        with pytest.raises(ZeroDivisionError):
            inbox.process(tx, cause, fail)
        for _ in range(2):
            assert inbox.process(tx, cause, bill)
            tx.execute("DELETE FROM inbox WHERE consumer = 'billing'")
        assert tx.execute("SELECT topic FROM outbox ORDER BY id").fetchall() == [("invoice",), ("receipt",)]


def test_annotations_may_name_types_that_only_a_type_checker_imports(transaction):
    table, seen, app = Handlers(), [], flask.Flask("shop")

    @table.on("order.*")
    def handle(tx: Connection, event):
        seen.append(event.key)

    class Client:
        def post(self, path, **options) -> TestResponse:
            return app.test_client().post(path, **options)

    app.post("/")(flask_view(Inbox("billing"), table, transaction=transaction, unsigned=True))
    Events([PLACED]).deliver(Client(), "/")
    assert seen == ["17"]


def test_a_view_takes_a_table_of_handlers(transaction):
    table, seen, app = Handlers(), [], flask.Flask("shop")
    table.on("order.*")(lambda tx, event: seen.append((tx.in_transaction, event.key)))
    table.ignore("cart.*")
    app.post("/")(flask_view(Inbox("billing"), table, transaction=transaction, unsigned=True))
    Events([PLACED, Event.json("carts", {}, type="cart.filled")]).deliver(app.test_client(), "/", twice=True)
    assert seen == [(True, "17")]

    table.on("refund")(lambda event: None)
    with pytest.raises(TypeError, match="'refund' must take the transaction"):
        flask_view(Inbox("billing"), table, transaction=transaction, unsigned=True)


def test_a_received_event_is_not_recorded(tmp_path, monkeypatch):
    monkeypatch.setattr(Outbox, "_taps", [])
    record_events(tmp_path / "events")
    event = received(PLACED)
    assert (event.topic, event.key, event.type, event.json()) == ("orders", "17", "order.placed", {"id": 17})
    assert not (tmp_path / "events").exists()
