"""The names of Postrider's tables, and how statements are rendered with them."""

import re
from dataclasses import dataclass
from functools import lru_cache
from typing import Literal

from ._errors import ValidationError
from ._tails import INBOX_TAILS, TAILS
from ._validate import line_problem

Dialect = Literal["postgres", "mysql", "sqlite"]
Placeholder = Literal["?", "%s", "$n"]

_DEFAULT_SCHEMA = {"postgres": "public", "sqlite": "main", "mysql": ""}
_MAX_IDENTIFIER = 63  # PostgreSQL cuts a longer name without an error
_SYNTAX = (";", "--", "/*", "${", "$postrider$", "$name$", "{{", "}}")


@dataclass(frozen=True, kw_only=True)
class Names:
    """The names of the tables. They must match the relay's configuration."""

    schema: str = ""
    """Default: "public" in PostgreSQL, "main" in SQLite, and the connection's database in MySQL."""
    table: str = ""
    """The outbox. Default: the prefix."""
    prefix: str = "outbox"
    """The beginning of the names of the relay's other tables."""
    inbox: str = "inbox"
    """The table of applied event ids, and the beginning of the names of the consumers' other tables."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "prefix", self.prefix or "outbox")
        object.__setattr__(self, "table", self.table or self.prefix)
        object.__setattr__(self, "inbox", self.inbox or "inbox")
        for field, tails in (("schema", ()), ("prefix", TAILS), ("table", ()), ("inbox", INBOX_TAILS)):
            name = getattr(self, field)
            room = _MAX_IDENTIFIER - max((1 + len(tail) for tail in tails), default=0)
            if problem := line_problem(name.replace("\0", "\n"), room):  # NUL is a control character too
                raise ValidationError(field, problem)
            for syntax in _SYNTAX:
                if syntax in name:
                    raise ValidationError(field, f"contains {syntax}, which migration tools read as syntax")
        taken = {f"{self.prefix}_{tail}" for tail in TAILS}
        if self.table in taken:
            raise ValidationError("table", "is the name of another table")
        if {self.inbox, *(f"{self.inbox}_{tail}" for tail in INBOX_TAILS)} & {self.table, *taken}:
            raise ValidationError("inbox", "makes the name of another table")


def bare(names: Names, token: str) -> str:
    """Return the unquoted name for a token of a statement, such as "outbox" or "inbox_dead"."""
    if token == "outbox":
        return names.table
    if token == "inbox" or token.startswith("inbox_"):
        return names.inbox + token.removeprefix("inbox")
    return f"{names.prefix}_{token.removeprefix('outbox_')}"


def expand(sql: str, names: Names, dialect: Dialect) -> str:
    """Replace each {{token}} with a quoted and qualified name, and {{name:token}} with a quoted name.

    {{text:token}} becomes the name as a MySQL string.
    """
    if dialect == "mysql":
        for field in ("schema", "prefix", "table", "inbox"):
            if getattr(names, field).endswith(" "):
                raise ValidationError(field, "ends in a space, which MySQL refuses")
    mark = "`" if dialect == "mysql" else '"'
    schema = names.schema or _DEFAULT_SCHEMA[dialect]

    def quote(name: str) -> str:
        return mark + name.replace(mark, mark * 2) + mark

    def replace(match: re.Match[str]) -> str:
        if match[1] == "text:":
            return _mysql_text(schema if match[2] == "schema" else bare(names, match[2]))
        if match[2] == "schema":
            return quote(schema)
        name = quote(bare(names, match[2]))
        return name if match[1] or not schema else f"{quote(schema)}.{name}"

    return re.sub(r"\{\{(name:|text:)?(\w+)\}\}", replace, sql)


def _mysql_text(name: str) -> str:
    """Make a name a string without escapes, which depend on sql_mode. Only the schema can be empty."""
    if not name:
        return "DATABASE()"
    return f"'{name}'" if re.fullmatch(r"\w+", name, re.ASCII) else f"x'{name.encode().hex()}'"


@lru_cache(maxsize=256)
def render(sql: str, names: Names, dialect: Dialect, placeholder: Placeholder) -> str:
    """Expand a statement whose parameters are question marks, for a driver's placeholder."""
    parts = [expand(part, names, dialect) for part in sql.split("?")]
    if placeholder == "$n":
        return parts[0] + "".join(f"${n}{part}" for n, part in enumerate(parts[1:], 1))
    if placeholder == "%s":
        parts = [part.replace("%", "%%") for part in parts]
    return placeholder.join(parts)
