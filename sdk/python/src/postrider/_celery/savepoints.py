"""Warns of a connection's savepoints inside `ausing`, whose tasks are written only when the block ends."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from .._warn import warn
from .options import report_unprotected

_NOT_UNDONE = (
    "a savepoint inside ausing(connection) does not undo its tasks "
    "(hint: enter ausing again inside the savepoint)"
)


class Savepoints:
    def __init__(self, tx: Any) -> None:
        self._tx = tx
        self._level_of_block = self._level()
        self._has_tasks = self._may_be_undone = False

    @contextmanager
    def watched(self) -> Iterator[None]:
        with ExitStack() as stack:
            if hasattr(self._tx, "add_query_logger"):  # asyncpg shows its savepoints only as statements
                self._tx.add_query_logger(self._note_statement)
                stack.callback(self._tx.remove_query_logger, self._note_statement)
            yield

    def note_task(self, app: Any) -> None:
        if self._level() != self._level_of_block:
            report_unprotected(app, _NOT_UNDONE)
        self._has_tasks = True

    def report(self) -> None:
        if self._may_be_undone:
            warn(_NOT_UNDONE)

    def _level(self) -> object:
        """Return a value that changes when a connection of SQLAlchemy or psycopg enters a savepoint."""
        if hasattr(self._tx, "sync_connection"):
            return self._tx.sync_connection.get_nested_transaction()
        return getattr(self._tx, "_num_transactions", None)

    def _note_statement(self, record: Any) -> None:
        self._may_be_undone |= self._has_tasks and record.query.upper().startswith("ROLLBACK TO")
