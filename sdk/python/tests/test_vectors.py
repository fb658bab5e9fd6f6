"""The cases in sdk/vectors, which the libraries of all languages pass."""

import json
import re
from contextlib import nullcontext
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import aiokafka
import confluent_kafka
import pika
import pytest
import standardwebhooks.webhooks
from django.http.request import HttpHeaders
from nats.aio.msg import Msg

import drivers
import postrider
from postrider import DecodeError, Event, GapError, Inbox, Names, Outbox, Received, ValidationError
from postrider._names import expand
from postrider.testing import FakeTransaction

# The vectors name a rule by a code. These are the reasons that the library gives for them.
REASONS = {
    "empty": "^empty$",
    "too_long": "at most",
    "not_utf8": "^not UTF-8",
    "nul": "^contains NUL$",
    "control_character": "control character",
    "out_of_range": "is not between",
    "name_empty": "^empty name",
    "name_not_token": "not an HTTP token",
    "name_reserved": "^name is reserved",
    "prefix_reserved": "^prefix .* is reserved",
    "name_duplicate": "differs only in case",
    "value_not_utf8": "^value is not UTF-8",
    "value_nul_cr_lf": "NUL, CR or LF",
    "migration_syntax": "read as syntax",
    "trailing_space": "ends in a space",
    "taken": "another table",
    "signature": "No matching signature|Missing required headers",
    "timestamp": "timestamp too|Invalid Signature Headers",
    "id_mismatch": "not the webhook-id",
}


def load(name):
    return json.loads((Path(__file__).parents[2] / "vectors" / f"{name}.json").read_bytes())


def cases(name):
    return pytest.mark.parametrize("case", load(name), ids=lambda case: case["name"])


def data(value):
    if value is None or isinstance(value, str):
        return value if value is None else value.encode()
    if isinstance(value, list):
        return b"".join(map(data, value))
    return bytes.fromhex(value["hex"]) if "hex" in value else data(value["repeat"]) * value["times"]


def text(value):
    return None if value is None else data(value).decode(errors="surrogateescape")


def texts(values):
    return None if values is None else {name: text(value) for name, value in values.items()}


def time(value):
    return None if value is None else datetime.fromisoformat(value)


FIELDS = {
    "payload": data,
    "headers": texts,
    "available_at": time,
    "created": time,
    "schema_version": int,
    "subject_version": int,
    "replay": int,
}


def fields(given):
    return {name: None if value is None else FIELDS.get(name, text)(value) for name, value in given.items()}


def event(given):
    return Event(**{"topic": "", "payload": None, **fields(given)})


def assert_refused(error, want):
    assert (error.field.partition("[")[0], error.index) == (want["field"], want.get("index"))
    assert re.search(REASONS[want["code"]], error.reason)
    if "header" in want and want["code"] != "name_duplicate":
        assert error.field == f"headers[{json.dumps(want['header'])}]"


@cases("validation")
def test_validation(case):
    outbox, events = Outbox(**case.get("config", {})), [event(e) for e in case["events"]]
    if case["error"] is None:
        assert len(outbox.write(FakeTransaction(), *events)) == len(events)
        return
    with pytest.raises(ValidationError) as caught:
        outbox.write(FakeTransaction(), *events)
    assert_refused(caught.value, case["error"])


@cases("names")
def test_names(case):
    def render(token):
        return expand("{{" + token + "}}", Names(**texts(case["names"])), case["dialect"])

    if case["error"] is None:
        for token in ("outbox", "inbox"):
            assert render(token) == case.get(token, render(token))
        return
    with pytest.raises(ValidationError) as caught:
        render("outbox")
    assert_refused(caught.value, case["error"])


@drivers.each("psycopg", "asyncpg", "pymysql-mariadb", "pymysql-mysql-autocommit", "sqlite3")
async def test_rows(client, db):
    for case in load("rows"):
        trace = texts(case.get("trace", {}))
        outbox = Outbox(**case.get("config", {}), trace=lambda headers, trace=trace: headers.update(trace))
        async with client.transaction():
            await client.write(outbox, event(case["event"]))
            await client.write(outbox, event(case["event"]), event(case["event"]))
        row = case["row"].copy()
        at = (row.pop("available_at") or {}).get(db.dialect)
        want = fields(row)
        want["available_at"] = at and (int(at) if db.dialect == "sqlite" else time(at.rstrip("Z") + "Z"))
        if db.dialect == "postgres":
            db.sql("SET TIME ZONE 'UTC'")
        found = db.sql(f"SELECT {', '.join('o.' + column for column in want)} FROM outbox o")
        db.sql("DELETE FROM outbox")
        assert [stored(dict(zip(want, row, strict=True))) for row in found] == [want] * 3, case["name"]


def stored(row):
    """Remove the differences between the drivers that read a row."""
    for name in ("event_id", "topic", "key"):
        row[name] = row[name].decode() if isinstance(row[name], bytes) else str(row[name])
    if isinstance(row["headers"], str):
        row["headers"] = json.loads(row["headers"])
    if isinstance(row["available_at"], datetime):
        row["available_at"] = row["available_at"].replace(tzinfo=UTC)
    return row


def decoders(message, receiver=None):
    """Yield a function for each client, which decodes the message as an object of that client."""
    topic, headers, body = message["topic"], texts(message["headers"]), data(message["body"])
    raw = {name: data(value) for name, value in message["headers"].items()}
    match message["transport"]:
        case "kafka":
            pairs = list(raw.items())
            confluent = confluent_kafka.Message(topic=topic, value=body, headers=pairs or None)
            record = aiokafka.ConsumerRecord(topic, 0, 0, 0, 0, None, body, None, 0, 0, tuple(pairs))
            yield lambda: postrider.from_kafka(confluent)
            yield lambda: postrider.from_kafka(record)
        case "nats":
            yield lambda: postrider.from_nats(Msg(None, subject=topic, data=body, headers=headers or None))
        case "rabbitmq":
            table = {name: headers[name] if raw[name].isascii() else raw[name] for name in raw}
            sent = pika.BasicProperties(message.get("content_type") or None)
            sent.headers = table | message.get("integer_headers", {})
            properties = pika.BasicProperties().decode(b"".join(sent.encode()))
            yield lambda: postrider.from_rabbitmq(properties, body, topic=topic)
        case "sqs":
            of_boto = {name: {"DataType": "String", "StringValue": v} for name, v in headers.items()}
            of_lambda = {name: {"dataType": "String", "stringValue": v} for name, v in headers.items()}
            yield lambda: postrider.from_sqs(
                {"Body": body.decode(), "MessageAttributes": of_boto}, topic=topic
            )
            yield lambda: postrider.from_sqs(
                {"body": body.decode(), "messageAttributes": of_lambda}, topic=topic
            )
        case "webhook":
            secret = " ".join(receiver["secrets"])
            options = {"secret": secret, "unsigned": not secret, "topic": topic}
            meta = {"HTTP_" + name.upper().replace("-", "_"): value for name, value in headers.items()}
            meta["CONTENT_TYPE"] = meta.pop("HTTP_CONTENT_TYPE", "")
            yield lambda: postrider.from_webhook(headers, body, **options)
            yield lambda: postrider.from_webhook(HttpHeaders(meta), body, **options)


@cases("wire")
def test_wire(case, monkeypatch):
    if receiver := case.get("receiver"):
        now = datetime.fromtimestamp(receiver["now"], UTC)
        clock = SimpleNamespace(now=lambda tz: now, fromtimestamp=datetime.fromtimestamp)
        monkeypatch.setattr(standardwebhooks.webhooks, "datetime", clock)
    functions = list(decoders(case["message"], receiver))
    assert functions
    for decode in functions:
        if case["error"] is None:
            want = fields(case["event"])
            assert decode() == Received(generation=want.pop("replay"), topic=case["message"]["topic"], **want)
        elif case["error"] == "foreign":
            with pytest.raises(DecodeError):
                decode()
        else:
            with pytest.raises(postrider.SignatureError, match=REASONS[case["error"]]):
                decode()


@drivers.each("sqlite3")
async def test_identities(client, db):
    # The library keeps no dead letters, so a foreign message is an exception and has no identity.
    def consume(case):
        with drivers.Begin(client.tx):
            inbox = Inbox("c", ids_per_source=case["ids_per_source"])
            inbox.process(client.tx, next(decoders(case["message"]))(), lambda *_: None)

    for case in load("identities"):
        with pytest.raises((DecodeError, ValidationError)) if case["foreign"] else nullcontext():
            consume(case)
        identity = [] if case["foreign"] else [text(case["identity"])]
        assert db.column("SELECT identity FROM inbox") == identity, case["name"]
        db.sql("DELETE FROM inbox")


@drivers.each("psycopg", "asyncpg", "pymysql-mariadb", "pymysql-mysql-autocommit", "sqlite3")
async def test_inbox(client, db):
    async def deliver(versions, consumer, **message):
        handled = []

        async def handler(tx, event):
            handled.append(event)

        async with client.transaction():
            applied = await client.process(Inbox(consumer, versions=versions), Received(**message), handler)
        assert len(handled) == applied
        return applied

    for case in load("inbox"):
        for delivery in case["deliveries"]:
            applied, error = delivery.pop("applied", None), delivery.pop("error", None)
            outcome = deliver(case.get("versions"), **fields(delivery))
            if error is None:
                assert await outcome == applied, case["name"]
                continue
            with pytest.raises(GapError if error["code"] == "gap" else ValidationError) as caught:
                await outcome
            if error["code"] != "gap":
                assert_refused(caught.value, error)
        convert = data if db.dialect == "mysql" else text
        want = [(convert(row["consumer"]), convert(row["identity"])) for row in case["rows"]]
        assert sorted(db.sql("SELECT consumer, identity FROM inbox")) == sorted(want), case["name"]
        db.sql("DELETE FROM inbox")
        db.sql("DELETE FROM inbox_version")
