"""Finds the transaction that a SQLAlchemy session writes in. A session has one for each bind."""

from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from typing import Any

from .._errors import NoTransactionError
from .._warn import warn

_HINT = '(hint: flush, and pass session.connection(bind_arguments={"mapper": YourModel}))'


@cache
def _insert() -> Any:
    from sqlalchemy import MetaData, Table

    return Table("outbox", MetaData()).insert()


def write_bind(session: Any, mapper: Any = None) -> Any:
    """Return the bind for changes of a model, or for changes that belong to no model."""
    if not _routes(session) and session.bind is not None:
        return session.bind
    from sqlalchemy.exc import UnboundExecutionError

    # A session that routes reads recognizes a write by this flag, or by the statement.
    flushing, session._flushing = session._flushing, True
    try:
        return session.get_bind(mapper) if mapper else session.get_bind(clause=_insert())
    except UnboundExecutionError as error:
        raise NoTransactionError(f"the session has no default bind {_HINT}") from error
    except Exception:  # a router can rely on a mapper during a flush, or on knowing every table
        session._flushing = False
        with suppress(Exception):
            return session.get_bind(mapper, clause=_insert())
        return session.get_bind(mapper)
    finally:
        session._flushing = flushing


def _model_binds(session: Any) -> Any:
    return getattr(session, "_Session__binds", None) or getattr(session, "binds", {})


def _routes(session: Any) -> bool:
    return session.get_bind.__module__ != "sqlalchemy.orm.session" or bool(_model_binds(session))


def _pending_states(session: Any) -> Iterator[Any]:
    for pending in (*session.new, *session.deleted, *filter(session.is_modified, session.dirty)):
        yield pending._sa_instance_state


def changed_states(session: Any, *, certain: bool = False) -> Iterator[Any]:
    """Yield the states of the objects that the transaction changes, as far as they are still alive.

    `certain` leaves out flushed updates, because they include assignments that changed nothing.
    """
    yield from _pending_states(session)
    transaction = session._transaction
    while transaction:
        for states in (transaction._new, transaction._deleted, () if certain else transaction._dirty):
            yield from states
        transaction = transaction.parent


class BindCheck:
    """Reports the changes that one transaction of a session makes on other binds than the event's."""

    def __init__(self, session: Any, bind: Any) -> None:
        from sqlalchemy import event

        self._session, self._root = session, session.get_transaction()
        self._warned = self._split = False
        self._statements = 0  # of the application, on the event's connection
        self._unused = bind is bind.engine and bind not in self._root._connections
        self._own = session.connection(bind_arguments={"bind": bind})
        if self._unused:
            event.listen(self._own, "before_cursor_execute", self._count)
        # A session has no event between its last flush and its first COMMIT.
        self._commit, self._root.commit = self._root.commit, self._checked_commit
        for connection in self._others():
            self.watch(connection)
        if _watch_new_connection not in session.dispatch.after_begin:
            event.listen(session, "after_begin", _watch_new_connection)
        self._note(changed_states(session))

    @classmethod
    def of(cls, session: Any, bind: Any) -> BindCheck | None:
        """Return the check of the current transaction, or None if all its changes commit together."""
        if session.twophase or not _routes(session):
            return None
        fields = vars(session.get_transaction())
        check: BindCheck = fields.get("_postrider_binds") or cls(session, bind)
        fields["_postrider_binds"] = check
        return check

    def _others(self) -> set[Any]:
        return {entry[0] for entry in self._root._connections.values()} - {self._own}

    def watch(self, connection: Any) -> None:
        """Notice later changes on another bind, unless its connection would keep the listener for ever."""
        from sqlalchemy import event

        def executed(context: Any, **_: Any) -> None:
            self._split |= bool(context and (context.isinsert or context.isupdate or context.isdelete))

        closes_with_transaction = self._root._connections[connection][3]
        if closes_with_transaction:
            event.listen(connection, "after_cursor_execute", executed, named=True)

    def _count(self, *_: Any) -> None:
        self._statements += 1

    def discount(self) -> None:
        """Note that the latest statement was the library's."""
        self._statements -= 1

    def note_objects(self) -> None:
        """Call this before a flush, after which the session forgets objects that nothing refers to.

        Flushed objects are read only at the first write and at the commit. Reading them at each
        write would make a bulk transaction quadratic.
        """
        self._note(_pending_states(self._session))

    def _note(self, states: Iterator[Any]) -> None:
        mappers = {state.mapper for state in states}
        self._split |= any(write_bind(self._session, each).engine is not self._own.engine for each in mappers)

    def report(self) -> None:
        others = self._others()
        if others and not self._warned and (self._split or any(map(_has_changes, others))):
            self._warned = True
            warn(f"the session's changes on another bind do not commit atomically with the event {_HINT}")

    def _checked_commit(self, **options: Any) -> None:
        self._note(changed_states(self._session))
        self._root._prepare_impl()
        try:
            if self._split and self._unused and not self._statements:
                raise NoTransactionError(
                    f"the session's changes are in the transaction of another bind {_HINT}"
                )
            self.report()
        except BaseException:
            self._root.rollback()
            raise
        self._commit(**options)


def _watch_new_connection(session: Any, transaction: Any, connection: Any) -> None:
    if check := getattr(transaction, "_postrider_binds", None):
        check.watch(connection)


def _has_changes(connection: Any) -> bool:
    """Ask the database about changes that bypass the objects. Return False if it cannot tell."""
    from sqlalchemy.exc import SQLAlchemyError

    with suppress(SQLAlchemyError):  # the application may have handled a failure of this bind
        if connection.dialect.name == "postgresql":
            return connection.exec_driver_sql("SELECT txid_current_if_assigned()").scalar() is not None
        if connection.dialect.name == "sqlite":  # by default, sqlite3 sends BEGIN only before a change
            raw = connection.connection.driver_connection
            explicit = raw.isolation_level is None or getattr(raw, "autocommit", None) is False
            return bool(
                raw.in_transaction
                and raw.total_changes
                and not explicit
                and not connection.in_nested_transaction()
            )
    return False
