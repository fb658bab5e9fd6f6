"""The outbox and the inbox on MongoDB, with PyMongo's synchronous or asynchronous client.

This module needs PyMongo 4.13 or later. It sends plain commands, so the application's
codec options cannot alter a document.
"""

import json
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from datetime import UTC, datetime
from hashlib import sha256
from typing import Any, Literal

from bson import Binary, DatetimeMS, Int64, Timestamp
from pymongo import ReadPreference, WriteConcern
from pymongo.asynchronous.client_session import AsyncClientSession
from pymongo.asynchronous.database import AsyncDatabase
from pymongo.client_session import ClientSession
from pymongo.database import Database

from . import _outbox
from ._drivers.guard import awaited_before_commit
from ._drivers.mongo import AbortLimit, Collections, Steps, Transaction, unfinished_of
from ._errors import GapError, NoTransactionError, RowsError, ValidationError
from ._event import Event
from ._inbox import CommittingInbox, do_nothing, require_finished
from ._names import Names
from ._tasks import note_processed
from ._validate import text_problem
from ._wire import Received

__all__ = ["Inbox", "Outbox"]

# The most events, and the most bytes or characters, in one command. A command may have 16 MiB.
_LIMITS = 3_000, 3 << 20
_LARGEST_PAYLOAD = 15 << 20  # so may a document
_OWN_TRANSACTION = {"write_concern": WriteConcern("majority"), "read_preference": ReadPreference.PRIMARY}


def _awaited_before_commit[F: Callable[..., Coroutine[Any, Any, Any]]](method: F) -> F:
    return awaited_before_commit(method, unfinished_of)


def _without_schema(names: Names | None) -> Names:
    if names and names.schema:
        raise ValidationError(
            "schema",
            "not used on MongoDB (hint: leave it empty, and pass the database that has the collections)",
        )
    return names or Names()


class Outbox:
    """Writes events to the outbox of `database`. Threads and tasks can share it.

    The options are those of `postrider.Outbox`.
    """

    def __init__(
        self,
        database: Database[Any] | AsyncDatabase[Any],
        names: Names | None = None,
        *,
        max_payload: int = 1 << 20,
        max_headers: int = 32 << 10,
        trace: bool | _outbox.Trace = True,
    ) -> None:
        self.names = _without_schema(names)
        max_payload = min(max_payload, _LARGEST_PAYLOAD)
        self._writer = _outbox.Outbox(
            self.names, max_payload=max_payload, max_headers=max_headers, trace=trace
        )
        self._collections = Collections(database, self.names.table)

    def write(self, session: ClientSession, *events: Event) -> list[str]:
        """Insert the events, in order, in the session's open transaction, and return their ids.

        Count a version in your document before you write. After a ValidationError the transaction
        is still usable. After a failure of the insert, it can no longer commit.
        """
        tx = self._collections.transaction(session, asynchronous=False)
        rows = self._rows(events)
        with tx.call():
            return self._collections.run(tx, self._insert(rows))

    @_awaited_before_commit
    async def awrite(self, session: AsyncClientSession, *events: Event) -> list[str]:
        """Like `write`, for an asynchronous client."""
        tx = self._collections.transaction(session, asynchronous=True)
        rows = self._rows(events)
        with tx.call():
            return await self._collections.arun(tx, self._insert(rows))

    def _rows(self, events: Sequence[Event]) -> list[_outbox.Row]:
        return self._writer._rows("sqlite", events)  # these have plain texts, and times in milliseconds

    def _insert(self, rows: list[_outbox.Row]) -> Steps[list[str]]:
        now = datetime.now(UTC)
        for part in _outbox._cut(rows, *_LIMITS):
            documents = [_document(row, now) for row in part]
            reply = yield {"insert": self.names.table, "documents": documents, "ordered": True}
            if reply["n"] != len(part):
                raise RowsError(
                    f"insert into {self.names.table}: {reply['n']} documents for {len(part)} events"
                )
        return [row[0] for row in rows]


def _document(row: _outbox.Row, now: datetime) -> dict[str, Any]:
    """The server adds the _id, and replaces the empty timestamp with the event's place in the order."""
    id, topic, key, type, schema_version, subject_version, payload, content_type, headers, available_at = row
    event_id = bytes.fromhex(id.replace("-", ""))
    optional = {
        "type": type,
        "schema_version": schema_version,
        "subject_version": subject_version and Int64(subject_version),
        "headers": headers and json.loads(headers),
        "available_at": None if available_at is None else DatetimeMS(available_at),
    }
    return {
        "seq": Timestamp(0, 0),
        "event_id": Binary(event_id, 4),
        "lane": sha256(key.encode() or event_id).digest()[0],
        "topic": topic,
        "key": key,
        "payload": None if payload is None else bytes(payload),  # a bson.Binary would keep its subtype
        "content_type": content_type,
        **{name: value for name, value in optional.items() if value is not None},
        "created_at": now,
    }


class Inbox(CommittingInbox):
    """Applies each event once for the named consumer, in `database`. Threads and tasks can share it.

    The options are those of `postrider.Inbox`.
    """

    def __init__(
        self,
        database: Database[Any] | AsyncDatabase[Any],
        consumer: str,
        names: Names | None = None,
        *,
        versions: Literal["skip_stale", "in_sequence"] | None = None,
        ids_per_source: bool = False,
    ) -> None:
        super().__init__(consumer, _without_schema(names), versions=versions, ids_per_source=ids_per_source)
        self._version_collection = f"{self.names.inbox}_version"
        needed = [self.names.inbox, self._version_collection] if versions else [self.names.inbox]
        self._collections = Collections(database, *needed)

    def process_and_commit(
        self, event: Received, handler: Callable[[ClientSession, Received], object]
    ) -> bool:
        """Run `process` in a new transaction, and return after a majority has its commit.

        After a transient error, such as a conflict with another consumer, the handler can run again.
        """
        limit = AbortLimit()

        def attempt(session: ClientSession) -> bool:
            with limit.attempt():
                return self.process(session, event, handler)

        with self._collections.client(asynchronous=False).start_session() as session:
            return bool(session.with_transaction(attempt, **_OWN_TRANSACTION))

    async def aprocess_and_commit(
        self, event: Received, handler: Callable[[AsyncClientSession, Received], Awaitable[object]]
    ) -> bool:
        """Like `process_and_commit`, for an asynchronous client and handler."""
        limit = AbortLimit()

        async def attempt(session: AsyncClientSession) -> bool:
            with limit.attempt():
                return await self.aprocess(session, event, handler)

        async with self._collections.client(asynchronous=True).start_session() as session:
            return bool(await session.with_transaction(attempt, **_OWN_TRANSACTION))

    def process(
        self, session: ClientSession, event: Received, handler: Callable[[ClientSession, Received], object]
    ) -> bool:
        """Call `handler(session, event)` and return True, or return False for a duplicate or stale event.

        The session's transaction needs the write concern "majority". If the handler raises, it can
        no longer commit. Acknowledge the message only after the commit, also for a duplicate.
        """
        tx = self._collections.transaction(session, asynchronous=False)
        steps = self._claim(event, self._check(tx, event))
        with tx.call():
            if apply := self._collections.run(tx, steps):
                require_finished(handler(session, event))
            note_processed(event, apply)
        return apply

    @_awaited_before_commit
    async def aprocess(
        self,
        session: AsyncClientSession,
        event: Received,
        handler: Callable[[AsyncClientSession, Received], Awaitable[object]],
    ) -> bool:
        """Like `process`, for an asynchronous client and handler."""
        tx = self._collections.transaction(session, asynchronous=True)
        steps = self._claim(event, self._check(tx, event))
        with tx.call():
            if apply := await self._collections.arun(tx, steps):
                require_finished(await handler(session, event))
            note_processed(event, apply)
        return apply

    def once(self, session: ClientSession, cause: Received, name: str) -> bool:
        """Return True the first time for this event and name, unless the transaction is rolled back.

        Call it before you write a follow-up event. A rebuild then does not write that event again.
        """
        written, claim = self._follow_up(cause, name)
        return bool(written.process(session, claim, lambda *_: None))

    @_awaited_before_commit
    async def aonce(self, session: AsyncClientSession, cause: Received, name: str) -> bool:
        """Like `once`, in an asynchronous transaction."""
        written, claim = self._follow_up(cause, name)
        return bool(await written.aprocess(session, claim, do_nothing))

    def _check(self, tx: Transaction, event: Received) -> bool:
        """Raise unless the event can be claimed. Return whether to check its version."""
        # A failover could otherwise undo the claim, or the earlier claim that made this one a duplicate.
        concern = tx.options.write_concern
        if not concern or concern.document.get("w") != "majority":
            raise NoTransactionError(
                "the transaction does not commit with a majority "
                '(hint: call process_and_commit, or begin it with write_concern=WriteConcern("majority"))'
            )
        versioned = self._check_event(event)
        for field in ("topic", "key") if versioned else ():
            if problem := text_problem(getattr(event, field), 1 << 20):
                raise ValidationError(field, problem)
        return versioned

    def _claim(self, event: Received, versioned: bool) -> Steps[bool]:
        # Unlike an insert, an upsert of a duplicate does not abort the transaction. The order of
        # the fields in an _id matters.
        claim = {
            "q": {"_id": {"consumer": self.consumer, "event": self._identity(event)}},
            "u": [{"$set": {"applied_at": {"$ifNull": ["$applied_at", "$$NOW"]}}}],
            "upsert": True,
        }
        new = bool((yield {"update": self.names.inbox, "updates": [claim]}).get("upserted"))
        if not (new and versioned):
            return new
        version = event.subject_version
        reply = yield {
            "findAndModify": self._version_collection,
            "query": {"_id": {"consumer": self.consumer, "topic": event.topic, "key": event.key}},
            "update": {"$max": {"version": Int64(version)}},
            "upsert": True,
        }
        last: int = reply["value"]["version"] if reply["value"] else 0
        if self._versions == "in_sequence" and version > last + 1:
            raise GapError(f"event {event.id!r}: version {version} came before version {version - 1}")
        return version > last
