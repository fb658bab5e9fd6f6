"""The check that precedes dropping the outbox. The Go package outbox has the same check."""

from ._names import Dialect, Names, expand

_EVENTS_WAIT = (
    "postrider: events or dead letters would be lost. Deliver them first. A test can set drop_events."
)
_ANY = "EXISTS (SELECT 1 FROM {{outbox}}) OR EXISTS (SELECT 1 FROM {{dead}})"

# Only PostgreSQL can raise an error here, so the others make one that quotes the text.
_CHECKS: dict[Dialect, list[str]] = {
    "postgres": [
        "DO $postrider$ BEGIN SET LOCAL lock_timeout = '3s'; LOCK TABLE {{outbox}}, {{dead}} IN SHARE MODE; "
        f"IF {_ANY} THEN RAISE '{_EVENTS_WAIT}'; END IF; END $postrider$",
    ],
    "mysql": [
        f"SET @postrider_mode = IF({_ANY}, '{_EVENTS_WAIT}', @@session.sql_mode)",
        "SET SESSION sql_mode = @postrider_mode",
    ],
    "sqlite": [
        "CREATE TEMP TABLE IF NOT EXISTS postrider_waiting "
        f'(n INTEGER CONSTRAINT "{_EVENTS_WAIT}" CHECK (n = 0))',
        f"INSERT INTO postrider_waiting SELECT {_ANY}",
        "DROP TABLE postrider_waiting",
    ],
}


def keep_events(
    dialect: Dialect,
    *,
    names: Names | None = None,
    inbox_only: bool = False,
    drop_events: bool = False,
    **_: object,
) -> list[str]:
    """Return the statements that fail while events wait. The options are those of `statements`."""
    if inbox_only or drop_events:
        return []
    return [expand(sql, names or Names(), dialect) for sql in _CHECKS[dialect]]
