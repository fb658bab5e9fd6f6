"""Where the tasks of a block of `using` or `ausing` are written, and when."""

import logging
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from .._drivers import adapt_async
from .._errors import TransactionEndedError
from .._event import Event
from .savepoints import Savepoints
from .scope import Block, Uncommitted, entered
from .sessions import SessionTasks, session_of
from .transactions import outbox_of, watch


@contextmanager
def plain_block(tx: Any) -> Iterator[None]:
    def store(app: Any, events: Sequence[Event]) -> Uncommitted:
        tasks = SessionTasks.of(session_of(tx))
        if tasks and tasks.follows_commit():
            return tasks.defer(app, events)
        outbox_of(app).write(tx, *events)
        if tasks:
            tasks.note_write()
        return watch(tx, lambda: block.is_open)

    block = Block(store)
    with entered(block):
        yield


@contextmanager
def session_block(tx: Any) -> Iterator[None]:
    tasks = SessionTasks.enter(session_of(tx))
    try:
        with plain_block(tx):
            yield
    except Exception:
        with _after_failure():
            tasks.finish(failed=True)
        raise
    else:
        tasks.finish(failed=False)
    finally:
        tasks.leave()


@asynccontextmanager
async def async_session_block(tx: Any) -> AsyncIterator[None]:
    driver = adapt_async(tx)
    await driver.transaction_id()  # begins a transaction if none is open
    tasks = SessionTasks.enter(session_of(tx))
    try:
        with entered(Block(tasks.defer)):
            yield
    except Exception:
        with _after_failure():
            await driver.tx.run_sync(lambda _: tasks.finish(failed=True))
        raise
    else:
        await driver.tx.run_sync(lambda _: tasks.finish(failed=False, may_wait=True))
    finally:
        tasks.leave()


@asynccontextmanager
async def async_connection_block(tx: Any) -> AsyncIterator[None]:
    def store(app: Any, events: Sequence[Event]) -> Uncommitted:
        savepoints.note_task(app)
        writes.append(outbox_of(app).awrite(tx, *events))
        return lambda: block.is_open

    async def finish() -> None:
        if writes and await _transaction_id(tx) != began:
            raise TransactionEndedError(
                "the tasks of ausing were not stored, because no transaction spans the block "
                "(hint: begin before the block, and commit after it)"
            )
        for write in writes:
            await write
        savepoints.report()

    writes: list[Any] = []
    block, began = Block(store), await _transaction_id(tx)
    savepoints = Savepoints(tx)
    try:
        with entered(block), savepoints.watched():
            yield
    except Exception:
        with _after_failure():
            await finish()
        raise
    else:
        await finish()
    finally:
        for write in writes:
            write.close()


@contextmanager
def _after_failure() -> Iterator[None]:
    """A failed block still writes its tasks, because the caller can catch the exception and commit."""
    try:
        yield
    except Exception as error:
        logging.getLogger("postrider").warning("the tasks of a failed block were not stored: %s", error)


async def _transaction_id(tx: Any) -> object:
    if type(tx).__module__.startswith("pymongo."):
        return tx._transaction.opts  # PyMongo makes a new object for each transaction
    return await adapt_async(tx).transaction_id()
