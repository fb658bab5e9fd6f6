"""Lets a project's transactions on SQLite wait for the relay."""

from typing import Any

from django.conf import settings

from ._tables import has_app


def begin_immediately(connection: Any, **_: Any) -> None:
    """Make a new connection take the write lock at BEGIN, unless the project has chosen a mode.

    A deferred transaction that has read cannot wait for that lock, and fails when a relay writes.
    """
    if connection.vendor != "sqlite" or connection.is_in_memory_db() or not has_app(connection):
        return
    if getattr(settings, "POSTRIDER", {}).get("inbox_only"):
        return
    if not hasattr(connection, "transaction_mode"):  # before Django 5.1
        connection._start_transaction_under_autocommit = lambda: _begin(connection)
    elif connection.transaction_mode is None:
        connection.transaction_mode = "IMMEDIATE"


def _begin(connection: Any) -> None:
    connection.cursor().execute("BEGIN IMMEDIATE")
