"""Tells an outage from a failure of one event, so that an outage makes no dead letters.

The exceptions' classes alone cannot tell. For example, PyMySQL raises OperationalError both for a
lost connection and for a violated CHECK constraint. No driver is imported.
The tests compare the codes with sdk/vectors/errors.json, as those of the other languages do.
"""

import errno
import re
import socket
import traceback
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
_HTTP_TIMEOUTS = {"httpx.ReadTimeout", "httpx.WriteTimeout", "httpx2.ReadTimeout", "httpx2.WriteTimeout"}
_CONNECTING = re.compile("(^|_)(connect|create_connection|acquire)(_|$)")
_SQLITE_MESSAGES = re.compile("is locked|readonly database|disk I/O|disk is full|unable to open database")
_CLASSES = {
    "asyncio.TimeoutError",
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


def verdict(error: BaseException) -> RetryLaterError | NeverRetryError | None:
    """Return what an exception or its causes say about a retry, or None for an ordinary failure."""
    for cause in causes(error):
        if isinstance(cause, RetryLaterError | NeverRetryError):
            return cause
        if _is_outage(cause):
            too_slow = _is_timeout(cause) and not _was_connecting(error)
            return StatementTimeoutError() if too_slow else RetryLaterError()
    return None


def causes(error: BaseException | None) -> Iterator[BaseException]:
    """Yield the exception and each one that led to it."""
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__ if error.__suppress_context__ else error.__context__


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


def _is_timeout(outage: BaseException) -> bool:
    """Report whether a statement, a transaction or a request has taken too long."""
    kinds = _kinds(outage)
    if kinds & _HTTP_TIMEOUTS:
        return True
    if kinds & {"builtins.TimeoutError", "asyncio.TimeoutError"}:
        return getattr(outage, "errno", None) != errno.ETIMEDOUT  # with that, the connection has failed
    error: Any = getattr(outage, "orig", None) or outage  # SQLAlchemy wraps the driver's error
    if hasattr(error, "has_error_label"):
        return _mongodb_code(error) == _MONGODB_TIMEOUT
    state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
    return any(code in _SQL_TIMEOUTS for code in (state, *error.args[:1]))


def _was_connecting(error: BaseException) -> bool:
    """A failed connection and a slow answer are both a TimeoutError. Only the traceback tells them apart."""
    frames = (frame for cause in causes(error) for frame, _ in traceback.walk_tb(cause.__traceback__))
    return any(_CONNECTING.search(frame.f_code.co_name) for frame in frames)


def _mongodb_code(error: BaseException) -> object:
    """Return the server's code. A bulk write has it in its first failure."""
    details = getattr(error, "details", None) or {}
    failures = details.get("writeErrors") or details.get("writeConcernErrors")
    return failures[0].get("code") if failures else getattr(error, "code", None)
