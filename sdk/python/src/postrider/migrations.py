"""The SQL of Postrider's tables, for migration tools.

The migrations are numbered steps. A released step never changes, and a new release only
appends steps. `_sql/steps.txt` lists the file and the dialects of each step.
"""

import re
from importlib.resources import files
from typing import Literal

from ._names import Dialect, Names, bare, expand

__all__ = ["LATEST", "Doorbell", "statements", "tables"]

Doorbell = Literal["auto", "on", "off"]


def _read(name: str) -> str:
    return files("postrider").joinpath(f"_sql/{name}").read_text(encoding="utf-8")


_STEPS = [line.split() for line in _read("steps.txt").splitlines() if not line.startswith("#")]

LATEST = len(_STEPS)
"""The number of this release's last step."""


def statements(
    dialect: Dialect,
    step: int,
    *,
    down: bool = False,
    names: Names | None = None,
    doorbell: Doorbell = "auto",
    inbox_only: bool = False,
) -> list[str]:
    """Return the statements that apply a step, or that undo it. Run them in one transaction.

    `doorbell` says whether PostgreSQL gets the trigger that wakes an idle relay. `inbox_only`
    leaves the outbox out, for a database that only consumes.
    """
    if not 1 <= step <= LATEST:
        raise ValueError(f"step {step}: this release of postrider has the steps 1 to {LATEST}")
    if doorbell not in ("auto", "on", "off"):
        raise ValueError(f'doorbell {doorbell!r}: not "auto", "on" or "off"')
    file, *dialects = _STEPS[step - 1]
    if dialect not in dialects or (inbox_only and not file.endswith("_inbox.sql")):
        return []
    text = _read(f"{dialect}/{file}").replace("{{doorbell}}", doorbell).partition("-- +goose Down")
    return [expand(sql, names or Names(), dialect) for sql in _split(text[2] if down else text[0])]


def _split(text: str) -> list[str]:
    """Split as goose does: at a semicolon that ends a line, except in a marked statement."""
    found, lines, marked = [], [], False
    for line in text.splitlines():
        if line.startswith("-- +goose Statement"):
            marked = line.startswith("-- +goose StatementBegin")
        elif marked or (line.strip() and not line.lstrip().startswith("--")):
            lines.append(line)
        if lines and not marked and lines[-1].partition(" --")[0].rstrip().endswith(";"):
            found.append("\n".join(lines).rstrip().removesuffix(";"))
            lines = []
    return found


def tables(names: Names | None = None) -> set[str]:
    """Return the names of all of Postrider's tables, without their schema."""
    text = "".join(_read(f"{dialect}/{file}") for file, *dialects in _STEPS for dialect in dialects)
    tokens = re.findall(r"CREATE TABLE (?:IF NOT EXISTS )?\{\{(\w+)\}\}", text)
    # The command "postrider migrate" makes two more: its own record, and the notes of a hub.
    return {bare(names or Names(), token) for token in (*tokens, "schema", "note")}
