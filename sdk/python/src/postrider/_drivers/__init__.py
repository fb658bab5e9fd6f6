"""One adapter for each driver. No driver is imported until its connection is passed in.

A transaction must already be open. Several drivers would begin one implicitly, but
accepting that would hide the commonest way to lose an event: writing it after the commit
of its change, in a new transaction that nobody commits.
"""

from collections.abc import Awaitable
from functools import lru_cache
from typing import Any, Protocol

from .._errors import NoTransactionError, UnsupportedClientError
from .base import AsyncDriver, Driver
from .orm import AsyncSQLAlchemy, Django, SQLAlchemy
from .plain import Asyncpg, AsyncPsycopg, Psycopg, Psycopg2, PyMySQL, SQLite


class Transaction(Protocol):
    """A connection or a session. Pools and engines do not have this type, because they cannot commit.

    With SQLAlchemy or SQLModel, it is a Session, a scoped_session or a Connection.
    """

    def commit(self) -> None: ...


class _AsyncCommits(Protocol):
    def commit(self) -> Awaitable[None]: ...


class _AsyncpgConnection(Protocol):
    def is_in_transaction(self) -> bool: ...


AsyncTransaction = _AsyncCommits | _AsyncpgConnection

# The keys are the top-level package and the name of a class, or of one of its bases.
ADAPTERS: dict[str, type[Driver] | type[AsyncDriver]] = {
    "psycopg.Connection": Psycopg,
    "psycopg.AsyncConnection": AsyncPsycopg,
    "psycopg2.connection": Psycopg2,
    "asyncpg.Connection": Asyncpg,
    "asyncpg.PoolConnectionProxy": Asyncpg,
    "pymysql.Connection": PyMySQL,
    "sqlite3.Connection": SQLite,
    "django.BaseDatabaseWrapper": Django,
    "django.ConnectionProxy": Django,
    "sqlalchemy.Connection": SQLAlchemy,
    "sqlalchemy.Session": SQLAlchemy,
    "sqlalchemy.scoped_session": SQLAlchemy,
    "sqlalchemy.AsyncConnection": AsyncSQLAlchemy,
    "sqlalchemy.AsyncSession": AsyncSQLAlchemy,
    "sqlalchemy.async_scoped_session": AsyncSQLAlchemy,
}

_PLAIN_SQL = "INSERT INTO outbox (topic, key, payload) VALUES ('orders', '17', '{}')"


@lru_cache(maxsize=64)
def _adapter(kind: type, wanted: type) -> Any:
    for base in kind.__mro__:
        if adapter := ADAPTERS.get(f"{base.__module__.partition('.')[0]}.{base.__name__}"):
            if not issubclass(adapter, wanted):
                methods = "await awrite or aprocess" if wanted is Driver else "call write or process"
                raise TypeError(f"with a {kind.__name__}, {methods} instead")
            return adapter
    if kind.__module__.startswith("pymongo."):
        raise NoTransactionError(
            "this class is for SQL (hint: import Outbox or Inbox from postrider.mongodb)"
        )
    raise UnsupportedClientError(
        f"{kind.__module__}.{kind.__name__} is not a connection or a session of a supported driver "
        "(hint: pass the one that makes your change, not a pool, an engine or a cursor; "
        f'any other client can write an event in its transaction with "{_PLAIN_SQL}", '
        "on MySQL with `key` in backticks)"
    )


def adapt(tx: Any) -> Driver:
    driver: Driver = _adapter(tx.__class__, Driver)(tx)
    return driver


def adapt_async(tx: Any) -> AsyncDriver:
    driver: AsyncDriver = _adapter(tx.__class__, AsyncDriver)(tx)
    return driver
