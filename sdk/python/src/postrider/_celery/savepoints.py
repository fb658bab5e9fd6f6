"""Savepoints inside a block of `ausing`, whose tasks are written only when the block ends.

A SQLAlchemy session says which savepoints it rolls back, so their tasks are left out. Connections
get a warning instead.
"""

from collections.abc import Awaitable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any

from .._drivers.guard import awaited_before_commit
from .._event import Event
from .._warn import warn
from .options import AnyOutbox, report_unprotected
from .transactions import outbox_of

_NOT_UNDONE = (
    "a savepoint inside ausing(connection) does not undo its tasks "
    "(hint: enter ausing again inside the savepoint)"
)


class Savepoints:
    def __init__(self, tx: Any) -> None:
        self._tx = tx() if hasattr(tx, "session_factory") else tx  # a scoped session
        self._session: Any = getattr(self._tx, "sync_session", None)
        self._level_of_block = self._level()
        self._undone: set[object] = set()
        self._has_tasks = self._may_be_undone = False

    @contextmanager
    def watched(self) -> Iterator[None]:
        with ExitStack() as stack:
            if self._session is not None:
                from sqlalchemy import event

                event.listen(self._session, "after_rollback", self._note_rollback)
                stack.callback(event.remove, self._session, "after_rollback", self._note_rollback)
            elif hasattr(self._tx, "add_query_logger"):  # asyncpg shows its savepoints only as statements
                self._tx.add_query_logger(self._note_statement)
                stack.callback(self._tx.remove_query_logger, self._note_statement)
            yield

    def write(self, app: Any, events: Sequence[Event]) -> Awaitable[object]:
        """Return the write of a call's events. Until it is awaited, a session refuses to commit."""
        if self._level() != self._level_of_block:
            report_unprotected(app, _NOT_UNDONE)
        self._has_tasks = True
        if self._session is not None and (savepoint := self._session.get_nested_transaction()):
            return self._write_unless_undone(self._tx, outbox_of(app), events, savepoint)
        return outbox_of(app).awrite(self._tx, *events)

    def report(self) -> None:
        if self._may_be_undone:
            warn(_NOT_UNDONE)

    @awaited_before_commit
    async def _write_unless_undone(
        self, tx: Any, outbox: AnyOutbox, events: Sequence[Event], savepoint: Any
    ) -> None:
        while savepoint is not None:
            if savepoint in self._undone:
                return
            savepoint = savepoint.parent
        await outbox.awrite(tx, *events)

    def _level(self) -> object:
        """Return a value that changes when a connection of SQLAlchemy or psycopg enters a savepoint."""
        if hasattr(self._tx, "sync_connection"):
            return self._tx.sync_connection.get_nested_transaction()
        return getattr(self._tx, "_num_transactions", None)

    def _note_rollback(self, session: Any) -> None:
        self._undone.add(session.get_nested_transaction())

    def _note_statement(self, record: Any) -> None:
        self._may_be_undone |= self._has_tasks and record.query.upper().startswith("ROLLBACK TO")
