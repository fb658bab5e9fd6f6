"""Celery tasks, on a broker in memory. celery_crashes.py has real servers and a worker."""

import asyncio
import json
import socket
import subprocess
import sys
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from uuid import uuid4

import pytest
from amqp.exceptions import MessageNacked, PreconditionFailed
from celery import Celery, Task, chord, group
from celery.exceptions import QueueNotFound
from kombu.exceptions import OperationalError
from redis.exceptions import OutOfMemoryError

import postrider
from postrider import NoTransactionError, Outbox, Received, Relay, RetryLaterError
from postrider._failure import causes, verdict
from postrider.celery import aenqueue, enqueue, forward
from postrider.testing import AsyncFakeTransaction, FakeTransaction
from processes import until

LATER = datetime(2100, 1, 2, tzinfo=UTC)


def add(a, b):
    return a + b


def total(numbers):
    return sum(numbers)


def new_app(**settings):
    app = Celery(set_as_current=False, fixups=[])
    app.conf.update({"broker_url": "memory://", "result_backend": "cache+memory://", **settings})
    app.conf.task_default_queue = str(uuid4())  # the queues in memory belong to the process
    app.add, app.total = (app.task(each, name=each.__name__, shared=False) for each in (add, total))
    return app


@pytest.fixture
def app():
    return new_app()


@pytest.fixture
def closed_port():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield closed.getsockname()[1]


@pytest.fixture
def stored(outbox_events):
    def store(signature):
        result = enqueue(Outbox(), tx := FakeTransaction(), signature)
        return received(outbox_events.written(tx)), result

    return store


def received(events):
    return [Received(id=e.id, type=e.type, payload=e.payload, content_type=e.content_type) for e in events]


def hand_over(app, events):
    for event in received(events):
        forward(app)(event)


def earlier_event(signature):
    """Return the event that releases up to 618293f9 stored."""
    payload = json.dumps(signature).encode()
    return Received(id="1", payload=payload, content_type="application/vnd.celery.signature+json")


def messages(app, queue=None):
    with app.connection_for_read() as connection:
        channel, name = connection.default_channel, queue or app.conf.task_default_queue
        return list(iter(lambda: channel.basic_get(name, no_ack=True), None))


def test_only_committed_tasks_reach_the_queue(app, shop):
    with suppress(KeyError), shop.conn:
        shop.sql("BEGIN IMMEDIATE")
        enqueue(Outbox(), shop.conn, app.add.s(0, 0))
        raise KeyError
    with pytest.raises(NoTransactionError):
        enqueue(Outbox(), shop.conn, app.add.s(0, 0))
    with shop.conn:
        shop.sql("BEGIN IMMEDIATE")
        result = enqueue(Outbox(), shop.conn, app.add.s(1, 2))
        enqueue(Outbox(), shop.conn, app.add.s(3, 4), available_at=LATER)
    with Relay(f"sqlite:{shop.url}", forward(app)):
        until(lambda: len(shop.ids()) == 1)
    assert [(m.headers["id"], m.decode()[0]) for m in messages(app)] == [(result.id, [1, 2])]


def test_arguments_and_options_are_kept(app, stored):
    values, queue = [LATER, Decimal("1.10"), uuid4(), b"\xff"], str(uuid4())
    signature = app.add.s(values, b=2).set(queue=queue, priority=3, eta=LATER, link=app.add.s(1))
    (events, result), (_, other) = stored(signature), stored(signature)
    for _ in range(2):
        hand_over(app, events)
    first, second = messages(app, queue)
    args, kwargs, embedded = first.decode()
    assert (args, kwargs, first.properties["priority"]) == ([values], {"b": 2}, 3)
    assert (first.headers["eta"], embedded["callbacks"][0]["task"]) == (LATER.isoformat(), "add")
    assert first.headers["id"] == second.headers["id"] == result.id != other.id
    assert second.decode() == first.decode()


def test_a_workflow_keeps_the_ids_of_its_results(app, stored):
    events, result = stored((app.add.s(1, 2) | app.add.s(3)).set(task_id="last"))
    hand_over(app, events)
    (first,) = messages(app)
    assert (first.headers["id"], result.id) == (result.parent.id, "last")
    assert first.decode()[2]["chain"][0]["options"]["task_id"] == "last"

    events, result = stored(group(app.add.s(n, n) for n in range(3)))
    hand_over(app, events)
    sent = [(m.headers["group"], m.headers["id"]) for m in messages(app)]
    assert sent == [(result.id, result.results[n].id) for n in range(3)]

    events, result = stored(chord([app.add.s(1, 1)], app.total.s()))
    hand_over(app, events)
    assert [m.decode()[2]["chord"]["options"]["task_id"] for m in messages(app)] == [result.id]


def test_maps_and_chunks_follow_the_route_of_their_task(stored):
    app = new_app(task_routes={"add": {"queue": (queue := str(uuid4()))}})
    for signature in (app.add.starmap((n, n) for n in range(2)), app.add.chunks([(2, 2), (3, 3)], 1)):
        hand_over(app, stored(signature)[0])
    assert [m.decode()[1]["it"] for m in messages(app, queue)] == [[[0, 0], [1, 1]], [[2, 2]], [[3, 3]]]


@pytest.mark.parametrize(
    ("make", "error"),
    [
        (lambda app: app.add, TypeError),
        (lambda app: app.add.s(1), TypeError),
        (lambda app: app.add.s(1, c=2), TypeError),
        (lambda app: app.add.s(1, {2}), TypeError),
        (lambda app: app.add.s(1, 2) | app.add.s(1, 2), TypeError),
        (lambda app: app.add.s(1, 2) | app.add.si(1), TypeError),
        (lambda app: app.add.s(1, 2).set(link=app.add.s()), TypeError),
        (lambda app: group(app.add.s(1, 2), app.add.s(1)), TypeError),
        (lambda app: chord([app.add.s(1, 2)], app.total.s(1)), TypeError),
        (lambda app: chord([app.add.s(1, 2)]), TypeError),
        (lambda app: app.add.s(1, 2).set(countdown="5"), TypeError),
        (lambda app: app.add.s(1, 2).set(eta=5), TypeError),
        (lambda app: app.add.s(1, 2).set(priority="high"), TypeError),
        (lambda app: app.add.s(1, 2).set(serializer="pickle"), ValueError),
        (lambda app: new_app(task_serializer="pickle").add.s(1, 2), ValueError),
        (lambda app: new_app(task_create_missing_queues=False).add.s(1, 2).set(queue="x"), QueueNotFound),
        (
            lambda app: (a := new_app(result_backend=None)).add.chunks([(1, 2)], 1).group() | a.total.s(),
            NotImplementedError,
        ),
    ],
)
def test_a_wrong_task_fails_before_it_is_written(app, make, error, outbox_events):
    signature, tx = make(app), FakeTransaction()
    with pytest.raises(error):
        enqueue(Outbox(), tx, signature)
    assert outbox_events.written(tx) == []


@pytest.mark.parametrize("scheme", ["redis", "amqp"])
def test_an_outage_stops_no_write_and_uses_no_attempt(stored, closed_port, scheme):
    url = f"://127.0.0.1:{closed_port}"
    app = new_app(broker_url=scheme + url, result_backend="redis" + url, task_publish_retry=False)
    stored(group(app.add.s(1, 2), app.add.s(3, 4)))
    stored(app.add.s(1, 2) | group(app.add.s(1), app.add.s(2)) | app.total.s())
    events, _ = stored(app.add.s(1, 2).set(ignore_result=True))
    app.conf.broker_transport_options["max_retries"] = 0
    with pytest.raises(RetryLaterError):
        hand_over(app, events)


@pytest.mark.parametrize(
    ("error", "outage"),
    [
        (OutOfMemoryError(), True),
        (MessageNacked(), True),
        (PreconditionFailed(), False),
        (TypeError(), False),
    ],
)
def test_only_a_tasks_own_fault_uses_an_attempt(app, stored, monkeypatch, error, outage):
    def publish(*_, **__):
        raise error

    monkeypatch.setattr("kombu.Producer.publish", publish)
    events, _ = stored(app.add.s(1, 2))
    with pytest.raises((RetryLaterError, OperationalError, TypeError)) as caught:
        hand_over(app, events)
    assert error in causes(caught.value)
    assert (verdict(caught.value) is not None) == outage


def test_rabbitmq_must_confirm(closed_port):
    app, used = (new_app(broker_url=f"amqp://127.0.0.1:{closed_port}") for _ in range(2))
    forward(app)
    with app.producer_or_acquire() as producer:
        assert producer.connection.transport_options["confirm_publish"]
    assert used.producer_pool is not None
    with pytest.raises(ValueError, match="confirm_publish"):
        forward(used)


def test_other_events_need_a_handler(app, stored):
    async def handle(event):
        got.append(event)

    other, got = Received(id="1", topic="celery", payload=b'{"task": "add"}'), []
    with pytest.raises(ValueError, match="otherwise="):
        forward(app)(other)
    forward(app, otherwise=got.append)(other)
    for event in (other, *stored(app.add.s(1, 2))[0]):
        asyncio.run(forward(app, otherwise=handle)(event))
    assert (got, len(messages(app))) == ([other, other], 1)


def test_the_helpers_assert_tasks(app, outbox_events):
    signature = app.add.s((1, LATER), 2).set(queue="mail") | app.signature("elsewhere")
    result = asyncio.run(aenqueue(Outbox(), tx := AsyncFakeTransaction(), signature))
    events = asyncio.run(outbox_events.awritten(tx))
    assert events.assert_task("elsewhere")["options"]["task_id"] == result.id
    for same in (app.add, app.add.s((1, LATER), 2), app.add.s([1, LATER], 2).set(queue="mail")):
        events.assert_task(same)
        with pytest.raises(AssertionError, match="1 of 2 enqueued"):
            events.assert_no_task(same)
    for other in (app.total, app.add.s(1, 2), app.add.s((1, LATER), 2).set(queue="other")):
        events.assert_no_task(other)
        with pytest.raises(AssertionError, match="0 of 2 enqueued"):
            events.assert_task(other)


def test_the_helpers_list_each_task_of_a_workflow_once(app, outbox_events):
    first = app.add.s(1, 1).set(countdown=5, link_error=app.total.s(), compression="gzip")
    body = app.total.s().set(link=app.add.s(9)) | app.add.s(4)
    enqueue(Outbox(), tx := FakeTransaction(), chord([first, app.add.s(2, 2) | app.add.s(3)], body))
    events = outbox_events.written(tx)
    assert [each["args"] for each in events.tasks()] == [[1, 1], [2, 2], [3], [], [9], [4]]
    events.assert_task(first)
    events.assert_no_task(first.clone(countdown=6))


def test_a_workflow_can_be_enqueued_twice(app, stored):
    workflow = chord([app.add.s(1, 1), app.add.s(2, 2)], app.total.s())
    (_, first), (_, second) = stored(workflow), stored(workflow)
    assert (
        len({each.id for result in (first, second) for each in (result, result.parent, *result.parent)}) == 8
    )


def test_a_task_class_works_in_the_caller(app, stored):
    class ForAccount(Task):
        def apply_async(self, args=None, kwargs=None, **options):
            if args[0] < 0:
                raise PermissionError
            return super().apply_async([*args, "added"], kwargs, **options)

    task = app.task(add, name="report", base=ForAccount, shared=False)
    hand_over(new_app(), stored(task.s(1))[0])
    assert [m.decode()[0] for m in messages(app)] == [[1, "added"]]
    with pytest.raises(PermissionError):
        stored(task.s(-1))
    with pytest.raises(PermissionError):  # not RetryLaterError, so it uses an attempt
        forward(app)(earlier_event(task.s(-1)))


@pytest.mark.parametrize("kind", ["task", "chain", "chord"])
def test_an_eager_task_runs_once_and_is_listed(outbox_events, kind):
    app, ran = new_app(task_always_eager=True), []

    @app.task(shared=False)
    def note(value):
        ran.append(value)
        return value

    first, last = app.add.s(1, 2), note.si(3)
    signature = {"task": last, "chain": first | last, "chord": chord([first], last)}[kind]
    result = enqueue(Outbox(), tx := FakeTransaction(), signature)
    events = outbox_events.written(tx)
    assert (events.assert_task(note.s(3))["options"]["task_id"], result.get()) == (result.id, 3)
    hand_over(app, events)
    assert (ran, messages(app)) == ([3], [])


def test_seconds_count_from_the_handover(app, stored):
    app.now = lambda: datetime(2000, 1, 1, tzinfo=UTC)
    events, _ = stored(app.add.s(1, 2).set(countdown=60, expires=120))
    began = datetime.now(UTC)
    hand_over(app, events)
    (message,) = messages(app)
    for header, seconds in ("eta", 60), ("expires", 120):
        start = datetime.fromisoformat(message.headers[header]) - timedelta(seconds=seconds)
        assert began <= start <= datetime.now(UTC)


def test_a_scheduled_chord_keeps_its_order(app, shop):
    def handle(event):
        send(event)
        sent.append(event.id)

    send, sent = forward(app), []
    with shop.conn:
        shop.sql("BEGIN IMMEDIATE")
        workflow = chord([app.add.s(n, n) for n in range(20)], app.total.s())
        enqueue(Outbox(), shop.conn, workflow, available_at=datetime.now(UTC) + timedelta(seconds=0.3))
    written = shop.ids()
    with Relay(f"sqlite:{shop.url}", handle):
        until(lambda: not shop.ids())
    assert sent == written


def test_the_events_of_earlier_releases_are_forwarded(app, closed_port):
    event = earlier_event(app.add.s(1, 2).set(task_id="first") | app.add.s(3))
    forward(app)(event)
    assert [(m.headers["id"], len(m.decode()[2]["chain"])) for m in messages(app)] == [("first", 1)]
    down = new_app(broker_url=f"redis://127.0.0.1:{closed_port}", task_publish_retry=False)
    down.conf.broker_transport_options = {"max_retries": 0}
    with pytest.raises(RetryLaterError):
        forward(down)(event)


def test_storing_does_not_prevent_confirmations(closed_port, stored):
    app = new_app(broker_url=f"amqp://127.0.0.1:{closed_port}")
    stored(group(app.add.s(1, 2), app.add.s(3, 4)))
    forward(app)
    with app.producer_or_acquire() as producer:
        assert producer.connection.transport_options["confirm_publish"]


def test_a_task_needs_no_other_client_than_its_brokers():
    script = """
import sys
sys.modules.update(dict.fromkeys(["redis", "django", "sqlalchemy", "pymongo", "standardwebhooks"]))
from celery import Celery
from postrider import Outbox
from postrider.celery import enqueue, forward, install
from postrider.testing import FakeTransaction
app = Celery(broker="memory://", backend="cache+memory://")
install(app)
forward(app)
enqueue(Outbox(), FakeTransaction(), app.signature("add"))
"""
    subprocess.run([sys.executable, "-c", script], cwd=Path(postrider.__file__).parents[1], check=True)
