"""Unchanged calls of an installed Celery application."""

import asyncio
import gc
import pickle
import socket
from contextlib import contextmanager, nullcontext, suppress
from contextvars import copy_context
from unittest.mock import Mock, patch
from uuid import uuid4

import asyncpg
import celery
import psycopg
import pytest
import sqlalchemy
from asgiref.sync import async_to_sync, sync_to_async
from celery import Celery, Task, chord, group, signals
from celery.app.trace import build_tracer
from celery.beat import ScheduleEntry, Scheduler
from django.core import checks
from django.db import connection, connections, transaction
from django.test import TestCase as DjangoCase
from django.test import override_settings
from kombu import Exchange, Queue, binding
from pymongo import AsyncMongoClient
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, registry

from postrider import (
    Names,
    NoTransactionError,
    Outbox,
    RetryLaterError,
    TransactionEndedError,
    ValidationError,
)
from postrider import mongodb as documents
from postrider._celery.hooks import attach
from postrider.celery import ausing, direct, enqueue, forward, install, using
from postrider.django.relay import create_relay
from postrider.testing import FakeTransaction
from processes import until
from test_celery import LATER, add, hand_over, messages, new_app, received

pytestmark = [pytest.mark.usefixtures("sqlite"), pytest.mark.filterwarnings("error:postrider")]


def with_producer(app):
    with app.producer_pool.acquire(block=True) as producer:
        return app.add.apply_async((1, 2), producer=producer)


def frozen(app):
    (workflow := group(app.add.s(1, 2), app.add.s(3, 4))).freeze()
    return workflow.delay()


CALLS = {
    "delay": lambda app: app.add.delay(1, 2),
    "apply_async": lambda app: app.add.apply_async((1, 2), countdown=5),
    "send_task": lambda app: app.send_task("elsewhere", (1,), {"name": 2}, 5),
    "producer": with_producer,
    "connection": lambda app: app.add.apply_async((1, 2), connection=app.connection_for_write()),
    "chain": lambda app: (app.add.s(1, 2) | group(app.add.s(3), app.add.s(4)))(),
    "group": lambda app: group(app.add.s(n, n) for n in range(3))(),
    "frozen group": frozen,
    "saved group": lambda app: group([app.add.s(1, 2)])().save(),
    "chord": lambda app: chord([app.add.s(1, 2), app.add.s(3, 4)])(app.total.s()),
    "nested chord": lambda app: chord([app.add.s(1, 2) | group(app.add.s(3), app.add.s(4))])(app.total.s()),
    "chunks": lambda app: app.add.chunks([(1, 2), (3, 4)], 1)(),
}


@pytest.fixture
def app():
    install(app := new_app())
    return app


@pytest.fixture
def written(outbox_events):
    return lambda: outbox_events.written(connection)


@contextmanager
def rolled_back(alias="default"):
    with transaction.atomic(alias):
        yield
        transaction.set_rollback(True, alias)


def arguments(app):
    return [message.decode()[0] for message in messages(app)]


def work(task, **request):
    """Run a task as a worker does."""
    request |= {"id": (id := str(uuid4())), "delivery_info": {}}
    return build_tracer(task.name, task, app=task.app)(id, (), {}, request)


@pytest.mark.parametrize("call", CALLS.values(), ids=list(CALLS))
def test_a_call_commits_with_the_transaction(app, written, call):
    with rolled_back():
        call(app)
    assert written() == []
    with transaction.atomic():
        call(app)
    assert messages(app) == []
    hand_over(Celery(broker="memory://", backend="cache+memory://", set_as_current=False), written())
    call(plain := new_app())
    assert arguments(app) == arguments(plain) != []


@pytest.mark.parametrize("backend", ["redis", "rpc"])
def test_the_caller_connects_to_nothing(monkeypatch, written, backend):
    monkeypatch.setattr(socket.socket, "connect", connect := Mock(side_effect=SystemExit))
    install(app := new_app(broker_url="amqp://127.0.0.1:1", result_backend=f"{backend}://127.0.0.1:1"))
    app.conf.task_send_sent_event = True
    calls = [
        call for name, call in CALLS.items() if backend != "rpc" or not ("chord" in name or "saved" in name)
    ]
    with transaction.atomic():
        for call in calls:
            call(app)
    gc.collect()
    assert (connect.call_count, len(written()) >= len(calls)) == (0, True)


@pytest.mark.parametrize("settings", [{}, {"task_compression": "zlib"}, {"task_protocol": 1}])
def test_the_message_is_the_one_that_celery_sends(written, settings):
    def stamp(headers, **_):
        headers["tenant"] = "acme"

    def send():
        app.add.apply_async(
            ("é", LATER), task_id="1", eta=LATER, priority=3, exchange=exchange, routing_key="a.b"
        )

    exchange = Exchange(str(uuid4()), "topic")
    queue = Queue(str(uuid4()), [binding(exchange, "a.*")])
    install(app := new_app(task_routes={"add": {"declare": [queue], "exchange_type": "topic"}}, **settings))
    signals.before_task_publish.connect(stamp)
    send()
    signals.before_task_publish.disconnect(stamp)
    hand_over(new_app(), written())
    with direct():
        send()
    ours, plain = messages(app, queue.name)
    assert (ours.body, ours.headers) == (plain.body, {**plain.headers, "tenant": "acme"})
    assert {**ours.properties, "delivery_tag": 0} == {**plain.properties, "delivery_tag": 0}
    written().assert_task(app.add.s("é", LATER).set(priority=3))


def test_a_callback_subscribes_and_hears_of_a_task_that_has_finished():
    install(app := new_app(result_backend="redis://127.0.0.1:1"))
    app.backend.result_consumer = consumer = Mock()
    app.backend.get_task_meta = Mock(return_value={"status": "SUCCESS", "result": 3})
    single, several = CALLS["delay"](app), CALLS["group"](app)
    assert consumer.mock_calls == []
    for result in single, several:
        result.then(lambda *_, id=result.id: consumer.heard(id))
        consumer.heard.assert_called_with(result.id)
    assert [call.args[0] for call in consumer.consume_from.mock_calls] == [
        each.id for each in (single, *several)
    ]


def test_only_a_chord_is_ordered_and_its_bookkeeping_waits(app, written):
    with transaction.atomic():
        header = CALLS["chord"](app).parent
        saved = CALLS["saved group"](app)
    events = written()
    assert [e.key == events[0].key for e in events] == [True] * 4 + [False] * 2
    assert (events[0].type, events[4].key) == ("celery.chord", "")
    assert [app.GroupResult.restore(each.id) for each in (header, saved)] == [None, None]
    hand_over(app, events)
    assert [app.GroupResult.restore(each.id).results for each in (header, saved)] == [
        header.results,
        saved.results,
    ]


def test_a_call_outside_a_transaction_gets_its_own(app, db):
    async def view():
        app.add.delay(1, 2)

    install(app, databases=[db.name])
    app.add.delay(1, 2)
    asyncio.run(view())
    with transaction.atomic(db.name):
        transaction.on_commit(lambda: app.add.delay(1, 2), db.name)
    with rolled_back(db.name):
        asyncio.run(view())
    assert (len(db.ids()), messages(app)) == (3, [])


def test_a_coroutine_joins_the_transaction_around_async_to_sync(app, db):
    @async_to_sync
    async def send(then=lambda _: None):
        await sync_to_async(then)(result := app.add.delay(1, 2))
        return result

    install(app, databases=[db.name])
    with rolled_back(db.name):
        send()
    with transaction.atomic(db.name):
        send(lambda _: transaction.set_rollback(True, db.name))
    assert db.ids() == []
    install(app, databases=[db.name], strict=True)
    with transaction.atomic(db.name):
        with pytest.raises(RuntimeError, match="never end"):
            send().get(timeout=1)
        with pytest.raises(RuntimeError, match="never end"):
            send(lambda result: result.get(timeout=1))
    assert (len(db.ids()), messages(app)) == (2, [])


def test_another_thread_under_async_to_sync_is_reported(app, postgres):
    def send():
        app.add.delay(1, 2)
        connections["postgres"].close()

    install(app, databases=["postgres"])
    with rolled_back("postgres"), pytest.warns(RuntimeWarning, match="async_to_sync"):
        async_to_sync(asyncio.to_thread)(send)
    assert len(postgres.ids()) == 1


def test_without_autocommit_a_lone_call_commits_and_another_joins(app, db):
    install(app, databases=[db.name])
    (conn := connections[db.name]).set_autocommit(False)
    try:
        app.add.delay(1, 2)
        conn.cursor().execute("INSERT INTO changes VALUES (1)")
        app.add.delay(3, 4)
    finally:
        conn.rollback()
        conn.set_autocommit(True)
    assert (len(db.ids()), db.column("SELECT n FROM changes")) == (1, [])


@pytest.mark.parametrize(
    ("trouble", "hint"),
    [
        (lambda: patch("postrider._celery.transactions._django_settings", lambda: None), "begin="),
        (lambda: override_settings(POSTRIDER={"names": Names(prefix="missing_")}), "OperationalError"),
    ],
)
def test_a_call_that_cannot_be_stored_warns_once(app, trouble, hint):
    with trouble():
        with pytest.warns(RuntimeWarning, match=hint) as caught:
            app.add.delay(1, 2)
        app.add.delay(3, 4)
    assert ([w.filename for w in caught], arguments(app)) == ([__file__], [[1, 2], [3, 4]])


def test_another_broker_or_database_is_reported(app, postgres, sqlite):
    with transaction.atomic(), pytest.warns(RuntimeWarning, match="another broker"):
        app.add.apply_async((1, 2), connection=app.connection_for_write("memory://other"))
    with rolled_back("postgres"), pytest.warns(RuntimeWarning, match="'postgres'"):
        app.add.delay(3, 4)
    install(app, databases=["default", "postgres"])
    with transaction.atomic("postgres"):
        app.add.delay(5, 6)
    assert (arguments(app), len(sqlite.ids()), len(postgres.ids())) == ([[1, 2]], 1, 1)


@pytest.mark.parametrize("eager", [False, True])
@pytest.mark.parametrize("name", ["delay", "chain", "group", "chord"])
def test_strict_mode_finds_calls_outside_a_transaction(written, eager, name):
    install(app := new_app(task_always_eager=eager, postrider_strict=True))
    with pytest.raises(NoTransactionError, match="outside a transaction"):
        CALLS[name](app)
    assert (written(), messages(app)) == ([], [])
    for block in transaction.atomic(), direct():
        with block:
            CALLS[name](app)
    assert bool(written()) == bool(messages(app)) == (not eager)


def test_the_transaction_of_a_test_case_does_not_count(app, written):
    atomics = DjangoCase._enter_atomics()
    try:
        with DjangoCase.captureOnCommitCallbacks() as callbacks, transaction.atomic():
            app.add.delay(1, 2)
        app.add.delay(3, 4)
        assert (len(written()), callbacks) == (2, [])
        install(app, strict=True)
        with pytest.raises(NoTransactionError):
            app.add.delay(5, 6)
    finally:
        DjangoCase._rollback_atomics(atomics)
    assert written() == []


@pytest.mark.skipif(celery.VERSION < (5, 4), reason="it has no delay_on_commit")
def test_delay_on_commit_stores_at_once_unless_eager_or_mocked(app, written):
    from celery.contrib.django.task import DjangoTask

    @app.task(base=DjangoTask, shared=False)
    def task(name):
        ran.append(name)

    install(app, strict=True)
    ran = []
    with transaction.atomic():
        task.delay_on_commit(name=1)
        task.apply_async_on_commit([2])
        with direct():
            task.delay_on_commit(3)
        with patch.object(task, "delay") as mock:
            task.delay_on_commit(4)
        assert (len(written()), messages(app), mock.called) == (2, [], False)
    assert (len(written()), arguments(app), mock.called) == (2, [[3]], True)
    app.conf.task_always_eager = True
    with transaction.atomic():
        task.delay_on_commit(5)
        assert ran == []
    assert ran == [5]


@pytest.mark.parametrize("again", ["retry", "replace"])
def test_a_retry_survives_its_rollback(app, written, again):
    @app.task(bind=True, shared=False)
    @transaction.atomic
    def flaky(self):
        app.add.delay(1, 2)
        raise self.retry() if again == "retry" else self.replace(flaky.s())

    work(flaky)
    assert ([m.headers["task"] for m in messages(app)], written()) == ([flaky.name], [])


def test_a_worker_stores_its_tasks_calls_but_not_celerys(app, written):
    @app.task(shared=False)
    def parent():
        app.add.s(0, 0).delay()
        return 1

    work(parent, chain=[app.add.s(2)], callbacks=[app.add.s(3), app.add.s(4)])
    install(app, strict=True)
    Scheduler(app, lazy=True).apply_async(ScheduleEntry("tick", "add", args=(5, 5), schedule=1, app=app))
    assert sorted(arguments(app)) == [[1, 2], [1, 3], [1, 4], [5, 5]]
    assert [each["args"] for each in written().tasks()] == [[0, 0]]


def test_a_failed_transaction_needs_direct(app):
    with transaction.atomic():
        transaction.set_rollback(True)
        with pytest.raises(TransactionEndedError, match="direct"):
            app.add.delay(1, 2)
        with direct():
            app.add.delay(3, 4)
    assert arguments(app) == [[3, 4]]


def test_other_applications_and_control_commands_are_unchanged(app, written, caplog):
    with transaction.atomic():
        (other := new_app()).add.delay(1, 2)
        app.control.revoke("1")
    assert (arguments(other), written()) == ([[1, 2]], [])
    other.add.delay(3, 4)
    assert caplog.text.count("install it too") == 1


@pytest.mark.parametrize("kind", ["django", "sqlalchemy", "sqlite3"])
def test_waiting_before_the_commit_raises(app, sqlite, kind):
    @contextmanager
    def begin():
        if kind == "django":
            with transaction.atomic():
                yield
        elif kind == "sqlalchemy":
            with session.begin(), using(session):
                yield
        else:
            with sqlite.conn, using(sqlite.conn):
                sqlite.sql("BEGIN IMMEDIATE")
                yield

    session = Session(sqlalchemy.create_engine(sqlite.alchemy_url(), poolclass=sqlalchemy.NullPool))
    with begin():
        results = [CALLS[name](app) for name in ("delay", "chain", "group", "chord")]
        for result in results:
            with pytest.raises(RuntimeError, match="never end"):
                result.get(timeout=1)
        assert app.add.apply_async((1, 2), ignore_result=True).get() is None
    app.backend.mark_as_done(results[0].id, 3)
    with begin():
        app.add.delay(1, 2)
        assert results[0].get() == 3


def test_a_block_names_its_transaction_until_it_ends(app, postgres, sqlite):
    engine = sqlalchemy.create_engine(postgres.alchemy_url(), poolclass=sqlalchemy.NullPool)
    install(app, begin=engine.begin)
    with Session(engine) as session, using(session):
        with pytest.raises(NoTransactionError):
            app.add.delay(0, 0)
        with suppress(KeyError), session.begin():
            app.add.delay(0, 0)
            raise KeyError
        with session.begin(), rolled_back():
            app.add.delay(1, 2)
        inherited = copy_context()
    inherited.run(app.add.delay, 3, 4)
    assert (len(postgres.ids()), sqlite.ids(), messages(app)) == (2, [], [])


def test_an_asynchronous_block_writes_in_the_transaction_around_it(app, postgres):
    async def send(tx, then):
        async with ausing(tx):
            app.add.delay(1, 2)
            await then()

    async def main():
        engine = create_async_engine(postgres.alchemy_url("asyncpg"), poolclass=sqlalchemy.NullPool)
        async with AsyncSession(engine) as session, session.begin():
            await send(session, session.flush)
            with suppress(KeyError):
                await send(session, Mock(side_effect=KeyError))
        async with engine.connect() as conn:
            for end in conn.commit, conn.rollback:
                await conn.begin()
                with pytest.raises(TransactionEndedError):
                    await send(conn, end)

    asyncio.run(main())
    assert (len(postgres.ids()), messages(app)) == (2, [])


def test_a_savepoint_of_a_session_undoes_its_tasks(app, postgres):
    class Change:
        def __init__(self):
            self.n = 1

    async def main():
        engine = create_async_engine(postgres.alchemy_url("asyncpg"), poolclass=sqlalchemy.NullPool)
        async with AsyncSession(engine) as session, session.begin(), ausing(session):
            app.send_task("before")
            async with session.begin_nested():
                app.send_task("released")
                async with session.begin_nested() as savepoint:
                    async with session.begin_nested():
                        app.send_task("undone by its parent")
                    await savepoint.rollback()
                with suppress(sqlalchemy.exc.IntegrityError):
                    async with session.begin_nested():
                        app.send_task("undone by a flush")
                        session.add(Change())
            app.send_task("after")

    column = sqlalchemy.Column("n", sqlalchemy.Integer, primary_key=True)
    registry().map_imperatively(Change, sqlalchemy.Table("changes", sqlalchemy.MetaData(), column))
    postgres.sql("INSERT INTO changes VALUES (1)")
    asyncio.run(main())
    assert postgres.column("SELECT type FROM outbox ORDER BY id") == ["before", "released", "after"]


@pytest.mark.parametrize("driver", ["sqlalchemy", "psycopg", "asyncpg"])
def test_a_savepoint_of_a_connection_needs_its_own_block(app, postgres, driver):
    async def send(inner):
        if driver == "sqlalchemy":
            engine = create_async_engine(postgres.alchemy_url("asyncpg"), poolclass=sqlalchemy.NullPool)
            conn = await engine.connect()
            begin, savepoint = conn.begin, conn.begin_nested
        else:
            conn = await (asyncpg if driver == "asyncpg" else psycopg.AsyncConnection).connect(postgres.url)
            begin = savepoint = conn.transaction
        async with begin(), ausing(conn):
            with suppress(KeyError):
                async with savepoint(), inner(conn):
                    app.add.delay(1, 2)
                    raise KeyError
        await conn.close()

    asyncio.run(send(ausing))
    assert postgres.ids() == []
    with pytest.warns(RuntimeWarning, match="savepoint"):
        asyncio.run(send(nullcontext))


def test_mongodb(app, mongodb):
    async def main():
        async with AsyncMongoClient(*mongodb.client.address) as client, client.start_session() as session:
            install(app, documents.Outbox(client[mongodb.name]))
            async with await session.start_transaction(), ausing(session):
                app.add.delay(3, 4)

    install(app, documents.Outbox(mongodb))
    with mongodb.client.start_session() as session, using(session):
        for end in session.abort_transaction, session.commit_transaction:
            session.start_transaction()
            app.add.delay(1, 2)
            end()
    asyncio.run(main())
    assert (mongodb.outbox.count_documents({}), messages(app)) == (2, [])


def test_pickle_needs_permission_on_both_sides(written):
    install(app := new_app(task_serializer="pickle"))
    with pytest.raises(ValueError, match="allow_pickle"):
        app.add.delay({1}, 2)
    install(app, allow_pickle=True)
    app.add.delay({1}, 2)
    written().assert_task(app.add.s({1}, 2))
    with pytest.raises(ValueError, match="allow_pickle"):
        hand_over(new_app(), written())
    hand_over(app, written())
    assert [pickle.loads(m.body)[0] for m in messages(app)] == [({1}, 2)]


@pytest.mark.parametrize("name", ["delay", "chain", "chord"])
def test_pickle_is_found_before_production(name):
    def reported():
        return [message.id for message in checks.run_checks(tags=["postrider"]) if "pickle" in message.msg]

    install(app := new_app(task_serializer="pickle", accept_content=["pickle", "json"]))
    try:
        assert reported() == ["postrider.E001"]
        app.conf.task_always_eager = True
        assert reported() == ["postrider.W001"]
        with pytest.warns(RuntimeWarning, match="allow_pickle"):
            CALLS[name](app)
        install(app, strict=True)
        with transaction.atomic(), pytest.raises(ValueError, match="allow_pickle"):
            CALLS[name](app)
        with direct():
            CALLS[name](app)
    finally:
        install(app, allow_pickle=True)
    CALLS[name](app)
    assert reported() == []


@pytest.mark.full_tier
def test_a_large_message_passes_and_a_huge_one_is_refused(app, db, command):
    install(app, databases=[db.name])
    with transaction.atomic(db.name):
        with pytest.raises(ValidationError, match="payload"):
            app.add.delay("x" * (70 << 20), "")
        app.add.delay(large := "x" * ((7 << 20) - 5000), "")
    with create_relay(using=db.name, celery=app):
        until(lambda: not db.ids())
    assert arguments(app) == [[large, ""]]


def test_a_task_goes_only_to_the_broker_of_its_application(outbox_events):
    shop, mail, renamed = (new_app(broker_url=f"memory://{host}") for host in ("a", "b", "b"))
    shop.main, mail.main, renamed.main = "shop", "mail", "post"
    shop.producer_or_acquire = Mock(side_effect=SystemExit)
    with using(tx := FakeTransaction()):
        mail.add.delay(1, 2)
    (event,) = received(outbox_events.written(tx))
    with pytest.raises(RetryLaterError, match="'mail'"):
        forward(shop)(event)
    forward(shop, mail)(event)
    forward(renamed)(event)
    assert arguments(mail) == [[1, 2]] * 2


@pytest.mark.parametrize(("prefix", "enqueued"), [("mail:", False), ("", False), ("mail:", True)])
def test_a_task_keeps_the_prefix_of_its_application(outbox_events, prefix, enqueued):
    shop, mail = (new_app(broker_transport_options={"global_keyprefix": each}) for each in ("shop:", prefix))
    shop.producer_or_acquire = Mock(side_effect=SystemExit)
    with using(tx := FakeTransaction()):
        enqueue(Outbox(), tx, mail.add.s(1, 2)) if enqueued else mail.add.delay(1, 2)
    (event,) = received(outbox_events.written(tx))
    with pytest.raises(RetryLaterError, match="broker_transport_options"):
        forward(shop)(event)
    forward(shop, mail)(event)
    assert arguments(mail) == [[1, 2]]


def test_the_copy_in_a_spawned_worker_is_installed_too(app, written):
    install(app, topic="tasks")
    pickle.loads(pickle.dumps(app)).send_task("add", (1, 2))
    written().assert_one(topic="tasks")


def test_install_takes_a_proxy_such_as_current_app(app, written):
    install(celery.local.Proxy(lambda: app), topic="tasks")
    app.send_task("add", (1, 2))
    written().assert_one(topic="tasks")


def test_install_refuses_what_it_cannot_use(app, monkeypatch):
    for wrong in {"app": add}, {"outbox": connection}, {"databases": "default"}, {"begin": direct()}:
        with pytest.raises(TypeError, match="hint"):
            install(**{"app": app, **wrong})
    with pytest.raises(RuntimeError, match="has no vanished"):
        attach([(Task, "vanished", print)])
    monkeypatch.setattr(celery, "VERSION", (5, 2, 7))
    with pytest.raises(RuntimeError, match="too old"):
        attach([])
