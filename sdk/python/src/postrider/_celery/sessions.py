"""The tasks of a SQLAlchemy session that may commit inside its block of `using` or `ausing`.

A task that cannot be written at once waits here, and is written before the session's next commit.
That is every task of `ausing`, and a *trailing* task: one that follows a commit with no change in
between. Its caller has no reason to commit again, so the end of the block does. It does not if the
session has a change, which shows in its objects and statements. PostgreSQL also tells of the writes of
a function or a raw cursor.
"""

import logging
import re
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass
from functools import cache, partial
from typing import Any

from .._drivers.base import not_open
from .._drivers.binds import write_bind
from .._drivers.guard import SessionGuard
from .._event import Event
from .connections import own_transaction
from .scope import Uncommitted
from .transactions import outbox_of

_DISCARDED = (
    "a task was discarded, because a rollback, an exception or an uncommitted change followed it "
    "(hint: send it before the session's commit)"
)
_COMMENT = re.compile(r"--[^\n]*|/\*.*?\*/", re.DOTALL)
_HARMLESS = re.compile(r"[\s(]*(SELECT|SHOW|SET|PRAGMA|BEGIN|SAVEPOINT|RELEASE|ROLLBACK)\b", re.IGNORECASE)
_READING_WITH = re.compile(r"\s*WITH\b(?!.*\b(INSERT|UPDATE|DELETE|MERGE)\b)", re.IGNORECASE | re.DOTALL)
_EVENTS = (
    "after_transaction_create",
    "after_begin",
    "after_attach",
    "after_flush_postexec",
    "before_commit",
    "after_commit",
    "after_soft_rollback",
    "after_transaction_end",
)

_lock = threading.Lock()


def session_of(tx: Any) -> Any:
    """Return the synchronous SQLAlchemy session behind `tx`, or None if there is none."""
    if "sqlalchemy.orm" not in sys.modules:
        return None
    from sqlalchemy.orm import Session

    if hasattr(tx, "session_factory"):  # a scoped session
        tx = tx()
    session = getattr(tx, "sync_session", tx)
    return session if issubclass(type(session), Session) else None


def listen_to_sessions() -> None:
    """Listen on the class, because a block can begin in a session's own hook, which can add no listener."""
    if "sqlalchemy.orm" in sys.modules:
        with _lock:
            _listen_once()


@cache
def _listen_once() -> None:
    from sqlalchemy import event
    from sqlalchemy.orm import Session

    for name in _EVENTS:
        event.listen(Session, name, partial(_pass_on, name), insert=True)


def _pass_on(name: str, session: Any, *args: Any) -> None:
    if tasks := SessionTasks.of(session):
        getattr(tasks, name)(*args)


@dataclass
class _Waiting:
    app: Any
    events: Sequence[Event]
    transaction: Any  # the savepoint or transaction that was open at the call, if any
    is_trailing: bool

    def is_within(self, savepoint: Any) -> bool:
        transaction = self.transaction
        while transaction is not None and transaction is not savepoint:
            transaction = transaction.parent
        return transaction is not None


class SessionTasks:
    """The waiting tasks of one session. Nested blocks share them."""

    def __init__(self, session: Any) -> None:
        self._session = session
        self._blocks = 0
        self._waiting: dict[object, _Waiting] = {}
        self._commit: Any = None  # the transaction that committed last, until a change or a rollback
        self._commit_at: dict[object, Any] = {}  # its value when each savepoint began
        self._committing: Any = None
        self._has_committed = False
        self._listeners = ExitStack()

    @staticmethod
    def of(session: Any) -> SessionTasks | None:
        return getattr(session, "_postrider_tasks", None)

    @classmethod
    def enter(cls, session: Any) -> SessionTasks:
        listen_to_sessions()
        tasks = session._postrider_tasks = cls.of(session) or cls(session)
        tasks._blocks += 1
        return tasks

    def leave(self) -> None:
        self._blocks -= 1
        if self._blocks == 0:
            self._session._postrider_tasks = None
            self._listeners.close()
            self._discard()

    def follows_commit(self) -> bool:
        """Say whether the session has committed, and has only read since."""
        session, current = self._session, self._session.get_transaction()
        if self._commit is None:
            return False
        if current is None or current is self._commit:
            return True
        has_changes = session.new or session.deleted or any(map(session.is_modified, session.dirty))
        # begin_nested() gives an implicit transaction the origin of an explicit one.
        is_explicit = current.origin.name == "BEGIN" and not self._commit_at
        will_commit = is_explicit or session._trans_context_manager is current
        return not has_changes and not will_commit

    def defer(self, app: Any, events: Sequence[Event]) -> Uncommitted:
        current = self._session.get_nested_transaction() or self._session.get_transaction()
        is_trailing, token = self.follows_commit(), object()
        if current is None and not is_trailing:
            raise not_open('use "async with session.begin():"')
        self._waiting[token] = _Waiting(app, events, current, is_trailing)
        return lambda: token in self._waiting

    def finish(self, *, failed: bool, may_wait: bool = False) -> None:
        """Write the tasks at the end of the outermost block. `may_wait` allows a wait for the pool."""
        if self._blocks > 1 or not self._waiting:
            return
        if not failed and self.follows_commit() and not self._server_has_changes():
            with nullcontext() if may_wait else own_transaction(nullcontext):
                self._commit_tasks()
        elif self._session.in_transaction():  # the caller can still commit it
            self._write()
            self.note_write()

    def note_write(self) -> None:
        """After a commit, a task may belong to the committed change, so its loss must be reported."""
        if self._has_committed:
            SessionGuard.of(self._session).expect_commit()

    def _server_has_changes(self) -> bool:
        current = self._session.get_transaction()
        connections = {entry[0] for entry in current._connections.values()} if current else set()
        return any(
            connection.exec_driver_sql("SELECT txid_current_if_assigned()").scalar()
            for connection in connections
            # A savepoint's undone writes, and those of a test's outer transaction, leave an id too.
            if connection.dialect.name == "postgresql"
            and not self._commit_at
            and connection is not self._session.bind
        )

    def _commit_tasks(self) -> None:
        session = self._session
        # The caller's objects stay loaded. Its "with session.begin()" would refuse a second transaction.
        settings = session.expire_on_commit, session.autobegin, session._trans_context_manager
        session.expire_on_commit, session.autobegin, session._trans_context_manager = False, True, None
        try:
            session.connection(bind_arguments={"bind": write_bind(session)})
            session.commit()
        finally:
            session.expire_on_commit, session.autobegin, session._trans_context_manager = settings

    def _write(self) -> None:
        self._committing = None
        while self._waiting:  # a write flushes the session, whose hooks can send more
            for token, task in list(self._waiting.items()):
                outbox_of(task.app).write(self._session, *task.events)
                del self._waiting[token]

    def _discard(self) -> None:
        if any(task.is_trailing for task in self._waiting.values()):  # its change may have committed
            logging.getLogger("postrider").error(_DISCARDED)
        self._commit = None
        self._waiting.clear()

    # The session's events follow.

    def after_transaction_create(self, transaction: Any) -> None:
        if transaction.nested:
            self._commit_at[transaction] = self._commit

    def after_begin(self, _: Any, connection: Any) -> None:
        from sqlalchemy import event

        listener: tuple[Any, str, Callable[..., None]] = connection, "before_cursor_execute", self._executed
        if self._has_committed and not event.contains(*listener):
            event.listen(*listener)
            self._listeners.callback(event.remove, *listener)

    def _executed(self, _connection: Any, _cursor: Any, statement: str, *_: Any) -> None:
        sql = _COMMENT.sub(" ", statement)
        if not (_HARMLESS.match(sql) or _READING_WITH.match(sql)):
            self._commit = None

    def after_attach(self, instance: Any) -> None:
        if instance in self._session.new:
            self._commit = None

    def before_commit(self) -> None:
        if not self._session.in_nested_transaction():
            self._write()
            self._committing = self._session.get_transaction()

    def after_flush_postexec(self, _: Any) -> None:
        if self._session.get_transaction() is self._committing:  # the commit's own flush can send tasks
            self.before_commit()

    def after_commit(self) -> None:
        if not self._session.in_nested_transaction():
            self._commit = self._session.get_transaction()
            self._has_committed = True

    def after_soft_rollback(self, transaction: Any) -> None:
        while transaction.parent is not None and not transaction.nested:  # a flush has failed
            transaction = transaction.parent
        if transaction.nested:
            self._commit = self._commit_at.get(transaction)
            self._waiting = {
                token: task for token, task in self._waiting.items() if not task.is_within(transaction)
            }
        else:
            self._discard()

    def after_transaction_end(self, transaction: Any) -> None:
        if transaction.parent is not None:
            return
        self._listeners.close()
        self._commit_at.clear()
        only_read = self._commit is not None and all(task.is_trailing for task in self._waiting.values())
        if transaction is not self._commit and not only_read:  # close() has ended it
            self._discard()
