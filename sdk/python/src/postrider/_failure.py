"""Tells an outage from a failure of one event, so that an outage makes no dead letters.

Only a conflict and a connection that was never made are certain. Any other outage is a guess, which the
relay checks against the other events of the type.

The exceptions' classes alone cannot tell. For example, PyMySQL raises OperationalError both for a
lost connection and for a violated CHECK constraint. No driver is imported.
The tests compare the codes with sdk/vectors/errors.json, as those of the other languages do.
"""

import errno
import re
import socket
from collections.abc import Iterator
from typing import Any

from ._errors import NeverRetryError, RetryLaterError

_SQLSTATES = (
    *("08", "28", "3D000"),  # no connection or no login
    *("53", "57", "58"),  # no resources, a shutdown, a timeout or an I/O error
    *("25006", "25P03", "25P04"),  # a standby, or a session that timed out
    *("40001", "40003", "40P01", "55P03"),  # a conflict with another transaction
)
_MYSQL_CODES = {
    *(1040, 1044, 1045, 1049, 1129, 1203, 1226, 2002, 2003, 2005),  # no connection or no login
    *(1047, 1053, 1152, 1158, 1159, 1160, 1161, 1927, 2006, 2013, 2055, 4031),  # a lost connection
    *(1021, 1041, 1114, 1290, 1792, 1836),  # no resources, or a replica
    *(1020, 1205, 1213, 3058, 3101),  # a conflict
    *(1317, 1969, 3024),  # a kill or a timeout
}
_SQL_TIMEOUTS = "57014", "25P03", "25P04", 1969, 3024
_MONGODB_TIMEOUT = 50
_CERTAIN_CODES = {
    *("08001", "08004", "28000", "28P01", "3D000", "53300", "57P03"),
    *("40001", "40003", "40P01", "55P03"),
    *(1040, 1044, 1045, 1049, 1129, 1203, 2002, 2003, 2005),
    *(1020, 1205, 1213, 3058, 3101),
}
_CERTAIN_MONGODB_CODES = 18, 24, 112, 251  # no login, or a conflict
_CERTAIN_CLASSES = {
    "builtins.ConnectionRefusedError",
    "httpx.ConnectError",
    "httpx.ConnectTimeout",
    "httpx2.ConnectError",
    "httpx2.ConnectTimeout",
    "psycopg.ConnectionTimeout",
    "psycopg_pool.PoolTimeout",
    "psycopg2.PoolError",
    "pymongo.ServerSelectionTimeoutError",
    "socket.gaierror",
    "sqlalchemy.TimeoutError",
}
# libpq gives no SQLSTATE for a failed connection, and asyncio joins several errors into one text.
_CERTAIN_MESSAGES = re.compile(
    "^(connection (failed|is bad|to server at|to server on)|could not (connect|translate)|failed to resolve)"
    "|Connect call failed|^database (table )?is locked"
)
# These are an outage only as a guess.
_LOOKALIKES = {
    "aiohttp.ClientConnectionError",
    "http.IncompleteRead",
    "smtplib.SMTPServerDisconnected",
    "ssl.SSLError",
}
_SMTP_CLOSING = 421
_SQLITE_MESSAGES = re.compile("is locked|readonly database|disk I/O|disk is full|unable to open database")
_CLASSES = {
    "dramatiq.BrokerConnectionError",
    "dramatiq.ConnectionError",  # its name in earlier versions
    "httpx.NetworkError",
    "httpx.RemoteProtocolError",
    "httpx.TimeoutException",
    "httpx2.NetworkError",
    "httpx2.RemoteProtocolError",
    "httpx2.TimeoutException",
    "pika.AMQPConnectionError",
    "psycopg2.PoolError",
    "pymongo.ConnectionFailure",
    "pymongo.ExecutionTimeout",
    "pymongo.WriteConcernError",
    "redis.ConnectionError",
    "redis.TimeoutError",
    "sqlalchemy.DisconnectionError",
    "sqlalchemy.TimeoutError",
}
_MONGODB_CODES = {
    *(6, 7, 18, 89, 9001),  # no connection or no login
    *(91, 133, 134, 189, 10107, 11600, 11602, 13435, 13436),  # no primary, also of a shard
    *(50, 64, 262, 290, 11601),  # a timeout or a kill
    *(319, 14031),  # a database that moves to another shard, or a full disk
}
_MONGODB_LABELS = "TransientTransactionError", "UnknownTransactionCommitResult", "RetryableWriteError"
_UNREACHABLE = errno.EHOSTUNREACH, errno.EHOSTDOWN, errno.ENETUNREACH, errno.ENETDOWN, errno.EADDRNOTAVAIL


class StatementTimeoutError(RetryLaterError):
    """A server or the event may be too slow. The relay decides that by what other events do."""


class GuessedOutageError(RetryLaterError):
    """A server may be down, or the event may cause the error. The relay decides that in the same way."""


def verdict(error: BaseException) -> RetryLaterError | NeverRetryError | None:
    """Return what an exception or its causes say about a retry, or None for an ordinary failure."""
    for cause in causes(error):
        if isinstance(cause, RetryLaterError | NeverRetryError):
            return cause
        if _is_outage(cause):
            if _is_timeout(cause):
                return StatementTimeoutError()
            return RetryLaterError() if any(map(_is_certain, _reasons(error))) else GuessedOutageError()
    return None


def lookalike(error: BaseException) -> GuessedOutageError | None:
    """Return a guess for an ordinary failure that a server's outage also causes."""
    for cause in causes(error):
        if _kinds(cause) & _LOOKALIKES or getattr(cause, "smtp_code", None) == _SMTP_CLOSING:
            return GuessedOutageError()
    return None


def causes(error: BaseException | None) -> Iterator[BaseException]:
    """Yield the exception and each one that led to it."""
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__ if error.__suppress_context__ else error.__context__


def _reasons(error: BaseException) -> Iterator[BaseException]:
    """Yield the causes up to one that was only raised while the next was handled, as in a fallback."""
    for cause in causes(error):
        yield cause
        wraps = cause.__cause__ is not None or any(arg is cause.__context__ for arg in cause.args)
        if not wraps and not _is_outage(cause):
            return


def _kinds(error: BaseException) -> set[str]:
    return {f"{kind.__module__.partition('.')[0]}.{kind.__name__}" for kind in type(error).__mro__}


def _is_outage(error: BaseException) -> bool:
    kinds = _kinds(error)
    if kinds & _CLASSES or isinstance(error, ConnectionError | TimeoutError | socket.gaierror):
        return True
    if isinstance(error, OSError):  # asyncio joins the errors of a host's addresses into one text
        return error.errno in _UNREACHABLE or "Connect call failed" in str(error)
    if kinds & {"pymysql.MySQLError", "MySQLdb.MySQLError"}:  # code 0 is a closed connection
        return bool(error.args) and error.args[0] in (0, *_MYSQL_CODES)
    if state := getattr(error, "sqlstate", None) or getattr(error, "pgcode", None):
        return str(state).startswith(_SQLSTATES)
    if kinds & {"psycopg.InterfaceError", "psycopg2.InterfaceError", "asyncpg.InterfaceError"}:
        return bool(re.search("(connection|pool) (is|already) clos", str(error)))
    if "sqlite3.OperationalError" in kinds:
        return bool(_SQLITE_MESSAGES.search(str(error)))
    if has_label := getattr(error, "has_error_label", None):
        return any(map(has_label, _MONGODB_LABELS)) or _mongodb_code(error) in _MONGODB_CODES
    # Without a SQLSTATE, the server has not answered.
    unanswered = bool(kinds & {"psycopg.OperationalError", "psycopg2.OperationalError"})
    return unanswered or getattr(error, "connection_invalidated", False) is True


def _is_certain(error: BaseException) -> bool:
    """Report whether an error is a conflict, or says that no connection was made."""
    if _kinds(error) & _CERTAIN_CLASSES:
        return True
    if not _is_outage(error):
        return False
    if isinstance(error, OSError) and error.errno in (*_UNREACHABLE, errno.ETIMEDOUT):
        return True
    if hasattr(error, "has_error_label"):
        return _mongodb_code(error) in _CERTAIN_MONGODB_CODES
    return bool(_CERTAIN_CODES.intersection(_sql_codes(error)) or _CERTAIN_MESSAGES.search(str(error)))


def _is_timeout(outage: BaseException) -> bool:
    """Report whether a database has ended a statement or a transaction that took too long."""
    error: Any = getattr(outage, "orig", None) or outage  # SQLAlchemy wraps the driver's error
    if hasattr(error, "has_error_label"):
        return _mongodb_code(error) == _MONGODB_TIMEOUT
    return any(code in _SQL_TIMEOUTS for code in _sql_codes(error))


def _sql_codes(error: BaseException) -> list[str | int]:
    """Return PostgreSQL's SQLSTATE or MySQL's number, if the error has one."""
    codes = getattr(error, "sqlstate", None), getattr(error, "pgcode", None), *error.args[:1]
    return [code for code in codes if isinstance(code, str | int)]


def _mongodb_code(error: BaseException) -> object:
    """Return the server's code. A bulk write has it in its first failure."""
    details = getattr(error, "details", None) or {}
    failures = details.get("writeErrors") or details.get("writeConcernErrors")
    return failures[0].get("code") if failures else getattr(error, "code", None)
