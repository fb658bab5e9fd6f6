"""What sdk/vectors/handlers.json cannot show: wrapped forwarders and gevent."""

import sys
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import wraps
from subprocess import PIPE
from unittest.mock import Mock

import pytest
from celery import Celery

from postrider import Event, Inbox, NeverRetryError, Outbox, Received, Relay, RelayError
from postrider._tasks import NotForwardedError, note_forwarded, note_forwarder, require_forwarding
from postrider.celery import forward
from postrider.webhooks import flask_view
from processes import PATIENCE, python

TASK = Received(id="1", content_type="application/vnd.celery.signature+json")


@pytest.fixture(autouse=True)
def new_process(monkeypatch):
    monkeypatch.setattr("postrider._tasks._Process.targets", None)
    monkeypatch.setattr("postrider._tasks._Process.send", None)
    monkeypatch.setattr("postrider._tasks._Process.acknowledged", deque())


def test_a_forwarder_counts_in_any_thread_and_keeps_its_errors():
    with pytest.raises(KeyError), require_forwarding(TASK), ThreadPoolExecutor() as pool:
        raise KeyError(pool.submit(note_forwarded, replace(TASK)).result())
    with pytest.raises(NeverRetryError), require_forwarding(TASK):
        raise NeverRetryError


def test_the_default_leaves_a_connection_of_psycopgs_pool_and_slows_no_forwarder(tmp_path, monkeypatch):
    command = tmp_path / "postrider"
    command.write_text('#!/bin/sh\nhead -c 60 | tail -c 52 >"$0.start"\n')
    command.chmod(0o700)

    def start_frame(handler=print, **options):
        with pytest.raises(RelayError):
            Relay("sqlite:shop.db", handler, command=command, **options).start()
        return command.with_suffix(".start").read_text()

    monkeypatch.setitem(sys.modules, "psycopg_pool", Mock())
    assert '"concurrency":3,"job_concurrency":0' in start_frame()
    forwarder = forward(Celery("shop", broker="memory://", set_as_current=False))
    wrapper = wraps(forwarder)(lambda event: forwarder(event))  # it may open a transaction
    assert '"concurrency":3,"job_concurrency":8' in start_frame(forwarder)
    assert '"concurrency":3,"job_concurrency":0' in start_frame(wrapper)
    assert '"concurrency":5,"job_concurrency":0' in start_frame(forwarder, concurrency=5)
    monkeypatch.delitem(sys.modules, "psycopg_pool")
    assert '"concurrency":8,"job_concurrency":0' in start_frame()


def through_inbox(shop, handler):
    with require_forwarding(TASK), shop.conn:
        shop.sql("BEGIN IMMEDIATE")
        return Inbox("billing").process(shop.conn, TASK, lambda _, event: handler(event))


def test_an_inbox_keeps_a_task_for_the_release_that_forwards_it(shop):
    with pytest.raises(NotForwardedError):
        through_inbox(shop, id)
    note_forwarder("shop", pytest.fail)
    assert [through_inbox(shop, note_forwarded) for _ in range(2)] == [True, False]


def test_a_recorded_task_is_forwarded_after_a_restart(shop, monkeypatch):
    from celery import Celery

    from postrider.celery import forward

    with shop.conn:
        shop.sql("BEGIN IMMEDIATE")
        Inbox("billing").process(shop.conn, TASK, lambda *_: None)
    monkeypatch.setattr("postrider.celery.Forwarder.send", send := Mock(side_effect=[KeyError, None]))
    forward(Celery(broker="memory://", set_as_current=False, fixups=[]))
    with pytest.raises(KeyError):
        through_inbox(shop, pytest.fail)
    assert ([through_inbox(shop, pytest.fail) for _ in range(2)], send.call_count) == ([False, False], 2)


def test_a_handler_can_forward_after_its_inbox(shop):
    note_forwarder("shop", pytest.fail)
    for is_new in True, False:
        with require_forwarding(TASK), shop.conn:
            shop.sql("BEGIN IMMEDIATE")
            assert Inbox("billing").process(shop.conn, TASK, lambda *_: None) == is_new
            note_forwarded(TASK)


def test_an_ignored_task_waits_if_there_are_several_forwarders(shop):
    note_forwarder("shop", note_forwarded)
    note_forwarder("mail", note_forwarded)
    for _ in range(2):
        with pytest.raises(NotForwardedError):
            through_inbox(shop, id)


def test_a_view_acknowledges_only_a_forwarded_task(shop):
    from flask import Flask

    def begin():
        shop.sql("BEGIN IMMEDIATE")
        return shop.conn

    handlers, app = [id, note_forwarded], Flask("shop")
    view = flask_view(Inbox("billing"), lambda _, e: handlers.pop(0)(e), transaction=begin, unsigned=True)
    app.post("/")(view)
    headers = {"ce-specversion": "1.0", "ce-id": "1", "content-type": TASK.content_type}
    answers = [app.test_client().post("/", headers=headers, data="{}") for _ in range(3)]
    assert ([each.status_code for each in answers], handlers) == ([503, 204, 204], [])
    assert answers[0].headers["Postrider-Retry"] == "unforwarded"


GEVENT = """
from gevent import monkey
monkey.patch_all()
import os, postrider

def handle(event):
    print(event.id)
    os.kill(os.getpid(), 15)

postrider.Relay("sqlite:shop.db", handle).run()
"""


@pytest.mark.full_tier
@pytest.mark.parametrize("preload", ["", "import postrider; postrider.Relay"])
def test_a_relay_runs_and_stops_under_gevent(shop, tmp_path, preload):
    with shop.conn:
        shop.sql("BEGIN IMMEDIATE")
        ids = Outbox().write(shop.conn, Event("orders", b"1"))
    with python("-c", preload + GEVENT, cwd=tmp_path, stdout=PIPE) as app:
        assert app.communicate(timeout=PATIENCE)[0].split() == ids
    assert (app.returncode, shop.ids()) == (0, [])
