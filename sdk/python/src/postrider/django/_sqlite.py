"""Lets a project's transactions on SQLite wait for the relay."""

import threading
from collections.abc import Mapping
from typing import Any

from django.conf import settings

from ._tables import has_app


class _Request(threading.local):
    """Under WSGI and ASGI, a request's signals and its transactions run in one thread."""

    only_reads = False


_request = _Request()


def note_request(
    environ: Mapping[str, object] | None = None, scope: Mapping[str, object] | None = None, **_: Any
) -> None:
    """Receive the start of a request, or its end, which has neither argument."""
    method = (environ or {}).get("REQUEST_METHOD") or (scope or {}).get("method")
    _request.only_reads = method in ("GET", "HEAD")


def begin_immediately(connection: Any, **_: Any) -> None:
    """Make a new connection take the write lock at BEGIN, unless the project has chosen a mode.

    A deferred transaction that has read cannot wait for that lock, and fails when a relay writes.
    With ATOMIC_REQUESTS, GET and HEAD requests stay deferred, because with the lock they would run
    one at a time. Without it, a view begins a transaction only where it means to write.
    """
    if connection.vendor != "sqlite" or connection.is_in_memory_db() or not has_app(connection):
        return
    connection._start_transaction_under_autocommit = lambda: connection.cursor().execute(_begin(connection))


def _begin(connection: Any) -> str:
    if chosen := getattr(connection, "transaction_mode", None):
        return f"BEGIN {chosen}"
    wraps_a_reader = _request.only_reads and connection.settings_dict["ATOMIC_REQUESTS"]
    deferred = wraps_a_reader or getattr(settings, "POSTRIDER", {}).get("inbox_only")
    return "BEGIN" if deferred else "BEGIN IMMEDIATE"
