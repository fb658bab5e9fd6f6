"""Rewrites a migration so that it skips what another tool has applied.

The rules are those of the Go module's outbox/repeatable.go and outbox/leftovers.go. They need no
query, so they also hold in the scripts of Django's sqlmigrate and of Alembic's offline mode.
"""

import re

from ._names import Dialect

_SET_VERSION = re.compile(r"^UPDATE \{\{version\}\} SET version = (\d+).*", re.MULTILINE)
_RAISE_VERSION = (
    r"UPDATE {{version}} SET version = \1 WHERE version < \1 "
    "AND version = (SELECT newest FROM (SELECT max(version) AS newest FROM {{version}}) AS versions)"
)
# The row 1000 is no version: it keeps earlier releases from an outbox with branches.
_NEWEST = ("AS newest FROM {{version}})", "AS newest FROM {{version}} WHERE version < 1000)")
# If it is alone, it stands for version 5.
_STORED = (
    "(SELECT coalesce(max(nullif(version, 1000)), max(CASE version WHEN 1000 THEN 5 END)) FROM {{version}})"
)
_SEED_VERSION = re.compile(r"^INSERT (?:IGNORE )?INTO \{\{version\}\} .*VALUES \(1\)")
_SEED_ONCE = (
    "INSERT INTO {{version}} (version) "
    "SELECT 1 FROM (SELECT count(*) AS n FROM {{version}}) AS versions WHERE n = 0"
)
_CREATE = re.compile(r"^(CREATE (?:TABLE|VIEW|TRIGGER|(?:UNIQUE )?INDEX)) \{\{")
_TABLE = re.compile(r"^CREATE TABLE (\{\{\w+\}\}) \((.*?)^\)", re.MULTILINE | re.DOTALL)
_COLUMN = re.compile(r"^ {4}([a-z_]+) ", re.MULTILINE)
_ROUTINE = re.compile(r"CREATE (FUNCTION|SEQUENCE) ")
# The functions whose text shows a step's leftovers to be ours, by the step's last table.
_WITNESSES = {
    "{{version}}": (["{{ring}}"], "postrider_"),
    "{{inbox_dead}}": (["{{inbox_claim}}", "{{inbox_add_row}}"], "identity must not be empty"),
    "{{outbox_tracked}}": (["{{outbox_json_text}}"], "half a surrogate pair"),
}


def _keep_leftover(sql: str, last_table: str) -> str:
    """Accept a function or a sequence of ours that a tool has left when it dropped the tables."""
    if last_table not in _WITNESSES or not _ROUTINE.match(sql):
        return sql
    functions, text = _WITNESSES[last_table]
    oids = ", ".join(f"to_regproc($name${name}$name$)" for name in functions)
    ours = f"SELECT FROM pg_proc WHERE oid IN ({oids}) AND strpos(prosrc, '{text}') > 0"
    handler = f"WHEN duplicate_function OR duplicate_table THEN IF NOT EXISTS ({ours}) THEN RAISE; END IF"
    return f"BEGIN\n{sql};\nEXCEPTION {handler};\nEND"


def repeatable(dialect: Dialect, statements: list[str], history: str) -> list[str]:
    """Rewrite the statements of a step. `history` is the text of all steps up to and including it."""
    statements = [_SEED_VERSION.sub(_SEED_ONCE, _SET_VERSION.sub(_RAISE_VERSION, sql)) for sql in statements]
    statements = [sql.replace(*_NEWEST) for sql in statements]
    script = "".join(f"{sql};\n" for sql in statements)
    # The columns tell a table from an application's own of the same name.
    tables = [(name, _COLUMN.findall(definition)) for name, definition in _TABLE.findall(script)]
    if dialect == "mysql":  # its DDL is already repeatable
        return statements
    if dialect == "sqlite":
        statements = [_CREATE.sub(r"\1 IF NOT EXISTS {{", sql) for sql in statements]
        statements = [sql.replace("INTO {{lane}}", "OR IGNORE INTO {{lane}}") for sql in statements]
        for name, columns in tables:  # this fails if IF NOT EXISTS has skipped a table that is not ours
            qualified = ", ".join(f"{name}.{column}" for column in columns)
            statements.append(f"SELECT {qualified} FROM {name} LIMIT 0")
        return statements
    # PostgreSQL skips the whole step, because CREATE INDEX IF NOT EXISTS would still lock writers out.
    if tables:
        name, columns = tables[-1]
        found = f"SELECT attname::text FROM pg_attribute WHERE attrelid = to_regclass($name${name}$name$)"
        applied = f"ARRAY({found}) @> ARRAY{columns}"
        script = "".join(f"{_keep_leftover(sql, name)};\n" for sql in statements)
    elif "{{inbox" not in script and (versions := _SET_VERSION.findall(history)):  # an inbox has no version
        applied = f"{_STORED} > {versions[-1]}"
    else:
        return statements
    return [f"DO $postrider_once$ BEGIN\nIF {applied} THEN RETURN; END IF;\n{script}END $postrider_once$"]
