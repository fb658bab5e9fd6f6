"""The outbox and the inbox on MongoDB, with both of PyMongo's clients."""

import asyncio
import functools
import inspect
import os
from contextlib import suppress
from hashlib import sha256
from threading import Event as Signal
from uuid import UUID, uuid4

import fastapi
import flask
import pytest
from bson import Binary, DatetimeMS, Timestamp
from django.test import RequestFactory
from pymongo import AsyncMongoClient, MongoClient, WriteConcern, monitoring
from pymongo.errors import DuplicateKeyError, OperationFailure, PyMongoError, WriteError

import postrider
from postrider import (
    Event,
    GapError,
    Names,
    NoTransactionError,
    Received,
    TransactionEndedError,
    ValidationError,
    webhooks,
)
from postrider.mongodb import Inbox, Outbox
from test_docs import GUIDES, REFERENCE, run_snippets
from test_vectors import assert_refused, data, event, fields, load, text, texts
from test_webhooks import SECRET, post_asgi, post_wsgi, signed

ORDER = Event("orders", b"{}", key="17")
RECEIVED = Received(id="1")
MAJORITY = WriteConcern("majority")


async def done(result):
    return await result if inspect.isawaitable(result) else result


class World:
    """Gives the two clients one asynchronous interface."""

    def __init__(self, client):
        self.client, self.db = client, client.get_default_database()
        self.prefix = "a" if isinstance(client, AsyncMongoClient) else ""

    def adapted(self, function):
        """Return an `async def` function as a callback for this client."""

        def run(*arguments):
            with pytest.raises(StopIteration) as end:  # with the synchronous client, nothing suspends
                function(*arguments).send(None)
            return end.value.value

        return function if self.prefix else run

    async def transaction(self, work, **options):
        session = self.client.start_session()
        try:
            return await done(session.with_transaction(self.adapted(work), **options))
        finally:
            await done(session.end_session())

    async def change(self, session, _=None, id=None):
        await done(self.db.changes.insert_one({"_id": id or uuid4().hex}, session=session))

    async def write(self, session, *events, outbox=None):
        return await done(getattr(outbox or Outbox(self.db), self.prefix + "write")(session, *events))

    async def process(self, session, handler):
        method = getattr(Inbox(self.db, "c"), self.prefix + "process")
        return await done(method(session, RECEIVED, self.adapted(handler)))

    async def commit(self, inbox, received, handler):
        return await done(getattr(inbox, self.prefix + "process_and_commit")(received, self.adapted(handler)))


def both(test):
    @pytest.mark.parametrize("kind", [MongoClient, AsyncMongoClient])
    def run(mongodb, kind):
        async def main():
            # No option of the application may alter a document.
            client = kind(url(), uuidRepresentation="javaLegacy", readPreference="secondaryPreferred")
            try:
                await test(World(client), mongodb)
            finally:
                await done(client.close())

        asyncio.run(main())

    return run


def url():
    return os.environ["POSTRIDER_PYTEST_MONGODB"]


def counts(db):
    return [db[name].count_documents({}) for name in ("changes", "outbox", "inbox")]


@both
async def test_the_vectors_of_rows(w, db):
    for case in load("rows"):
        trace = functools.partial(lambda trace, headers: headers.update(trace), case.get("trace", {}))
        outbox = Outbox(w.db, trace=trace, **case.get("config", {}))
        await w.transaction(lambda s, c=case, o=outbox: w.write(s, event(c["event"]), outbox=o))
        stored, row = db.outbox.find_one_and_delete({}), case["row"]
        assert stored.pop("seq") > Timestamp(0, 0)
        del stored["_id"], stored["created_at"]
        id = UUID(row["event_id"]).bytes
        optional = {
            "type": text(row["type"]),
            "schema_version": row["schema_version"],
            "subject_version": row["subject_version"] and int(row["subject_version"]),
            "headers": texts(row["headers"]),
            "available_at": row["available_at"] and DatetimeMS(int(row["available_at"]["sqlite"])),
        }
        assert stored == {
            "event_id": Binary(id, 4),
            "lane": sha256(data(row["key"]) or id).digest()[0],
            "payload": data(row["payload"]),
            **{name: text(row[name]) for name in ("topic", "key", "content_type")},
            **{name: value for name, value in optional.items() if value is not None},
        }, case["name"]


@both
async def test_the_vectors_of_the_inbox(w, db):
    async def deliver(versions, consumer, **message):
        return await w.commit(Inbox(w.db, consumer, versions=versions), Received(**message), w.change)

    for case in load("inbox"):
        want = sum(delivery.get("applied", False) for delivery in case["deliveries"])
        for delivery in case["deliveries"]:
            applied, error = delivery.pop("applied", None), delivery.pop("error", None)
            outcome = deliver(case.get("versions"), **fields(delivery))
            if error is None:
                assert await outcome is applied, case["name"]
                continue
            with pytest.raises(GapError if error["code"] == "gap" else ValidationError) as caught:
                await outcome
            if error["code"] != "gap":
                assert_refused(caught.value, error)
        stored = [list(each["_id"].items()) for each in db.inbox.find({"applied_at": {"$type": "date"}})]
        rows = [
            [("consumer", text(row["consumer"])), ("event", text(row["identity"]))] for row in case["rows"]
        ]
        assert (sorted(stored), db.changes.count_documents({})) == (sorted(rows), want), case["name"]
        for name in ("inbox", "inbox_version", "changes"):
            db[name].delete_many({})


@both
async def test_an_event_commits_or_rolls_back_with_its_change(w, db):
    async def work(session, fail=False):
        await w.change(session)
        with pytest.raises(ValidationError):  # this leaves the transaction usable
            await w.write(session, ORDER, Event("", b""))
        await w.write(session, Event("orders", b"", headers={"$set": "1", "a.b": "2"}))
        if fail:
            raise KeyError

    with pytest.raises(KeyError):
        await w.transaction(functools.partial(work, fail=True))
    assert counts(db) == [0, 0, 0]
    await w.transaction(work)
    assert counts(db) == [1, 1, 0]
    assert db.outbox.find_one()["headers"] == {"$set": "1", "a.b": "2"}


@both
async def test_a_batch_beyond_the_size_of_a_command_keeps_its_order(w, db):
    events = [Event("orders", bytes(1 << 20), key="17") for _ in range(17)]
    ids = await w.transaction(lambda session: w.write(session, *events))
    assert [str(e["event_id"].as_uuid()) for e in db.outbox.find({}, ["event_id"]).sort("seq")] == ids


@both
async def test_only_an_open_transaction_is_accepted(w, db):
    idle, committed, aborted, ended = (w.client.start_session() for _ in range(4))
    for session, end in (
        (committed, "commit_transaction"),
        (aborted, "abort_transaction"),
        (ended, "end_session"),
    ):
        await done(session.start_transaction(write_concern=MAJORITY))
        await done(getattr(session, end)())
    other = type(w.client)(url())
    foreign = other.start_session()
    await done(foreign.start_transaction(write_concern=MAJORITY))
    for wrong in (None, w.client, w.db, idle, committed, aborted, ended, foreign):
        with pytest.raises(NoTransactionError, match="hint"):
            await w.write(wrong, ORDER)
        with pytest.raises(NoTransactionError, match="hint"):
            await w.process(wrong, w.change)
    await done(other.close())
    assert counts(db) == [0, 0, 0]


@both
async def test_an_unmigrated_database_is_refused_and_a_caught_refusal_prevents_the_commit(w, db):
    async def work(session):
        await w.change(session)
        with pytest.raises(postrider.Error, match=r"unmigrated\.outbox does not exist.*postrider migrate up"):
            await w.write(session, ORDER, outbox=Outbox(w.client.unmigrated))

    with pytest.raises(TransactionEndedError):
        await w.transaction(work)
    with pytest.raises(postrider.Error, match=r"unmigrated\.inbox does not exist"):
        await w.commit(Inbox(w.client.unmigrated, "c"), RECEIVED, w.change)
    assert (counts(db), db.client.unmigrated.list_collection_names()) == ([0, 0, 0], [])


@both
async def test_the_servers_refusal_does_not_quote_the_event(w, db):
    db.strict.drop()
    db.create_collection("strict", validator={"key": "other"})
    outbox = Outbox(w.db, Names(table="strict"))
    with pytest.raises(WriteError) as caught:
        await w.transaction(lambda s: w.write(s, Event("t", b"secret", key="secret"), outbox=outbox))
    assert caught.value.code == 121
    assert "secret" not in f"{caught.value} {caught.value.details}"


def assert_concealed(error, code):
    assert error.code == code
    assert "secret" not in f"{error!r} {error.details} {error.__cause__} {error.__context__}"


@both
async def test_a_missing_privilege_does_not_quote_the_event(w, db):
    outbox = Outbox(w.db)
    await w.transaction(lambda s: w.write(s, ORDER, outbox=outbox))  # this checks the migration

    async def refuse(command, allowed):
        reply = {"ok": 0, "code": 13, "errmsg": f"not authorized to execute command {command}"}
        if 13 not in allowed:
            raise OperationFailure(reply["errmsg"], 13, reply)
        return reply

    w.db.command = lambda command, allowable_errors=(), **_: w.adapted(refuse)(command, allowable_errors)
    with pytest.raises(OperationFailure) as caught:
        await w.transaction(lambda s: w.write(s, Event("t", b"secret"), outbox=outbox))
    assert_concealed(caught.value, 13)
    assert f"insert in {db.name}.outbox: not authorized" in str(caught.value)


@both
async def test_a_unique_index_or_a_refused_version_does_not_quote_the_key(w, db):
    db.picky.create_index("key", unique=True)
    outbox, twice = Outbox(w.db, Names(table="picky")), [Event("t", b"", key="secret")] * 2
    with pytest.raises(WriteError, match="key_1") as caught:
        await w.transaction(lambda s: w.write(s, *twice, outbox=outbox))
    assert_concealed(caught.value, 11000)

    db.create_collection("picky_version", validator={"version": 0}, check_exists=False)
    inbox = Inbox(w.db, "c", Names(inbox="picky"), versions="skip_stale")
    with pytest.raises(OperationFailure) as caught:
        await w.commit(inbox, Received(id="1", topic="t", key="secret", subject_version=1), w.change)
    assert_concealed(caught.value, 121)


@both
async def test_after_the_server_has_aborted_a_retry_writes_the_event_once(w, db):
    attempts = []

    async def work(session):
        attempts.append(None)
        await w.change(session, id=1)
        if len(attempts) < 3:
            with pytest.raises(DuplicateKeyError):
                await w.change(session, id=1)
        with suppress(PyMongoError if len(attempts) == 2 else ()):
            await w.write(session, ORDER)

    await w.transaction(work)
    assert (len(attempts), counts(db)) == (3, [1, 1, 0])


@both
async def test_the_inbox_joins_only_a_transaction_that_commits_with_a_majority(w, db):
    work = functools.partial(w.process, handler=w.change)
    for concern in (None, WriteConcern(1)):
        with pytest.raises(NoTransactionError, match="majority"):
            await w.transaction(work, write_concern=concern)
    assert [await w.transaction(work, write_concern=MAJORITY) for _ in range(2)] == [True, False]
    assert counts(db) == [1, 0, 1]


@both
async def test_a_handler_that_keeps_ignoring_a_failed_write_fails_soon(w, db):
    db.changes.insert_one({"_id": 1})
    for writes_on in (False, True):
        runs = []

        async def handler(session, _, runs=runs, writes_on=writes_on):
            runs.append(None)
            assert len(runs) <= 3
            with suppress(DuplicateKeyError):
                await w.change(session, id=1)
            if writes_on:
                await w.change(session)

        with pytest.raises(TransactionEndedError, match="failed write"):
            await w.commit(Inbox(w.db, "c"), RECEIVED, handler)
        assert (len(runs), counts(db)) == (3, [1, 0, 0])


@both
async def test_a_handler_that_fails_commits_or_aborts_leaves_no_claim(w, db):
    for end in (lambda _: {}["no"], lambda s: s.commit_transaction(), lambda s: s.abort_transaction()):

        async def handler(session, _, end=end):
            await w.change(session)
            await done(end(session))

        with pytest.raises((KeyError, TransactionEndedError)):
            await w.commit(Inbox(w.db, "c"), RECEIVED, handler)
        session = w.client.start_session()
        await done(session.start_transaction(write_concern=MAJORITY))
        with pytest.raises((KeyError, TransactionEndedError)):
            await w.process(session, handler)
        with pytest.raises(TransactionEndedError):
            await done(session.commit_transaction())
        assert counts(db) == [0, 0, 0]


def test_a_concurrent_duplicate_is_retried_and_its_commit_waits_for_a_majority(mongodb):
    commits, conflict = [], Signal()

    class Listener(monitoring.CommandListener):
        def started(self, event):
            if event.command_name == "commitTransaction":
                commits.append(event.command["writeConcern"]["w"])

        def succeeded(self, event):
            pass

        def failed(self, event):
            conflict.set()
            first.commit_transaction()

    with (
        mongodb.client.start_session() as first,
        MongoClient(url(), w=1, event_listeners=[Listener()]) as client,
    ):
        first.start_transaction(write_concern=MAJORITY)
        assert Inbox(mongodb, "c").process(first, RECEIVED, lambda *_: None)
        assert not Inbox(client[mongodb.name], "c").process_and_commit(
            RECEIVED, lambda *_: pytest.fail("twice")
        )
    assert (conflict.is_set(), commits) == (True, ["majority"])


def test_a_command_that_the_driver_sends_after_the_rollback_is_refused(mongodb):
    database = mongodb.client[mongodb.name]

    def late(command, session, **options):
        if "insert" in command:
            session.abort_transaction()
        return mongodb.command(command, session=session, **options)

    database.command = late
    with mongodb.client.start_session() as session:
        session.start_transaction()
        with pytest.raises(OperationFailure, match="autocommit"):
            Outbox(database).write(session, ORDER)
    assert counts(mongodb) == [0, 0, 0]


def test_a_payload_must_fit_into_a_document(mongodb):
    generous = Outbox(mongodb, max_payload=32 << 20)
    with mongodb.client.start_session() as session, session.start_transaction():
        with pytest.raises(ValidationError, match="payload"):
            generous.write(session, Event("t", bytes((15 << 20) + 1)))
        generous.write(session, Event("t", bytes(15 << 20)))
    assert counts(mongodb) == [0, 1, 0]


def test_a_bound_session_works(mongodb):
    with mongodb.client.start_session() as session, session.bind(), session.start_transaction():
        mongodb.changes.insert_one({})
        Outbox(mongodb).write(session, ORDER)
    assert counts(mongodb) == [1, 1, 0]


def test_a_forgotten_await_prevents_the_commit(mongodb):
    async def main():
        async with AsyncMongoClient(url()) as client:
            w, calls = World(client), []

            async def work(session):
                await w.change(session)
                calls.append(Outbox(w.db).awrite(session, ORDER))

            with pytest.raises(TransactionEndedError, match="await"):
                await w.transaction(work)
            calls[0].close()

    asyncio.run(main())
    assert counts(mongodb) == [0, 0, 0]


def test_gathered_writes_keep_the_order_of_their_calls(mongodb):
    async def main():
        async with AsyncMongoClient(url()) as client:
            w = World(client)
            outbox, send, sending = Outbox(w.db), w.db.command, asyncio.Lock()

            async def alone(*arguments, **options):
                assert not sending.locked(), "concurrent commands can overtake each other"
                async with sending:
                    return await send(*arguments, **options)

            w.db.command = alone
            return await w.transaction(lambda s: asyncio.gather(*(outbox.awrite(s, ORDER) for _ in range(8))))

    ids = asyncio.run(main())
    assert [[str(e["event_id"].as_uuid())] for e in mongodb.outbox.find().sort("seq")] == ids


def test_the_views_commit_for_themselves(mongodb, databases):
    def handler(session, _):
        mongodb.changes.insert_one({}, session=session)

    inbox, app = Inbox(mongodb, "c"), flask.Flask(__name__)
    app.post("/events")(webhooks.flask_view(inbox, handler, secret=SECRET))
    assert [post_wsgi(app, signed(b"{}"), b"{}") for _ in range(2)] == [204, 204]

    request = RequestFactory().post("/", b"{}", "application/json", headers=signed(b"{}", "2"))
    assert webhooks.django_view(inbox, handler, secret=SECRET)(request).status_code == 204

    w, app = World(AsyncMongoClient(url())), fastapi.FastAPI()
    app.post("/events")(webhooks.fastapi_view(Inbox(w.db, "c"), w.change, secret=SECRET))

    async def closing(*arguments):
        async with w.client:
            await app(*arguments)

    assert post_asgi(closing, signed(b"{}", "3"), b"{}") == 204
    assert counts(mongodb) == [3, 0, 3]
    for wrong, options in ((inbox, {"transaction": suppress}), (postrider.Inbox("c"), {})):
        with pytest.raises(TypeError, match="transaction="):
            webhooks.flask_view(wrong, handler, secret=SECRET, **options)


def test_the_guides_snippets(mongodb, databases):
    guide = run_snippets(REFERENCE, run_snippets(GUIDES / "python.md", {}))
    mongodb.orders.insert_one({"_id": 17})
    guide["pay_with_pymongo"](mongodb, Outbox(mongodb), 17)
    guide["bill_with_pymongo"](mongodb, Inbox(mongodb, "billing"), Received(id="1", key="17"))
    assert (mongodb.orders.find_one()["state"], mongodb.invoices.find_one()["order"]) == ("paid", "17")
    assert counts(mongodb) == [0, 1, 1]


def test_the_fixture_lists_committed_events(mongodb, outbox_events):
    with mongodb.client.start_session() as session:
        for key, end in (("1", "commit_transaction"), ("2", "abort_transaction")):
            session.start_transaction()
            Outbox(mongodb).write(session, Event.json("orders", {}, key=key))
            getattr(session, end)()
    assert [e.key for e in outbox_events.written_in_mongodb(mongodb)] == ["1"]


def test_a_wrong_argument_or_class_is_named(mongodb):
    with pytest.raises(TypeError, match="not a PyMongo database"):
        Outbox(mongodb.client)
    with pytest.raises(ValidationError, match="not used on MongoDB"):
        Outbox(mongodb, Names(schema="events"))
    with mongodb.client.start_session() as session, session.start_transaction():
        with pytest.raises(NoTransactionError, match=r"postrider\.mongodb"):
            postrider.Outbox().write(session, ORDER)
        with pytest.raises(TypeError, match="without the prefix a"):
            asyncio.run(Outbox(mongodb).awrite(session, ORDER))
