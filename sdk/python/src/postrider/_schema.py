"""Keeps writers, migrations and relays on the same outbox in PostgreSQL.

An outbox is in the schema that is named, and otherwise in "public", whatever the search_path is.
The relay judges that choice at its start. The cases are in sdk/vectors/schemas.json.
"""

import logging

from ._names import Names

_DEFAULT = "public"
_MAX_WRITERS = 100  # each is an argument of the relay, and every tenant may have one

_writers: set[str] = set()
_log = logging.getLogger("postrider")


def note_writer(names: Names) -> None:
    if len(_writers) <= _MAX_WRITERS:
        _writers.add(names.schema or _DEFAULT)


def writer_arguments() -> list[str]:
    """Tell a relay where this process writes. An incomplete list would mislead it."""
    schemas = sorted(_writers)
    return [f"--writer-schema={schema}" for schema in schemas] if len(schemas) <= _MAX_WRITERS else []


def hint(setting: str, current: str) -> str:
    """Say what to do. `setting` is the caller's way to pass Names."""
    return (
        f'(hint: set {setting} to Names(schema="{current}") for separate tables, '
        f'or to Names(schema="{_DEFAULT}") to keep these, and pass the same to Outbox and Inbox)'
    )


def warn_if_elsewhere(current: str | None, setting: str) -> None:
    """Log the warning for a migration that names no schema."""
    if current and current != _DEFAULT:
        _log.warning(
            'the current schema is "%s", but no schema is named, so Postrider\'s tables are in "%s", '
            "where other applications may use them too %s",
            current,
            _DEFAULT,
            hint(setting, current),
        )
