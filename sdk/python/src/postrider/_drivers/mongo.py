"""Runs commands in a MongoDB transaction, and only there.

Two habits of PyMongo would otherwise separate an event from its change:

- It sends a command outside any transaction if another task ends the session's transaction while
  the command waits for a connection. Each command therefore has `autocommit: false`, which the
  server accepts only in a transaction.
- It commits whatever the server has, even if a call failed before it reached the server. MongoDB
  has no savepoints either. So the session's commit method is wrapped, and aborts if a call has
  failed or is unfinished.
"""

import asyncio
from collections.abc import Generator, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from pymongo import ReadPreference
from pymongo.asynchronous.client_session import AsyncClientSession
from pymongo.asynchronous.database import AsyncDatabase
from pymongo.client_session import ClientSession
from pymongo.database import Database
from pymongo.errors import OperationFailure, PyMongoError, WriteError

from .._errors import Error, NoTransactionError, TransactionEndedError
from .base import ENDED, not_open

Command = dict[str, Any]
# Yields commands, receives their replies, and returns a result. Drivers of either kind can run it.
type Steps[T] = Generator[Command, Mapping[str, Any], T]

_GUARD = "_postrider_transaction"
_ENDED_EARLY = "the transaction ended during the call (hint: await each call before the next)"
_UNAUTHORIZED = 13
# PyMongo's exceptions for these codes would quote the command, an invalid document or a duplicate value.
_QUOTING = _UNAUTHORIZED, 121, 11000
_NO_SUCH_TRANSACTION = 251
_MOST_ABORTS = 3


class Transaction:
    """What the library has done in one transaction of a session."""

    def __init__(self, session: Any) -> None:
        self.session = session
        self.options = session._transaction.opts  # PyMongo makes a new object for each transaction
        self.unfinished: set[object] = set()
        self.failure: BaseException | None = None
        self.turn = asyncio.Lock()  # concurrent calls would use several connections, and lose their order

    @classmethod
    def of(cls, session: Any) -> Transaction:
        """Return the session's latest transaction."""
        known: Transaction | None = getattr(session, _GUARD, None)
        if known is None:
            _guard_commit(session)
        if known is None or not known.is_latest():
            setattr(session, _GUARD, known := cls(session))
        return known

    def is_latest(self) -> bool:
        return self.session._transaction.opts is self.options

    def require_open(self, message: str) -> None:
        if not (self.session.in_transaction and self.is_latest()):
            raise TransactionEndedError(message)

    @contextmanager
    def call(self) -> Iterator[None]:
        """Refuse a commit during the block, and after it if it raises."""
        self.unfinished.add(token := object())
        try:
            yield
            self.require_open(ENDED)
        except BaseException as error:
            self.failure = self.failure or error
            raise
        finally:
            self.unfinished.discard(token)

    def obstacle(self) -> BaseException | None:
        """Return the exception that a commit must raise."""
        if isinstance(self.failure, PyMongoError) and self.failure.has_error_label(
            "TransientTransactionError"
        ):
            return self.failure  # on this error, with_transaction runs its callback again
        if self.failure:
            error = TransactionEndedError(
                "the transaction failed before its commit (hint: let errors propagate)"
            )
            error.__cause__ = self.failure
            return error
        if self.unfinished:
            return TransactionEndedError(
                "a call has not finished at the commit (hint: await it, and do not commit in a handler)"
            )
        return None


class AbortLimit:
    """Stops with_transaction from repeating a callback whose transaction the server keeps aborting.

    The error is the same after an election and after an ignored failed write, but only the latter recurs.
    """

    def __init__(self) -> None:
        self._aborts = 0

    @contextmanager
    def attempt(self) -> Iterator[None]:
        if self._aborts >= _MOST_ABORTS:
            raise TransactionEndedError(
                f"the server aborted the transaction {self._aborts} times (hint: let the error of a "
                "failed write propagate, and finish within transactionLifetimeLimitSeconds)"
            )
        try:
            yield
        except OperationFailure as error:
            if error.code == _NO_SUCH_TRANSACTION:
                self._aborts += 1
            raise
        self._aborts += 1  # another attempt follows only if the commit finds the transaction aborted


def _guard_commit(session: Any) -> None:
    commit = session.commit_transaction

    def guarded() -> None:
        if obstacle := Transaction.of(session).obstacle():
            if session.in_transaction:
                session.abort_transaction()
            raise obstacle
        commit()

    async def aguarded() -> None:
        if obstacle := Transaction.of(session).obstacle():
            if session.in_transaction:
                await session.abort_transaction()
            raise obstacle
        await commit()

    session.commit_transaction = aguarded if isinstance(session, AsyncClientSession) else guarded


def unfinished_of(session: Any) -> set[object] | None:
    """Return the calls that keep an asynchronous session from committing."""
    is_open = isinstance(session, AsyncClientSession) and session.in_transaction
    return Transaction.of(session).unfinished if is_open else None


class Collections:
    """The collections of an outbox or an inbox, in the application's database."""

    def __init__(self, database: Database[Any] | AsyncDatabase[Any], *names: str) -> None:
        if not isinstance(database, Database | AsyncDatabase):
            raise TypeError(
                f'a {type(database).__name__} is not a PyMongo database (hint: pass client["name"])'
            )
        self._database: Any = database
        self._names, self._exist = names, False

    def client(self, *, asynchronous: bool) -> Any:
        if isinstance(self._database, AsyncDatabase) != asynchronous:
            methods = (
                "call the method without the prefix a"
                if asynchronous
                else "await the method with the prefix a"
            )
            raise TypeError(f"with a {type(self._database).__name__}, {methods} instead")
        return self._database.client

    def transaction(self, session: Any, *, asynchronous: bool) -> Transaction:
        """Return the session's open transaction, or raise NoTransactionError."""
        self.client(asynchronous=asynchronous)
        if not isinstance(session, ClientSession | AsyncClientSession) or not session.in_transaction:
            raise not_open("pass the session inside the callback of session.with_transaction")
        return Transaction.of(session)

    def run[T](self, tx: Transaction, steps: Steps[T]) -> T:
        self._require_same_client(tx)
        if not self._exist:
            with self._database.client.start_session() as apart:
                self._require_listed(self._send(self._listing(), apart))
        try:
            command = next(steps)
            while True:
                reply = self._send(_bound(tx, command), tx.session, _QUOTING)
                command = steps.send(self._checked(tx, command, reply))
        except StopIteration as end:
            result: T = end.value
            return result

    async def arun[T](self, tx: Transaction, steps: Steps[T]) -> T:
        self._require_same_client(tx)
        async with tx.turn:
            if not self._exist:
                async with self._database.client.start_session() as apart:
                    self._require_listed(await self._send(self._listing(), apart))
            try:
                command = next(steps)
                while True:
                    reply = await self._send(_bound(tx, command), tx.session, _QUOTING)
                    command = steps.send(self._checked(tx, command, reply))
            except StopIteration as end:
                result: T = end.value
                return result

    def _send(self, command: Command, session: Any, unraised: tuple[int, ...] = ()) -> Any:
        return self._database.command(
            command, session=session, read_preference=ReadPreference.PRIMARY, allowable_errors=unraised
        )

    def _require_same_client(self, tx: Transaction) -> None:
        if tx.session.client is not self._database.client:
            raise NoTransactionError(
                "the session belongs to another client (hint: start it on the client of Postrider's database)"
            )

    def _listing(self) -> Command:
        """Return a command that needs no privilege. It cannot run in a transaction."""
        names = {"name": {"$in": self._names}}
        return {"listCollections": 1, "filter": names, "nameOnly": True, "authorizedCollections": True}

    def _require_listed(self, reply: Mapping[str, Any]) -> None:
        """A write would create a missing collection, and no relay would read it."""
        if "operationTime" not in reply:
            raise Error(
                "the MongoDB server has no transactions (hint: run it as a replica set; one member is enough)"
            )
        found = {collection["name"] for collection in reply["cursor"]["firstBatch"]}
        for name in self._names:
            if name not in found:
                raise Error(
                    f"the collection {self._database.name}.{name} does not exist, or the user has no "
                    'privilege on it (hint: check the name of the database, and run "postrider migrate up")'
                )
        self._exist = True

    def _checked(self, tx: Transaction, command: Command, reply: Mapping[str, Any]) -> Mapping[str, Any]:
        if not tx.is_latest():  # the command may have joined the next transaction, such as a retry
            error = TransactionEndedError(_ENDED_EARLY)
            Transaction.of(tx.session).failure = error
            raise error
        for failure in reply.get("writeErrors", ()) if reply["ok"] else [reply]:
            action, collection = next(iter(command.items()))
            message = f"{action} in {self._database.name}.{collection}: {_reason(failure)}"
            raise WriteError(message, failure["code"])
        tx.require_open(_ENDED_EARLY)  # a handler that ran now would commit its changes alone
        return reply


def _reason(failure: Mapping[str, Any]) -> str:
    """Return the server's message without what it quotes of the event."""
    if failure["code"] == _UNAUTHORIZED:
        return "not authorized (hint: a writer needs the action insert, and an inbox also find and update)"
    return str(failure["errmsg"]).partition(" dup key:")[0]


def _bound(tx: Transaction, command: Command) -> Command:
    tx.require_open(_ENDED_EARLY)
    return {**command, "autocommit": False}
