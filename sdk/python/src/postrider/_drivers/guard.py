"""Watches how a SQLAlchemy session's transaction ends, to catch a forgotten commit or await."""

import inspect
import logging
import sys
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any, cast

from .._errors import TransactionEndedError
from .._warn import warn

_DISCARDED = (
    "an event was discarded, because its transaction was never committed "
    "(hint: write before session.commit(); after it, refresh() or any read begins a new transaction)"
)


def session_to_commit(connection: Any, session: Any = None) -> Any:
    """Return the session whose commit() must be called for the connection, or None if a block commits it."""
    if connection._trans_context_manager is not None:
        return None
    from sqlalchemy.orm.session import _sessions  # a connection does not refer to its session

    for each in (ref() for ref in _sessions.valuerefs()) if session is None else [session]:
        root = None if each is None else each.get_transaction()
        if root is not None and (entry := root._connections.get(connection)):
            should_commit = entry[2]
            return each if should_commit and root.origin.name == "AUTOBEGIN" else None
    return None


class SessionGuard:
    """What the library has done in the current transaction of one session."""

    def __init__(self) -> None:
        self._unfinished: set[object] | None = None
        self._changed = self._lone_event = self._expected = False
        self._connection: Any = None

    @classmethod
    def of(cls, session: Any) -> SessionGuard:
        guard: SessionGuard | None = getattr(session, "_postrider_guard", None)
        if guard is None:
            from sqlalchemy import event

            guard = session._postrider_guard = cls()
            event.listen(session, "after_commit", guard._decided)
            event.listen(session, "after_rollback", guard._decided)
            event.listen(session, "after_transaction_end", guard._ended)
        return guard

    def unfinished(self, session: Any) -> set[object]:
        """Return the set of calls that keep the session from committing."""
        # The listener is not added with the others, because write can be called from a before_commit hook.
        if self._unfinished is None:
            from sqlalchemy import event

            self._unfinished = set()
            event.listen(session, "before_commit", self._require_finished)
        return self._unfinished

    def wrote(self, connection: Any, *, with_change: bool) -> None:
        """Note a write. An event that is discarded together with its change is not lost."""
        self._changed |= with_change
        self._lone_event = not self._changed
        if self._lone_event and self._connection is None:
            from sqlalchemy import event

            self._connection = connection  # the application can commit it without the session
            event.listen(connection, "commit", self._committed)

    def expect_commit(self) -> None:
        """Note an event whose change may have committed earlier, so that its loss is reported."""
        self._expected = True

    def _committed(self, _: Any) -> None:
        self._lone_event = self._expected = False

    def _require_finished(self, session: Any) -> None:
        if self._unfinished and not session.in_nested_transaction():
            raise TransactionEndedError("awrite or aprocess has not finished at the commit (hint: await it)")

    def _decided(self, session: Any) -> None:
        if not session.in_nested_transaction():
            self._lone_event = self._expected = False

    def _ended(self, session: Any, transaction: Any) -> None:
        if transaction.parent is None:
            if self._unfinished:
                self._unfinished.clear()
            if self._connection is not None:
                from sqlalchemy import event

                event.remove(self._connection, "commit", self._committed)
                self._connection = None
            self._report()

    def __del__(self) -> None:
        self._report()

    def _report(self) -> None:
        lost, self._lone_event, self._changed = self._lone_event, False, False
        expected, self._expected = self._expected, False
        if expected:
            logging.getLogger("postrider").error(_DISCARDED)
        elif lost and sys.exc_info()[0] is None:  # an exception already tells of the failure
            logging.getLogger("postrider").error(_DISCARDED)  # Python shows a warning only once
            warn(_DISCARDED)


def _unfinished_of_session(tx: Any) -> set[object] | None:
    session = getattr(tx() if hasattr(tx, "session_factory") else tx, "sync_session", None)
    if session is None or not session.in_transaction():
        return None
    return SessionGuard.of(session).unfinished(session)


def awaited_before_commit[F: Callable[..., Coroutine[Any, Any, Any]]](
    method: F, unfinished_of: Callable[[Any], set[object] | None] = _unfinished_of_session
) -> F:
    """Keep a session from committing between the call of a method and the end of its coroutine.

    `unfinished_of` returns the set that must be empty at the commit, by default for an AsyncSession.
    """

    @wraps(method)
    def call(self: object, tx: Any, *args: Any, **options: Any) -> Coroutine[Any, Any, Any]:
        if (unfinished := unfinished_of(tx)) is None:
            return method(self, tx, *args, **options)
        unfinished.add(token := object())

        @wraps(method)
        async def run() -> Any:
            try:
                return await method(self, tx, *args, **options)
            finally:
                unfinished.discard(token)

        return run()

    return cast(F, inspect.markcoroutinefunction(call))  # mocks and frameworks must see a coroutine function
