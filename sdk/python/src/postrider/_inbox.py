"""The inbox. An event's id commits together with the handler's changes, so a duplicate is skipped."""

import inspect
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Generator
from copy import copy
from typing import Any, Literal

from ._drivers import AsyncTransaction, Transaction, adapt, adapt_async
from ._drivers.base import Args, AsyncDriver, Driver, exclusive
from ._drivers.guard import awaited_before_commit
from ._errors import GapError, RowsError, ValidationError
from ._names import Names, render
from ._tasks import note_processed
from ._validate import text_problem
from ._wire import Received

# The claim comes before the handler, so a concurrent duplicate waits at the primary key.
_CLAIM = "INSERT INTO {{inbox}} (consumer, identity) VALUES (?, ?)"
_FIRST = "INSERT INTO {{inbox_version}} (consumer, topic, key, version) VALUES (?, ?, ?, ?)"
_MOVE = "UPDATE {{inbox_version}} SET version = ? WHERE consumer = ? AND topic = ? AND key = ? AND version "


class BaseInbox:
    """The options and the checks that do not depend on the database."""

    def __init__(
        self,
        consumer: str,
        names: Names | None = None,
        *,
        versions: Literal["skip_stale", "in_sequence"] | None = None,
        ids_per_source: bool = False,
    ) -> None:
        _require("consumer", consumer, 255)
        if versions not in (None, "skip_stale", "in_sequence"):
            raise ValueError(f'versions {versions!r}: not "skip_stale", "in_sequence" or None')
        self.consumer, self.names = str.__str__(consumer), names or Names()
        self._versions, self._ids_per_source = versions, ids_per_source

    def _follow_up(self, cause: Received, name: str) -> tuple[Any, Received]:
        """Return the inbox and the event with which `once` claims a name."""
        _require("name", name, 255)
        written = copy(self)
        written.consumer, written._ids_per_source = "written", False
        return written, Received(id=f"{name} {self._identity(cause)}")

    def _identity(self, event: Received) -> str:
        qualified = f"{event.source} {event.id}"
        return qualified if self._ids_per_source or event.headers.get("webhook-id") == qualified else event.id

    def _check_event(self, event: Received) -> bool:
        """Raise ValidationError for an event that cannot be claimed. Return whether to check its version."""
        _require("id", event.id and self._identity(event), 1024)
        if not (self._versions and event.subject_version):
            return False
        # Without a topic, version 5 of order 17 would make version 1 of customer 17 stale.
        if not event.topic:
            raise ValidationError("topic", "empty, but versions need it (hint: pass topic= to the decoder)")
        return True


class CommittingInbox(BaseInbox, ABC):
    """An inbox that can begin and commit a transaction itself."""

    @abstractmethod
    def process_and_commit(self, event: Received, handler: Callable[[Any, Received], object]) -> bool: ...

    @abstractmethod
    async def aprocess_and_commit(
        self, event: Received, handler: Callable[[Any, Received], Awaitable[object]]
    ) -> bool: ...


class Inbox(BaseInbox):
    """Applies each event once for the named consumer. Threads and tasks can share it.

    `versions` matters only if the events of one key can arrive out of order. "skip_stale" skips
    an event whose subject version is not above the last applied one. "in_sequence" also raises
    GapError for an event that arrives before the previous version.

    `ids_per_source` is for other producers than Postrider, whose ids are unique only within a source.
    """

    def process[T: Transaction](
        self, tx: T, event: Received, handler: Callable[[T, Received], object]
    ) -> bool:
        """Call `handler(tx, event)` and return True, or return False for a duplicate or stale event.

        Commit afterwards, and only then acknowledge the message. If the handler raises, its
        changes and the inbox's row are both undone, so the redelivered event is applied.
        The handler runs in a savepoint for that purpose.
        """
        driver = adapt(tx)
        with exclusive(driver.tx):
            driver.require_transaction()
            self._check(driver, event)
            with driver.savepoint():
                steps = self._claim(driver, event)
                step = next(steps)
                while not isinstance(step, bool):
                    try:
                        rows = driver.execute(*step)
                    except Exception as error:
                        step = steps.throw(error)
                    else:
                        step = steps.send(_changed(rows))
                if step:
                    require_finished(handler(tx, event))
                note_processed(event, step)
        return step

    @awaited_before_commit
    async def aprocess[A: AsyncTransaction](
        self, tx: A, event: Received, handler: Callable[[A, Received], Awaitable[object]]
    ) -> bool:
        """Like `process`, for an asynchronous connection or session and an asynchronous handler."""
        driver = adapt_async(tx)
        with exclusive(driver.tx) as require_alone:
            await driver.require_transaction()
            self._check(driver, event)
            async with driver.savepoint():
                require_alone()  # asyncio.gather would leave this call running while its caller rolls back
                steps = self._claim(driver, event)
                step = next(steps)
                while not isinstance(step, bool):
                    try:
                        rows = await driver.execute(*step)
                    except Exception as error:
                        step = steps.throw(error)
                    else:
                        step = steps.send(_changed(rows))
                if step:
                    require_finished(await handler(tx, event))
                note_processed(event, step)
        return step

    def once(self, tx: Transaction, cause: Received, name: str) -> bool:
        """Return True the first time for this event and name, unless the transaction is rolled back.

        Call it before you write a follow-up event. A rebuild then does not write that event again.
        """
        written, claim = self._follow_up(cause, name)
        return bool(written.process(tx, claim, lambda *_: None))

    @awaited_before_commit
    async def aonce(self, tx: AsyncTransaction, cause: Received, name: str) -> bool:
        """Like `once`, in an asynchronous transaction."""
        written, claim = self._follow_up(cause, name)
        return bool(await written.aprocess(tx, claim, do_nothing))

    def _check(self, driver: Driver | AsyncDriver, event: Received) -> None:
        # MySQL's INSERT IGNORE would cut a longer value, which would then never be found again.
        if self._check_event(event) and driver.dialect == "mysql":
            for field, limit in (("topic", 255), ("key", 1024)):
                if problem := text_problem(getattr(event, field), limit):
                    raise ValidationError(field, problem)

    def _claim(
        self, driver: Driver | AsyncDriver, event: Received
    ) -> Generator[tuple[str, Args] | bool, bool]:
        """Yield statements, and receive whether each changed a row. Finally yield whether to apply."""

        def statement(sql: str, *args: str | int) -> tuple[str, Args]:
            values: Args = args
            if driver.dialect == "mysql":
                sql = sql.replace("INSERT", "INSERT IGNORE").replace("key", "`key`")
                values = [arg.encode() if isinstance(arg, str) else arg for arg in args]
            elif sql.startswith("INSERT"):
                sql += " ON CONFLICT DO NOTHING"
            return render(sql, self.names, driver.dialect, driver.placeholder), values

        def insert(sql: str, *args: str | int) -> Generator[tuple[str, Args], bool, bool]:
            sql, values = statement(sql, *args)
            added = yield sql, values
            if added or driver.dialect != "mysql":
                return added
            # IGNORE also skips a row that a CHECK or a foreign key refuses. A duplicate key undoes
            # only its own statement.
            try:
                return (yield sql.replace("INSERT IGNORE", "INSERT", 1), values)
            except Exception as error:
                if _is_duplicate_key(error):
                    return False
                raise

        apply = yield from insert(_CLAIM, self.consumer, self._identity(event))
        version, subject = event.subject_version, (self.consumer, event.topic, event.key)
        if apply and self._versions and version:
            # Each statement changes the row only if its answer is yes. Another process can move
            # the version in between, so an event may be taken for a gap, but never for stale.
            if version > 1 and (yield statement(_MOVE + "= ?", version, *subject, version - 1)):
                gap = False
            elif (yield from insert(_FIRST, *subject, version)):
                gap = version != 1
            else:
                apply = gap = yield statement(_MOVE + "< ?", version, *subject, version)
            if gap and self._versions == "in_sequence":
                raise GapError(f"event {event.id!r}: version {version} came before version {version - 1}")
        yield apply


async def do_nothing(*_: object) -> None:
    pass


def _require(field: str, text: str, limit: int) -> None:
    if problem := "empty" if text == "" else text_problem(text, limit):
        raise ValidationError(field, problem)


def _is_duplicate_key(error: BaseException | None) -> bool:
    """Report whether an error, or one that it wraps, is MySQL's ER_DUP_ENTRY."""
    return error is not None and (
        1062 in (getattr(error, "errno", None), *error.args[:1]) or _is_duplicate_key(error.__cause__)
    )


def _changed(rows: int) -> bool:
    if rows < 0:
        raise RowsError("the driver does not report changed rows (hint: do not use a pipeline)")
    return rows > 0


def require_finished(result: object) -> None:
    """Refuse the result of a handler whose body has not run, or the event would count as applied."""
    if inspect.iscoroutine(result):
        result.close()
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(f"the handler returned a {type(result).__name__} instead of doing its work")
