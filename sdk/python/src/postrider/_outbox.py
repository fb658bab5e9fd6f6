"""The writer. It validates all events of a call before it runs any statement."""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import cache
from itertools import chain
from operator import itemgetter
from typing import Any, ClassVar

from ._drivers import AsyncTransaction, Transaction, adapt, adapt_async
from ._drivers.base import Args, AsyncDriver, Driver
from ._drivers.guard import awaited_before_commit
from ._errors import Error, RowsError
from ._event import JSON, Event, new_id, to_json
from ._names import Dialect, Names, render
from ._reimport import refuse_during_reimport
from ._schema import note_writer
from ._validate import check, given_id, header_bytes, header_problem

Trace = Callable[[dict[str, str]], None]
Row = tuple[Any, ...]

_INSERT = (
    "INSERT INTO {{outbox}} (event_id, topic, key, type, schema_version, subject_version, "
    "payload, content_type, headers, available_at) "
)
_VALUES = "(?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"

# PostgreSQL receives uuid, jsonb and timestamptz as text. A codec that the application
# registered for one of these types would otherwise encode the value a second time.
_ONE: dict[Dialect, str] = {
    "postgres": _INSERT + "VALUES (?::text::uuid, ?, ?, ?, ?, ?, ?, ?, ?::text::jsonb, ?::text::timestamptz)",
    "mysql": _INSERT.replace("key", "`key`") + "VALUES " + _VALUES,
    "sqlite": _INSERT + "VALUES " + _VALUES,
}
# One array for each column keeps the statement's text fixed, and far from the limit on parameters.
_POSTGRES_MANY = _INSERT + (
    "SELECT id::uuid, topic, key, type, schema_version, subject_version, payload, content_type, "
    "headers::jsonb, at::timestamptz FROM unnest(?::text[], ?::text[], ?::text[], ?::text[], "
    "?::integer[], ?::bigint[], ?::bytea[], ?::text[], ?::text[], ?::text[]) "
    "AS e (id, topic, key, type, schema_version, subject_version, payload, content_type, headers, at)"
)

# The most events, and the most bytes or characters, in one statement. SQLite allows 32,766
# parameters. MariaDB allows 16 MiB of text, in which a byte takes two and a character up to four.
_LIMITS: dict[Dialect, tuple[int, int]] = {
    "postgres": (5_000, 12 << 20),
    "mysql": (5_000, 3 << 20),
    "sqlite": (3_000, 12 << 20),
}


@cache
def _opentelemetry() -> Trace | None:
    try:
        from opentelemetry.trace import INVALID_SPAN, get_current_span
        from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
    except ImportError:
        return None
    inject = TraceContextTextMapPropagator().inject

    def trace(headers: dict[str, str]) -> None:
        if get_current_span() is not INVALID_SPAN:  # inject takes longer to find that out
            inject(headers)

    return trace


class Outbox:
    """Writes events. It holds no connection, and threads and tasks can share it.

    `max_payload` and `max_headers` are limits in bytes for each event. `trace` says whether
    events carry the current OpenTelemetry trace, if that library is installed. It can also be
    a function that puts `traceparent` and `tracestate` into the dictionary that it is given.
    """

    _taps: ClassVar[list[Callable[[Sequence[Event]], None]]] = []  # see testing.record_events

    def __init__(
        self,
        names: Names | None = None,
        *,
        max_payload: int = 1 << 20,
        max_headers: int = 32 << 10,
        trace: bool | Trace = True,
    ) -> None:
        if max_payload <= 0 or max_headers <= 0:
            raise ValueError("max_payload and max_headers must be positive")
        self.names = names or Names()
        note_writer(self.names)
        self._max_payload, self._max_headers = max_payload, max_headers
        self._trace = _opentelemetry() if trace is True else trace or None
        self._inserts: dict[tuple[str, str], str] = {}

    def write(self, tx: Transaction, *events: Event) -> list[str]:
        """Insert the events, in order, in the open transaction of `tx`, and return their ids.

        Lock the key's row when you read it, and write the events last. Concurrent writers
        of one key then take turns. After a ValidationError the transaction is still
        usable. After any other exception, roll it back.
        """
        driver = adapt(tx)
        driver.require_transaction()
        rows = self._rows(driver.dialect, events)
        for sql, args, count in self._statements(driver, rows):
            if (inserted := driver.execute(sql, args)) != count:
                self._miscounted(inserted, count)
        return list(map(_id, rows))

    @awaited_before_commit
    async def awrite(self, tx: AsyncTransaction, *events: Event) -> list[str]:
        """Like `write`, for an asynchronous connection or session."""
        driver = adapt_async(tx)
        await driver.require_transaction()
        rows = self._rows(driver.dialect, events)
        for sql, args, count in self._statements(driver, rows):
            if (inserted := await driver.execute(sql, args)) != count:
                self._miscounted(inserted, count)
        return list(map(_id, rows))

    def _rows(self, dialect: Dialect, events: Sequence[Event]) -> list[Row]:
        refuse_during_reimport(Error, "no event can be written")
        trace = _trace_headers(self._trace) if self._trace else None
        # MySQL's topic and key are binary columns. As bytes, and as JSON in ASCII, the values
        # do not depend on the connection's character set.
        mysql = dialect == "mysql"
        rows = []
        for index, e in enumerate(events):
            if not isinstance(e, Event):
                raise TypeError(f"event {index} is a {type(e).__name__} (hint: pass a list as *events)")
            check(e, index, self._max_payload, self._max_headers)
            headers = self._with_trace(e.headers or {}, trace) if trace else e.headers
            rows.append(
                (
                    (e.id and given_id(e.id, index)) or new_id(),
                    e.topic.encode() if mysql else _plain(e.topic),
                    e.key.encode() if mysql else _plain(e.key),
                    _plain(e.type) or None,
                    int(e.schema_version) if e.schema_version else None,
                    int(e.subject_version) if e.subject_version else None,
                    e.payload,
                    _plain(e.content_type) or JSON,
                    (json.dumps if mysql else to_json)(dict(sorted(headers.items()))) if headers else None,
                    e.available_at and _time(e.available_at, dialect),
                )
            )
        for tap in self._taps:
            tap(events)
        return rows

    def _with_trace(self, headers: Mapping[str, str], trace: dict[str, str]) -> Mapping[str, str]:
        own = {name.lower() for name in headers}
        if "traceparent" in own:  # the parts of two traces must not be mixed
            return headers
        merged = {**{name: value for name, value in trace.items() if name.lower() not in own}, **headers}
        return merged if header_bytes(merged) <= self._max_headers else headers

    def _statements(self, driver: Driver | AsyncDriver, rows: list[Row]) -> list[tuple[str, Args, int]]:
        """Return the text, the arguments and the number of rows of each statement."""
        dialect, placeholder = driver.dialect, driver.placeholder
        if (one := self._inserts.get((dialect, placeholder))) is None:
            one = self._inserts[dialect, placeholder] = render(
                _ONE[dialect], self.names, dialect, placeholder
            )
        if len(rows) == 1:
            return [(one, rows[0], 1)]
        parts = _cut(rows, *_LIMITS[dialect])
        if dialect == "postgres":
            many = render(_POSTGRES_MANY, self.names, dialect, placeholder)
            return [(many, list(map(list, zip(*part, strict=True))), len(part)) for part in parts]
        more = render(", " + _VALUES, self.names, dialect, placeholder)
        return [(one + more * (len(part) - 1), list(chain(*part)), len(part)) for part in parts]

    def _miscounted(self, inserted: int, events: int) -> None:
        if inserted >= 0:  # A trigger or a rule has swallowed rows. Otherwise the driver does not count.
            raise RowsError(f"insert into {self.names.table}: {inserted} rows for {events} events")


# Returns the value of a subclass of str. Some drivers would send an Enum's name, as in "Topic.ORDERS".
_plain = str.__str__
_id = itemgetter(0)


def _trace_headers(trace: Trace) -> dict[str, str] | None:
    headers: dict[str, str] = {}
    try:
        trace(headers)
        return headers and {k: v for k, v in headers.items() if not header_problem(k, v)}
    except Exception:  # a trace never fails a business transaction
        return None


def _cut(rows: list[Row], max_rows: int, max_size: int) -> Iterator[list[Row]]:
    start = total = 0
    for i, (_, topic, key, type, _, _, payload, content_type, headers, _) in enumerate(rows):
        size = len(topic) + len(key) + len(type or "") + len(content_type)
        size += len(payload or b"") + len(headers or "")
        if i - start == max_rows or (i > start and total + size > max_size):
            yield rows[start:i]
            start, total = i, 0
        total += size
    if rows:
        yield rows[start:]


def _time(at: datetime, dialect: Dialect) -> str | int:
    if dialect == "sqlite":
        return (at - datetime.fromtimestamp(0, UTC)) // timedelta(milliseconds=1)
    text = at.astimezone(UTC).strftime("%Y-%m-%d %H:%M:%S.%f")
    return text + "Z" if dialect == "postgres" else text
