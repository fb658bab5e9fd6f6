"""Create Postrider's tables in Alembic revisions, and keep autogenerate from dropping them."""

import re
from collections.abc import Callable
from typing import Any

from alembic import op
from sqlalchemy import text

from ._drivers.orm import dialect_of
from ._keep_events import keep_events
from ._names import Names
from ._schema import warn_if_elsewhere
from .migrations import Doorbell, statements, tables

__all__ = ["downgrade", "include_object", "upgrade"]

Filter = Callable[[Any, Any, Any, bool, Any], bool]

_CONSUMER = "consume_([a-z0-9]{1,32}|[a-z0-9_]{1,24}_[0-9a-f]{12})"  # the prefix of a consumer's tables


def upgrade(
    start: int, end: int, *, names: Names | None = None, doorbell: Doorbell = "auto", inbox_only: bool = False
) -> None:
    """Take the tables from step `start` to step `end`. Step 0 is a database without them.

    Write both as literal numbers, so that the revision does the same with a later release.
    """
    context = op.get_context()
    if context.dialect.name == "postgresql" and not context.as_sql and not (names and names.schema):
        warn_if_elsewhere(op.get_bind().scalar(text("SELECT current_schema()")), "the argument names")
    _run(range(start + 1, end + 1), names=names, doorbell=doorbell, inbox_only=inbox_only)


def downgrade(
    start: int, end: int, *, names: Names | None = None, inbox_only: bool = False, drop_events: bool = False
) -> None:
    """Take the tables from step `start` back to step `end`. Step 0 drops them.

    A run to step 0 fails at its start while events or dead letters wait, unless `drop_events` is set.
    """
    _run(range(start, end, -1), down=True, names=names, inbox_only=inbox_only, drop_events=drop_events)


def _run(steps: range, **options: Any) -> None:
    if not steps:
        raise ValueError("no step lies between start and end in this direction")
    dialect = dialect_of(op.get_context().dialect.name)
    script = [sql for step in steps for sql in statements(dialect, step, **options)]
    if options.get("down") and 1 in steps:  # the check of that step would come after the inbox was gone
        script = keep_events(dialect, **options) + script
    if dialect == "postgres":
        # The steps shorten lock_timeout, and later revisions can run in the same transaction.
        copy = "SELECT set_config('{}', current_setting('{}'), true)".format
        script.insert(0, copy("postrider.lock_timeout", "lock_timeout"))
        script.append(copy("lock_timeout", "postrider.lock_timeout"))
    for sql in script:
        op.execute(text(sql.replace(":", r"\:")))


def include_object(names: Names | None = None, *, then: Filter | None = None) -> Filter:
    """Return a filter for `context.configure(include_object=...)` that hides Postrider's tables.

    It also hides the tables of every `postrider consume`, and those that other commands name
    `postrider` or `postrider_*`. It never hides a table for which you have a model.

    `then` is your own filter, if you have one. It decides on all other objects.
    """
    # The schema "postrider" is the default hub of a schema for each tenant.
    ours, schemas = tables(names), (None, (names and names.schema) or "public", "postrider")
    tails = "|".join(name.removeprefix("outbox") for name in tables() if name.startswith("outbox_"))
    beside_an_outbox = re.compile(f"{_CONSUMER}({tails})")

    def is_ours(table: Any, name: str) -> bool:
        if name in ours and table.schema in schemas:
            return True
        if name.startswith("postrider_") or beside_an_outbox.fullmatch(name):
            return True
        # An application may have had a table such as consume_log, so the columns decide.
        may_be_outbox = name == "postrider" or re.fullmatch(_CONSUMER, name)
        return bool(may_be_outbox) and {"generation", "held", "queued_at"} <= set(table.columns.keys())

    def include(object: Any, name: Any, kind: Any, reflected: bool, model: Any) -> bool:
        if kind == "table" and reflected and model is None and is_ours(object, name):
            return False
        return then is None or then(object, name, kind, reflected, model)

    return include
