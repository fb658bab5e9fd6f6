"""Helpers for tests. pytest has the fixture `outbox_events`, and unittest uses `with OutboxEvents()`."""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any
from unittest.mock import patch
from uuid import UUID

from ._deliver import post, received, require_success
from ._drivers import ADAPTERS, AsyncTransaction, Transaction, adapt, adapt_async
from ._drivers.base import Args, AsyncDriver, Driver
from ._event import Event, key_text, new_id
from ._names import Dialect, Names, render
from ._outbox import Outbox, Row
from ._recording import record_events
from ._reports import watch

__all__ = [
    "AsyncFakeTransaction",
    "Events",
    "FakeTransaction",
    "OutboxEvents",
    "outbox_events",
    "received",
    "record_events",
]


class Events(list[Event]):
    """Events in the order in which they were written, with their ids and trace headers."""

    def matching(self, **fields: Any) -> Events:
        """Select by fields of Event. `json` is compared with the parsed payload."""
        if unknown := fields.keys() - {"json", *Event.__dataclass_fields__}:
            raise TypeError(f"an event has no field {min(unknown)!r}")
        fields |= {name: key_text(fields[name]) for name in ("key", "id") if name in fields}
        return Events(e for e in self if all(_field(e, name) == want for name, want in fields.items()))

    def assert_one(self, **fields: Any) -> Event:
        """Fail the test unless exactly one event matches, and return that event."""
        __tracebackhide__ = True
        found = self.matching(**fields)
        if len(found) != 1:
            raise self._mismatch(fields)
        return found[0]

    def assert_written(self, **fields: Any) -> Event:
        """Fail the test unless an event matches, and return the first that does."""
        __tracebackhide__ = True
        if not (found := self.matching(**fields)):
            raise self._mismatch(fields)
        return found[0]

    def assert_not_written(self, **fields: Any) -> None:
        """Fail the test if an event matches."""
        __tracebackhide__ = True
        if self.matching(**fields):
            raise self._mismatch(fields)

    def tasks(self, task: Any = None) -> list[dict[str, Any]]:
        """Return the signatures of the Celery tasks, also of those in chains, groups, chords and links.

        `task` selects by a name, a task, or a signature with its arguments and the options that it sets.
        """
        from ._celery.listing import matches, tasks_of

        return [each for each in tasks_of(self) if task is None or matches(each, task)]

    def assert_task(self, task: Any) -> dict[str, Any]:
        """Fail the test unless exactly one Celery task matches, and return its signature."""
        __tracebackhide__ = True
        if len(found := self.tasks(task)) != 1:
            raise self._task_mismatch(task)
        return found[0]

    def assert_no_task(self, task: Any = None) -> None:
        """Fail the test if a Celery task matches."""
        __tracebackhide__ = True
        if self.tasks(task):
            raise self._task_mismatch(task)

    def _task_mismatch(self, task: Any) -> AssertionError:
        tasks, count = self.tasks(), len(self.tasks(task))
        listing = "".join(f"\n  {each!r:.400}" for each in tasks[:20])
        return AssertionError(f"{count} of {len(tasks)} enqueued tasks match {task!r}{listing}")

    def _mismatch(self, fields: dict[str, Any]) -> AssertionError:
        count, listing = len(self.matching(**fields)), "".join(f"\n  {e!r:.400}" for e in self[:20])
        return AssertionError(f"{count} of {len(self)} written events match {fields}{listing}")

    def deliver(self, client: Any, path: str, *, secret: str = "", twice: bool = False) -> None:
        """Post the events to a view, through the test client of Django, Flask or FastAPI.

        `secret` signs the requests, and `twice` repeats each. The test fails if there is no event,
        or if a response is not a success. A handler's exception is raised again.
        """
        __tracebackhide__ = True
        for event in self._deliveries(twice):
            with watch() as failures:
                require_success(event, post(client, path, event, secret), failures)

    async def adeliver(self, client: Any, path: str, *, secret: str = "", twice: bool = False) -> None:
        """Like `deliver`, for an asynchronous client."""
        __tracebackhide__ = True
        for event in self._deliveries(twice):
            with watch() as failures:
                require_success(event, await post(client, path, event, secret), failures)

    def _deliveries(self, twice: bool) -> Iterator[Event]:
        if not self:
            raise AssertionError("there is no event to deliver")
        for event in self:
            yield from [replace(event, id=event.id or new_id())] * (2 if twice else 1)


def _field(event: Event, name: str) -> Any:
    if name != "json":
        return getattr(event, name)
    try:
        return json.loads(event.payload or b"")
    except ValueError:
        return object()  # equal to nothing


class OutboxEvents:
    """Tells which of the events that were passed to an Outbox during its `with` block are in a database."""

    def __init__(self) -> None:
        self._seen: dict[Names, dict[str, Event]] = {}

    def __enter__(self) -> OutboxEvents:
        make_rows = Outbox._rows

        def record(outbox: Outbox, dialect: Dialect, events: Sequence[Event]) -> list[Row]:
            rows = make_rows(outbox, dialect, events)
            seen = self._seen.setdefault(outbox.names, {})
            for event, row in zip(events, rows, strict=True):
                seen[row[0]] = replace(event, id=row[0], headers=json.loads(row[8] or "{}"))
            return rows

        self._patch: Any = patch.object(Outbox, "_rows", record)
        self._patch.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._patch.stop()

    def written(self, tx: Transaction) -> Events:
        """Return the test's events that `tx` sees in the outbox. Rolled-back events are not among them.

        It also works for a test that runs inside a transaction which never commits.
        """
        driver = adapt(tx)
        return Events(e for names in self._seen for e in self._find(names, driver.query(_ids(names, driver))))

    async def awritten(self, tx: AsyncTransaction) -> Events:
        """Like `written`, for an asynchronous connection or session."""
        driver, events = adapt_async(tx), Events()
        for names in self._seen:
            events += self._find(names, await driver.query(_ids(names, driver)))
        return events

    def written_in_mongodb(self, database: Any, session: Any = None) -> Events:
        """Return the test's events in a synchronous PyMongo database. Uncommitted ones need `session`."""
        events = Events()
        for names in self._seen:
            documents = database[names.table].find(sort=[("seq", 1)], session=session)
            ids = (document["event_id"] for document in documents)
            events += self._find(names, [(id if isinstance(id, UUID) else id.as_uuid(),) for id in ids])
        return events

    def _find(self, names: Names, rows: list[Any]) -> list[Event]:
        ids = (str(row["event_id"] if isinstance(row, Mapping) else row[0]) for row in rows)
        return [self._seen[names][id] for id in ids if id in self._seen[names]]


def _ids(names: Names, driver: Driver | AsyncDriver) -> str:
    return render("SELECT event_id FROM {{outbox}} ORDER BY id", names, driver.dialect, driver.placeholder)


with suppress(ModuleNotFoundError):  # a project that uses unittest need not have pytest
    import pytest

    @pytest.fixture
    def outbox_events() -> Iterator[OutboxEvents]:
        """Find the events that this test writes, with `outbox_events.written(conn)`."""
        with OutboxEvents() as events:
            yield events


class FakeTransaction:
    """Stands in for a connection in `Outbox.write`, for a test without a database."""

    def __init__(self) -> None:
        self._ids: list[str] = []

    def commit(self) -> None:
        """Do nothing."""


class AsyncFakeTransaction:
    """Stands in for a connection in `Outbox.awrite`."""

    def __init__(self) -> None:
        self._ids: list[str] = []

    async def commit(self) -> None:
        """Do nothing."""


class _Fake(Driver):
    dialect, placeholder = "sqlite", "?"

    def require_transaction(self) -> None:
        pass

    def execute(self, sql: str, args: Args = ()) -> int:
        if "event_id" not in sql:
            raise TypeError("a fake transaction works only with an Outbox")
        self.tx._ids += args[::10]
        return -1

    def query(self, sql: str) -> list[Any]:
        return [(id,) for id in self.tx._ids]


class _AsyncFake(AsyncDriver):
    dialect, placeholder = "sqlite", "?"

    async def require_transaction(self) -> None:
        pass

    async def execute(self, sql: str, args: Args = ()) -> int:
        return _Fake(self.tx).execute(sql, args)

    async def query(self, sql: str) -> list[Any]:
        return _Fake(self.tx).query(sql)


ADAPTERS.update({"postrider.FakeTransaction": _Fake, "postrider.AsyncFakeTransaction": _AsyncFake})
