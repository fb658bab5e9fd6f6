"""The adapters of Django and SQLAlchemy.

They use the framework's own savepoints, so that its objects and commit hooks are rolled back too.
"""

from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from typing import Any

from .._errors import TransactionEndedError
from .._names import Dialect, Placeholder
from .base import ENDED, Args, AsyncDriver, Driver, not_open
from .binds import BindCheck, changed_states, write_bind
from .guard import SessionGuard, session_to_commit

DIALECTS: dict[str, Dialect] = {
    "postgresql": "postgres",
    "mysql": "mysql",
    "mariadb": "mysql",
    "sqlite": "sqlite",
}
_PLACEHOLDERS: dict[str, Placeholder] = {
    "qmark": "?",
    "format": "%s",
    "pyformat": "%s",
    "numeric_dollar": "$n",
}


def dialect_of(vendor: str) -> Dialect:
    """Return the dialect for the name that SQLAlchemy or Django gives to a database."""
    if vendor not in DIALECTS:
        raise TypeError(f"Postrider has no tables for the database {vendor!r}")
    return DIALECTS[vendor]


class Django(Driver):
    placeholder = "%s"

    def __init__(self, tx: Any) -> None:
        if type(tx).__name__ == "ConnectionProxy":  # each access to it is a thread-local lookup
            tx = tx._connections[tx._alias]
        self.tx, self.dialect = tx, dialect_of(tx.vendor)

    def require_transaction(self) -> None:
        if not self.tx.in_atomic_block and self.tx.connection is not None and not self.tx.autocommit:
            if not self._has_begun():
                raise not_open("with autocommit off, change your data first, and commit after the write")
        # TestCase wraps each test in atomic blocks that production does not have.
        elif all(getattr(block, "_from_testcase", False) for block in self.tx.atomic_blocks):
            raise not_open('use "with transaction.atomic():" on the same database alias')

    def _has_begun(self) -> bool:
        """Ask the driver about a manual transaction, which Django does not track."""
        raw = self.tx.connection
        if self.dialect == "sqlite":
            return bool(raw.in_transaction)
        if self.dialect == "postgres":
            return bool(raw.info.transaction_status)
        try:  # mysqlclient does not expose the status, but this statement fails inside a transaction
            with raw.cursor() as cursor:
                cursor.execute("SET TRANSACTION READ WRITE")
        except self.tx.Database.Error as error:
            if error.args[0] == 1568:  # ER_CANT_CHANGE_TX_CHARACTERISTICS
                return True
            raise
        return False

    @contextmanager
    def savepoint(self) -> Iterator[None]:
        from django.db.transaction import atomic

        with atomic(using=self.tx.alias):
            yield
            if self.tx.needs_rollback:  # atomic would roll back without an exception
                raise TransactionEndedError(ENDED)


def _assigned_but_equal(state: Any) -> Iterator[str]:
    """Yield the writable columns that were assigned the value that they had."""
    for attribute in state.mapper.column_attrs:
        name, column = attribute.key, attribute.columns[0]
        if name not in state.committed_state or column.primary_key:
            continue
        generated = any(getattr(column, kind, None) is not None for kind in ("computed", "identity"))
        if state.attrs[name].history.unchanged and not generated:
            yield name


class SQLAlchemy(Driver):
    def __init__(self, tx: Any) -> None:
        self.tx = tx() if callable(tx) else tx  # a scoped session
        self.is_session = hasattr(self.tx, "flush")
        self._bind = write_bind(self.tx) if self.is_session else self.tx
        self._with_change = False
        self._binds: BindCheck | None = None
        self._session_to_commit: Any = None
        dialect = self._bind.dialect
        self.dialect, self.placeholder = dialect_of(dialect.name), _PLACEHOLDERS[dialect.paramstyle]

    def _connection(self) -> Any:
        return self.tx.connection(bind_arguments={"bind": self._bind}) if self.is_session else self.tx

    def require_transaction(self) -> None:
        if not self.tx.in_transaction():
            raise not_open('use "with session.begin():" or "with engine.begin() as conn:"')
        if self.is_session:
            self._binds = BindCheck.of(self.tx, self._bind)
        if self._autocommits():
            raise not_open('do not use the isolation level "AUTOCOMMIT"')
        session = self._session_to_commit = session_to_commit(
            self._connection(), self.tx if self.is_session else None
        )
        if session is not None:
            self._with_change = session._flushing or any(changed_states(session, certain=True))
        # The change must lock its rows before the event gets its place in the order.
        if self.is_session:
            self._mark_assignments()
            self._flush()

    def _mark_assignments(self) -> None:
        """Make the flush update each assigned column, also if it seems to have that value already.

        Another transaction may have changed the row since it was read. Without an UPDATE, the row
        would keep that other value, and contradict the event. Like any other, that UPDATE runs the
        columns' `onupdate`, and raises the row's version counter.
        """
        from sqlalchemy.orm.attributes import flag_modified

        if self.tx._flushing:
            return
        for instance in self.tx.dirty:
            state = instance._sa_instance_state
            if self._binds and write_bind(self.tx, state.mapper) is not self._bind:
                continue
            for name in _assigned_but_equal(state):
                flag_modified(instance, name)

    def _flush(self) -> None:
        if self._binds:
            self._binds.note_objects()
        if not self.tx._flushing:
            self.tx.flush()
        if self._binds:
            self._binds.report()

    def transaction_id(self) -> object:
        return self._connection().get_transaction()

    def _autocommits(self) -> bool:
        pooled = self._connection().connection
        raw = pooled.driver_connection
        if self.dialect == "sqlite":
            explicit = raw.isolation_level is None or getattr(raw, "autocommit", None) is True
            return explicit and not raw.in_transaction
        if hasattr(raw, "get_autocommit"):
            return bool(raw.get_autocommit())
        return bool(pooled.dbapi_connection.autocommit)

    def execute(self, sql: str, args: Args = ()) -> int:
        connection = self._connection()
        rows = int(connection.exec_driver_sql(sql, [tuple(args)]).rowcount)
        if self._binds:
            self._binds.discount()
        # The inbox's savepoint can undo a row without ending the transaction.
        session = self._session_to_commit
        if rows > 0 and session is not None and not connection.in_nested_transaction():
            SessionGuard.of(session).wrote(connection, with_change=self._with_change)
        return rows

    def query(self, sql: str) -> list[Any]:
        return list(self._connection().exec_driver_sql(sql, [()]))

    @contextmanager
    def savepoint(self) -> Iterator[None]:
        # sqlite3 sends BEGIN only before a change. Without it, releasing the savepoint would commit.
        if self.dialect == "sqlite" and not self._connection().connection.driver_connection.in_transaction:
            self.execute("BEGIN IMMEDIATE")
        with self._nested() as nested, self._refuse_commit(nested):
            yield
            if not nested.is_active:
                raise TransactionEndedError(ENDED)
            if self.is_session:
                self._flush()

    @contextmanager
    def _nested(self) -> Iterator[Any]:
        """Like begin_nested, but a savepoint that a conflict has removed does not hide that conflict."""
        from sqlalchemy.exc import DBAPIError

        try:
            with self.tx.begin_nested() as nested:
                yield nested
            return
        except DBAPIError as error:
            earlier = error.orig.__context__ if error.orig else None
            rollback_failed = str(error.statement).startswith("ROLLBACK TO")
            if earlier is None or not rollback_failed or error.connection_invalidated:
                raise
        raise earlier

    @contextmanager
    def _refuse_commit(self, nested: Any) -> Iterator[None]:
        """Stop a session's commit, which would record the event with only a part of its changes."""
        from sqlalchemy import event

        def refuse(session: Any) -> None:
            if session.get_nested_transaction() is nested:  # the handler can release its own savepoints
                raise TransactionEndedError("a handler must not commit (hint: call session.flush())")

        with ExitStack() as stack:
            if self.is_session:
                event.listen(self.tx, "before_commit", refuse)
                stack.callback(event.remove, self.tx, "before_commit", refuse)
            yield


class AsyncSQLAlchemy(AsyncDriver):
    """Runs the synchronous adapter in SQLAlchemy's greenlet."""

    def __init__(self, tx: Any) -> None:
        self.tx = tx() if callable(tx) else tx
        is_session = hasattr(self.tx, "sync_session")
        self.sync = SQLAlchemy(self.tx.sync_session if is_session else self.tx.sync_connection)
        self.dialect, self.placeholder = self.sync.dialect, self.sync.placeholder

    async def require_transaction(self) -> None:
        await self.tx.run_sync(lambda _: self.sync.require_transaction())

    async def execute(self, sql: str, args: Args = ()) -> int:
        return int(await self.tx.run_sync(lambda _: self.sync.execute(sql, args)))

    async def transaction_id(self) -> object:
        return await self.tx.run_sync(lambda _: self.sync.transaction_id())

    async def query(self, sql: str) -> list[Any]:
        return list(await self.tx.run_sync(lambda _: self.sync.query(sql)))

    @asynccontextmanager
    async def savepoint(self) -> AsyncIterator[None]:
        block = self.sync.savepoint()
        await self.tx.run_sync(lambda _: block.__enter__())
        try:
            yield
        except BaseException as error:
            await self.tx.run_sync(lambda _, e: block.__exit__(type(e), e, e.__traceback__), error)
            raise
        await self.tx.run_sync(lambda _: block.__exit__(None, None, None))
