"""Chooses the transaction in which a call's events are written.

That is the one which a block names, or else Django's open transaction, or else a new one.
"""

import asyncio
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache, partial
from typing import Any

from .._drivers import adapt
from .._drivers.orm import DIALECTS, Django, SQLAlchemy
from .._errors import NoTransactionError, TransactionEndedError
from .._event import Event
from .._names import Names
from .._outbox import Outbox
from .connections import django_transaction, own_transaction
from .forwarding import perform
from .messages import decode
from .options import AnyOutbox, is_strict, options_of, report_unprotected
from .scope import Store, Uncommitted, note_lone_call
from .waiting import Waiter, current_waiter, waiter_of_coroutine

# Celery itself has no limit. This much fits into a statement on each database with its default settings.
_MAX_PAYLOAD = 7 << 20


def never() -> bool:
    return False


def outbox_of(app: Any) -> AnyOutbox:
    return options_of(app).outbox or _default_outbox(_project().get("names"))


@cache
def _default_outbox(names: Names | None) -> Outbox:
    return Outbox(names, max_payload=_MAX_PAYLOAD)


def _django_settings() -> Any:
    if "django.conf" not in sys.modules:
        return None
    from django.conf import settings

    return settings if settings.configured or os.getenv("DJANGO_SETTINGS_MODULE") else None


def _project() -> Any:
    return getattr(_django_settings(), "POSTRIDER", {})


def _databases(app: Any) -> list[Any]:
    """Return this thread's Django connections to the databases that have the outbox."""
    if _django_settings() is None or not isinstance(outbox_of(app), Outbox):
        return []
    from django.db import connections

    aliases = options_of(app).databases or [_project().get("relay", {}).get("using") or "default"]
    return [db for alias in aliases if (db := connections[alias]).vendor in DIALECTS]


@contextmanager
def _outside_event_loop() -> Iterator[bool]:
    """Let a coroutine use its thread's Django connection, and yield whether the caller is one.

    Django forbids that because coroutines could interleave their statements. Nothing here awaits,
    and `delay()` blocks the loop with or without an outbox.
    """
    loop = asyncio._get_running_loop()
    asyncio._set_running_loop(None)
    try:
        yield loop is not None
    finally:
        asyncio._set_running_loop(loop)


def _is_open(tx: Any) -> bool:
    try:
        adapt(tx).require_transaction()
    except NoTransactionError:
        return False
    return True


def open_database(app: Any) -> Any:
    """Return the Django connection whose transaction a task would join, or None."""
    with _outside_event_loop():
        return next(filter(_is_open, _databases(app)), None)


def atomic_databases() -> dict[str, Any]:
    """Return this thread's Django connections that are in an atomic block, by alias."""
    if (settings := _django_settings()) is None or not settings.configured:
        return {}
    from django.db import connections

    return {
        db.alias: db
        for db in connections.all(initialized_only=True)
        if not all(block._from_testcase for block in db.atomic_blocks)
    }


def unnamed_store(app: Any, task: str) -> Store | None:
    """Return the store for a call outside all blocks, or None if Celery has to send it."""
    if (db := open_database(app)) is not None:
        return partial(_join, db)
    if (waiter := waiter_of_coroutine()) and waiter.databases:
        for db in _databases(app):
            if db.alias in waiter.databases:
                return partial(_join_later, waiter, waiter.databases[db.alias])
    note_lone_call()
    if is_strict(app):
        raise NoTransactionError(
            f"task {task} is sent outside a transaction of the outbox's database "
            "(hint: send it in atomic() or using(tx), or in direct() if it may be lost)"
        )
    if options_of(app).begin or _databases(app):
        return _store_alone
    report_unprotected(
        app,
        "a task outside a transaction goes straight to the broker, and can be lost "
        "(hint: send it in using(tx) or direct(), or pass begin= to install)",
    )
    return None


def _require_usable(db: Any) -> None:
    if db.needs_rollback:
        raise TransactionEndedError(
            "the transaction has failed, so its task would never run "
            "(hint: send it after the atomic block, or in direct())"
        )


def _join(db: Any, app: Any, events: Sequence[Event]) -> Uncommitted:
    _require_usable(db)
    with _outside_event_loop():
        outbox_of(app).write(db, *events)
    return watch(db, never)


def _join_later(waiter: Waiter, db: Any, app: Any, events: Sequence[Event]) -> Uncommitted:
    from django.db.transaction import atomic

    uncommitted: Uncommitted = never

    def write() -> None:
        nonlocal uncommitted
        if not db.needs_rollback:
            with atomic(db.alias, savepoint=False):  # the call has returned, so a failure prevents the commit
                uncommitted = _join(db, app, events)

    _require_usable(db)
    if not waiter.defer(write):
        return _store_alone(app, events)
    return lambda: waiter.is_waiting or uncommitted()


def _store_alone(app: Any, events: Sequence[Event]) -> Uncommitted:
    with _outside_event_loop() as in_coroutine:
        _report_other_databases(app)
        if begin := options_of(app).begin:
            transaction = own_transaction(begin)
        else:
            transaction = django_transaction(_databases(app)[0], in_coroutine)
        try:
            with transaction as tx:
                outbox_of(app).write(tx, *events)
        except Exception as error:  # without an outbox, this call would not need the database
            problem = (
                f"a task outside a transaction cannot be stored ({type(error).__name__}), so it goes "
                "straight to the broker (hint: check that the database is up and has the outbox)"
            )
            report_unprotected(app, problem, error)
            for event in events:
                perform(app, decode(event.payload)["postrider"])
    return never


def _report_other_databases(app: Any) -> None:
    for alias in atomic_databases():
        report_unprotected(
            app,
            f"a task does not commit with the open transaction of the database {alias!r} "
            "(hint: give that database an outbox, and list it in databases= of install)",
        )
    if (waiter := current_waiter()) and waiter.databases:
        report_unprotected(
            app,
            "a task does not commit with the transaction around async_to_sync "
            "(hint: send it from the coroutine, not from another thread, and check databases= of install)",
        )


def watch(tx: Any, in_block: Callable[[], bool]) -> Uncommitted:
    """Watch the transaction that `tx` has open.

    Plain drivers cannot tell one transaction from the next, so they count only while `in_block()`.
    """
    try:
        driver = adapt(tx)
    except NoTransactionError:  # a session of MongoDB
        return lambda: in_block() and bool(tx.in_transaction)
    db = driver.tx
    if isinstance(driver, SQLAlchemy):
        current = db.get_transaction()
        return lambda: db.get_transaction() is current
    if isinstance(driver, Django) and db.in_atomic_block:
        committed: list[bool] = []
        if not db.atomic_blocks[0]._from_testcase:  # a TestCase never commits, and can count the callbacks
            db.on_commit(lambda: committed.append(True))
        return lambda: db.in_atomic_block and not committed
    return lambda: in_block() and _is_open(tx)
