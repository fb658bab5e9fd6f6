"""Connections for a task that is sent outside a transaction.

The caller may hold a connection of the application's pool. If it waited for a second one, a burst of
requests would hold them all and wait for each other. So these writes never wait for that pool. They
wait only for one another, and a write waits for nothing else while it has its connection.
"""

import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar
from functools import cache
from typing import Any
from weakref import WeakKeyDictionary

from .hooks import Method, attach

_MOST_AT_ONCE = 2  # and so the most connections that a process adds to those of a pool
_BORROW_SECONDS = 0.05  # another thread can take the connection that was free a moment ago

_diverted: ContextVar[bool] = ContextVar("postrider_diverted", default=False)
_hook_lock = threading.Lock()


class _Spares:
    """The spare connections of one process."""

    def __init__(self) -> None:
        self.turn = threading.Semaphore(_MOST_AT_ONCE)
        self.pools: WeakKeyDictionary[Any, Any] = WeakKeyDictionary()  # by the application's pool


_by_process: dict[int, _Spares] = {}


def _spares() -> _Spares:
    pid = os.getpid()
    return _by_process.get(pid) or _by_process.setdefault(pid, _Spares())


@contextmanager
def own_transaction(begin: Callable[[], AbstractContextManager[Any]]) -> Iterator[Any]:
    """Enter the application's `begin`. Whichever SQLAlchemy pool it asks, a copy of that pool answers."""
    if "sqlalchemy" in sys.modules:
        with _hook_lock:
            _divert_pools()
    token = _diverted.set(True)
    try:
        with begin() as tx:
            yield tx
    finally:
        _diverted.reset(token)


@cache
def _divert_pools() -> None:
    from sqlalchemy.pool import QueuePool  # no other pool waits

    attach([(QueuePool, "connect", _connect), (QueuePool, "dispose", _dispose)])


def _connect(original: Method, pool: Any, /) -> Any:
    if not _diverted.get():
        return original(pool)
    pools = _spares().pools
    return original(pools.get(pool) or pools.setdefault(pool, _small_copy(pool)))


def _small_copy(pool: Any) -> Any:
    """Return a pool with the same login and listeners. It pings, because it hears of no disconnect."""
    copy = pool.recreate()
    copy._pool.maxsize, copy._overflow, copy._max_overflow = _MOST_AT_ONCE, -_MOST_AT_ONCE, 0
    copy._pre_ping = True
    return copy


def _dispose(original: Method, pool: Any, /) -> None:
    if copy := _spares().pools.pop(pool, None):
        original(copy)
    original(pool)


@contextmanager
def django_transaction(db: Any, in_coroutine: bool) -> Iterator[Any]:
    needs_pool = db.connection is None and getattr(db, "pool", None)
    with _beside_pool(db) if needs_pool else _on_connection_of_thread(db, in_coroutine) as tx:
        yield tx


@contextmanager
def _on_connection_of_thread(db: Any, in_coroutine: bool) -> Iterator[Any]:
    from django.db.transaction import atomic

    try:
        with atomic(db.alias):
            yield db
        if not db.in_atomic_block and not db.get_autocommit():  # atomic has made only a savepoint
            db.commit()
    finally:
        if in_coroutine and not db.in_atomic_block:  # no request ends in the thread of an event loop
            db.close_if_unusable_or_obsolete()


@contextmanager
def _beside_pool(db: Any) -> Iterator[Any]:
    """Borrow a free connection of Django's pool, or else open one for this write.

    None is kept, because an idle connection would stop Django from dropping a test's database.
    """
    pool = db.pool
    if (borrowed := _free_connection(pool)) is not None:
        try:
            with borrowed.transaction():
                yield borrowed
        finally:
            pool.putconn(borrowed)
        return
    options = {name: value for name, value in db.settings_dict["OPTIONS"].items() if name != "pool"}
    own = type(db)({**db.settings_dict, "OPTIONS": options, "AUTOCOMMIT": True}, db.alias)
    with _spares().turn:
        try:
            own.ensure_connection()
            with own.connection.transaction():
                yield own.connection
        finally:
            own.close()


def _free_connection(pool: Any) -> Any:
    from psycopg import OperationalError

    if not pool.closed and pool.get_stats()["pool_available"]:
        with suppress(OperationalError):  # the pool's timeout is one too
            return pool.getconn(_BORROW_SECONDS)
    return None
