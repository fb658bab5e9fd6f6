"""How a forwarder treats queues, refusals, outages and delays."""

import json
import logging
import random
import subprocess
import threading
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import celery
import kombu
import pytest
from amqp.exceptions import MessageNacked

from postrider import Event, Outbox, Relay, RetryLaterError
from postrider._celery.refusals import MOST_TRACKED, ROUNDS, Evidence
from postrider._failure import verdict
from postrider.celery import forward, install, using
from postrider.testing import FakeTransaction
from processes import PATIENCE, until
from test_celery import new_app, received


@pytest.fixture
def app():
    return new_app()


@pytest.fixture
def broker(monkeypatch):
    """Replace the broker. `answer` can raise, and `got` has the options of the accepted messages."""

    def publish(_, body, **options):
        fake.answer(json.loads(body)[0], options["routing_key"])
        fake.got.append(options)

    fake = SimpleNamespace(answer=lambda *_: None, got=[])
    monkeypatch.setattr(kombu.Producer, "publish", publish)
    return fake


@pytest.fixture
def store(app, outbox_events):
    def stored(*args, **options):
        with using(tx := FakeTransaction()):
            app.send_task("add", args, **options)
        return received(outbox_events.written(tx))[0]

    return stored


def commit(shop, send):
    with shop.conn, using(shop.conn):
        shop.sql("BEGIN IMMEDIATE")
        send()


def fail(error):
    raise error


def outcome(handle, event):
    try:
        handle(event)
    except Exception as error:
        return "waits" if verdict(error) else "attempt"
    return "sent"


@pytest.mark.parametrize("trouble", ["hangs", "is full"])
def test_a_queue_passes_another_that(app, shop, broker, trouble):
    def answer(_, queue):
        if queue == "urgent":
            arrived.set()
        elif trouble == "is full":
            raise MessageNacked
        else:
            arrived.wait(PATIENCE)

    broker.answer, arrived = answer, threading.Event()
    commit(shop, lambda: app.add.apply_async((1, 2), queue="bulk"))
    columns = "topic, type, payload, content_type, headers"
    for _ in range(12):  # more than the relay's buffer holds
        shop.sql(f"INSERT INTO outbox ({columns}) SELECT {columns} FROM outbox")
    commit(shop, lambda: app.add.apply_async((1, 2), queue="urgent"))
    with Relay(f"sqlite:{shop.url}", forward(app), timeout=2 * PATIENCE):
        assert arrived.wait(PATIENCE / 2)
    assert shop.column("SELECT max(attempts) FROM outbox") == [0]


def test_a_handler_sees_the_topic_and_headers_that_were_written(app, shop, broker):
    def handle(event):
        seen.append((event.topic, dict(event.headers)))
        send(event)

    install(app, topic="a/b;queue=c")
    seen, send = [], forward(app, otherwise=id)
    commit(shop, lambda: app.add.apply_async((1, 2), queue="é /" * 200))
    commit(shop, lambda: app.add.delay(1, 2))
    shop.sql(
        "UPDATE outbox SET headers = NULL WHERE id = (SELECT max(id) FROM outbox)"
    )  # as it was written before
    commit(shop, lambda: Outbox().write(shop.conn, Event("a/b;queue=c", b"1"), Event("orders", b"1")))
    with Relay(f"sqlite:{shop.url}", handle):
        until(lambda: not shop.ids())
    assert sorted((topic, list(headers)) for topic, headers in seen) == [
        ("a/b;queue=c", []),
        ("a/b;queue=c", []),
        ("a/b;queue=c", ["celery_queue"]),
        ("orders", []),
    ]
    assert len(broker.got) == 2


def sqs_error(code):
    text = f"An error occurred ({code}) when calling the SendMessage operation: no"
    return type("ClientError", (Exception,), {})(text)


@pytest.mark.parametrize(
    ("error", "want"),
    [
        (sqs_error("InvalidParameterValue"), "attempt"),
        (sqs_error("RequestThrottled"), "waits"),
        (sqs_error("InvalidClientTokenId"), "waits"),
        (type("UndefinedQueueException", (Exception,), {})(), "attempt"),
        (type("DocumentTooLarge", (Exception,), {})(), "attempt"),
        (Exception("KafkaError{code=MSG_SIZE_TOO_LARGE}"), "attempt"),
    ],
)
def test_an_error_can_blame_the_task(app, broker, store, error, want):
    broker.answer = lambda *_: fail(error)
    assert outcome(forward(app), store(1)) == want


@pytest.mark.parametrize("error", [Exception("no"), ConnectionResetError()])
def test_a_task_uses_attempts_only_while_its_queue_accepts_others(app, broker, store, error):
    def rounds(count, *others):
        results = []
        for _ in range(count):
            assert {outcome(handle, other) for other in others} <= {"sent"}
            results.append(outcome(handle, bad))
        return results

    broker.answer = lambda args, _: args == ["bad"] and fail(error)
    handle, bad, good = forward(app), store("bad"), store("good")
    assert set(rounds(10 * ROUNDS) + rounds(10 * ROUNDS, store("good", queue="other"))) == {"waits"}
    assert rounds(ROUNDS + 1, good) == ["waits"] * (ROUNDS - 1) + ["attempt"] * 2
    assert rounds(1) == ["waits"]


@pytest.mark.parametrize("rate", [0.1, 0.5, 0.9])
def test_a_queue_that_is_nearly_full_costs_no_attempt(rate):
    evidence, chance, waiting = Evidence(), random.Random(1), []
    for number in range(20_000):
        if not waiting or chance.random() < (1 - rate) / 2:
            waiting.append(str(number))
        task = waiting.pop(chance.randrange(len(waiting)))
        if chance.random() < rate:
            assert not evidence.note_failed("queue", task)
            waiting.append(task)
        else:
            evidence.note_accepted("queue", task)


@pytest.mark.full_tier
@pytest.mark.parametrize("queues", [1, 10 * MOST_TRACKED])
def test_the_evidence_is_bounded(queues):
    evidence = Evidence()
    for number in range(10 * MOST_TRACKED):
        assert not evidence.note_failed(number % queues, str(number))
    assert max(len(evidence._queues), len(evidence._suspects)) <= MOST_TRACKED


def test_status_and_the_log_name_celerys_error(app, shop, broker, command, caplog):
    def answer(args, _):
        tries.append(args)
        raise (
            TypeError("unusable é\nsecond line")
            if args == ["bad"]
            else ConnectionError(f"unreachable {len(tries)}")
        )

    def status():
        args = [command, "status", "--database", f"sqlite:{shop.url}"]
        return subprocess.run(args, capture_output=True, text=True).stdout

    broker.answer, tries = answer, []
    commit(
        shop,
        lambda: [app.send_task("add", ["bad"], queue="other")] + [app.add.delay(n, n) for n in range(20)],
    )
    with Relay(f"sqlite:{shop.url}", forward(app), max_attempts=1):
        shown = until(lambda: "unreachable" in (text := status()) and text)
        until(lambda: shop.ids("outbox_dead"))
    assert "webhook" not in shown
    assert shop.column("SELECT cause FROM outbox_dead") == [
        'forward to the task queue, topic "celery": TypeError: unusable ?'
    ]
    waits = [each for each in caplog.records if each.name == "postrider" and each.levelno == logging.WARNING]
    assert [("unreachable" in each.message, each.exc_info) for each in waits] == [(True, None)]


def test_a_task_for_another_application_is_logged_once(store, caplog):
    event = store(1)
    foreign = replace(event, payload=event.payload.replace(b'"namespace":{}', b'"namespace":{"region":"x"}'))
    handle = forward(new_app())
    for _ in range(3):
        with pytest.raises(RetryLaterError):
            handle(foreign)
    assert caplog.text.count("pass that application to forward") == 1


@pytest.mark.skipif(celery.VERSION < (5, 5), reason="it does not let RabbitMQ delay a task")
@pytest.mark.parametrize(("waited", "left"), [(0, 1000), (400, 600), (5000, 1)])
def test_a_quorum_queue_delays_a_task_by_what_is_left(app, broker, store, waited, left):
    queue = kombu.Queue(
        "jobs", kombu.Exchange("jobs", "topic"), "a.1.0", queue_arguments={"x-queue-type": "quorum"}
    )
    app.conf.update(broker_url="amqp://127.0.0.1:1", task_queues=[queue], task_default_queue="jobs")
    began = datetime.now(UTC)
    app.now = lambda: began - timedelta(seconds=waited)
    forward(app)(store(1, countdown=1000))
    *bits, rest = broker.got[0]["routing_key"].split(".", 28)
    passed = (datetime.now(UTC) - began).total_seconds()
    assert max(left - passed - 1, 1) <= int("".join(bits), 2) <= left
    assert rest == "a.1.0"
