"""Extends Django's flush, which knows only the tables of models.

If another application overrides flush too, Django uses the one that comes first in INSTALLED_APPS.
"""

from typing import Any

from django.core.management.commands import flush
from django.db import connections

from ..._tables import flush_statements


class Command(flush.Command):  # type: ignore[misc]
    def handle(self, **options: Any) -> None:
        connection = connections[options["database"]]
        execute = connection.ops.execute_sql_flush
        # Django makes this call only after the confirmation, and runs it in one transaction.
        # The signal post_migrate is no substitute, because some test cases suppress it.
        connection.ops.execute_sql_flush = lambda sql: execute([*sql, *flush_statements(connection)])
        try:
            super().handle(**options)
        finally:
            connection.ops.execute_sql_flush = execute
