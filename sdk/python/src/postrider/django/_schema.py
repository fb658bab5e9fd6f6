"""Checks, before a migration, that the project does not join another application's outbox."""

from typing import Any

from django.conf import settings
from django.core.management import CommandError
from django.db import connections

from .._names import Names, expand
from .._schema import hint, warn_if_elsewhere
from ._tables import has_app

_SETTING = 'POSTRIDER["names"]'
_CURRENT = "SELECT current_schema(), source = 'session' FROM pg_settings WHERE name = 'search_path'"
_SEES_HOMES = """
    SELECT 1 FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
    WHERE relnamespace = to_regnamespace('public') AND relname = %s AND attname = 'home_schema'
        AND has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')"""
# A killed relay's row stays, so a row counts for a minute. A beat is twice the time in milliseconds.
# The check precedes the migration that adds the column `report`, so to_jsonb reads it.
_RIVAL = """
    SELECT home_schema, coalesce(to_jsonb(r) ->> 'report', '') FROM {{relay}} r
    WHERE home_schema <> current_schema()
        AND greatest(beat / 2000, extract(epoch FROM started_at)) > extract(epoch FROM now()) - 60
    ORDER BY home_schema"""
# A relay's report has the name of its handler.
_FORWARDER = "handler postrider.celery.forward("


def check_schema(using: str, plan: Any = None, **_: Any) -> None:
    """Refuse a new project whose relay would be refused, because by then it has written events."""
    project, connection = getattr(settings, "POSTRIDER", {}), connections[using]
    names = project.get("names") or Names()
    steps = [step for step, backwards in plan or () if step.app_label == "postrider" and not backwards]
    if not steps or names.schema or connection.vendor != "postgresql" or not has_app(connection):
        return
    with connection.cursor() as cursor:
        cursor.execute(_CURRENT)
        current, switched = cursor.fetchone()  # a tenant's schema is switched to with SET
        is_new = not steps[0].dependencies and not switched
        # Without the setting, a project may only write. A forwarder would still take its tasks.
        only_forwarders = not _relays_through(project.get("relay"), using)
        rival = _rival(cursor, names, only_forwarders) if is_new else None
    if rival:
        raise CommandError(
            f'the outbox in schema "public" has a relay whose search_path selects "{rival}", '
            f"and this project's selects \"{current}\": two applications would get each other's events "
            + hint(_SETTING, "NAME" if current == "public" else current)
        )
    warn_if_elsewhere(current, _SETTING)


def _relays_through(relay: dict[str, Any] | None, alias: str) -> bool:
    """Say whether the project's relay connects as this alias does, and names no schema itself."""
    if not relay or any(relay.get(option) for option in ("database", "config", "names")):
        return False
    return alias == (relay.get("using") or "default")


def _rival(cursor: Any, names: Names, only_forwarders: bool = False) -> str | None:
    cursor.execute(_SEES_HOMES, [f"{names.prefix}_relay"])
    if not cursor.fetchone():
        return None
    cursor.execute(expand(_RIVAL, names, "postgres"))
    homes = (home for home, report in cursor.fetchall() if not only_forwarders or _FORWARDER in report)
    return next(homes, None)
