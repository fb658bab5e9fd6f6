"""System checks of the project's settings."""

import sys
from typing import Any

import django
from django.conf import settings
from django.core import checks
from django.db import connections

from ._tables import has_app


def sqlite_transaction_mode(**_: Any) -> list[Any]:
    """Report deferred transactions. One that has read cannot wait for the relay's write lock."""
    if django.VERSION < (5, 1) or getattr(settings, "POSTRIDER", {}).get("inbox_only"):
        return []
    return [
        checks.Info(
            'A transaction that reads before it writes fails with "database is locked" when a relay writes.',
            hint='Add "transaction_mode": "IMMEDIATE" to the OPTIONS of this SQLite database.',
            obj=connection.alias,
            id="postrider.I001",
        )
        for connection in connections.all()
        if connection.vendor == "sqlite"
        and has_app(connection)
        and not connection.is_in_memory_db()
        and (connection.settings_dict["OPTIONS"].get("transaction_mode") or "DEFERRED").upper() == "DEFERRED"
    ]


def celery_serializer(**_: Any) -> list[Any]:
    """Report an installed Celery application whose calls would all raise. Eager calls do not."""
    if "postrider.celery" not in sys.modules:  # Celery is optional
        return []
    from .._celery.messages import pickle_problem
    from .._celery.options import installed, options_of

    found = []
    for app in list(installed):
        if app.conf.task_serializer == "pickle" and not options_of(app).allow_pickle:
            kind, code = (checks.Warning, "W001") if app.conf.task_always_eager else (checks.Error, "E001")
            found.append(kind(pickle_problem(f"the Celery application {app.main!r}"), id=f"postrider.{code}"))
    return found
