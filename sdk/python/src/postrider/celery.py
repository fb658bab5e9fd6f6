"""Celery tasks that commit together with your data. This needs Celery 5.3 or later.

After `install(app)`, calls such as `delay()` write their messages to the outbox, and a Relay with the
handler `forward(app)` publishes them. The workers stay as they are. A task can run twice, under the same id.

The forwarder publishes a task or a workflow again if it has crashed before it could record the delivery.
Tasks keep no order, so even those of one transaction can reach their queue in any order.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager
from dataclasses import replace
from datetime import datetime
from typing import Any

from celery import Celery, Signature
from kombu.exceptions import EncodeError

from ._celery.blocks import async_connection_block, async_session_block, plain_block, session_block
from ._celery.calls import attach_hooks
from ._celery.forwarding import Forwarder
from ._celery.installation import install_application
from ._celery.messages import CONTENT_TYPE, payload_of
from ._celery.options import AnyOutbox, Options
from ._celery.scope import Block, Uncommitted, entered, reported_if_unseen
from ._celery.sessions import session_of
from ._celery.signatures import checked_copy
from ._celery.transactions import never, watch
from ._event import Event
from ._handler_name import name_of
from ._handlers import is_asynchronous, note_fallback
from ._relay import Handler
from ._tasks import mark_forwarder, note_forwarded, note_forwarder
from ._wire import Received

__all__ = ["aenqueue", "ausing", "direct", "enqueue", "forward", "install", "using"]


def install(
    app: Any,
    outbox: AnyOutbox | None = None,
    *,
    databases: Sequence[str] = (),
    begin: Callable[[], AbstractContextManager[Any]] | None = None,
    topic: str = "celery",
    strict: bool = False,
    allow_pickle: bool = False,
) -> None:
    """Store the application's tasks in the outbox. Call this where the application is created.

    A task commits with the transaction that `using` names, or else with Django's open transaction.
    `databases` lists the aliases that have an outbox, by default that of the project's relay.

    Any other task gets a transaction of its own, from Django or from `begin`, which is a function
    such as SQLAlchemy's `engine.begin`. It never waits for Django's or SQLAlchemy's pool. If it
    cannot be stored, it goes straight to the broker, with one warning. With `strict`, or Celery's
    setting `postrider_strict`, every call outside a transaction raises NoTransactionError instead.
    That holds in eager mode too. A transaction of another thread does not count as open.

    A task that another task's own code sends is stored like any other. What Celery sends to continue
    its work goes straight to the broker: `retry`, `replace`, `add_to_chord`, a workflow's later steps,
    beat and control commands. So does a call that passes a connection to another broker, with one warning.
    """
    _require_application(app)
    if outbox is not None and not hasattr(outbox, "awrite"):
        raise TypeError(f"a {type(outbox).__name__} is not an Outbox (hint: pass transactions to using)")
    if isinstance(databases, str):
        raise TypeError(f"databases is a list of aliases (hint: pass [{databases!r}])")
    if begin is not None and (not callable(begin) or isinstance(begin, AbstractContextManager)):
        raise TypeError("begin is not a function (hint: pass engine.begin, without calling it)")
    install_application(app, Options(outbox, tuple(databases), begin, topic, strict, allow_pickle))


def _require_application(app: Any) -> None:
    if not isinstance(app, Celery):
        raise TypeError(f"a {type(app).__name__} is not a Celery application (hint: pass the Celery object)")


@contextmanager
def direct() -> Iterator[None]:
    """Send the block's tasks straight to the broker, so that they run even after a rollback."""
    with entered(Block(None)):
        yield


@contextmanager
def using(tx: Any) -> Iterator[None]:
    """Store the block's tasks in the open transaction of `tx`, which is a connection or a session.

    A SQLAlchemy session may commit inside the block. If it then changes nothing more, the tasks
    after that commit are stored when the block ends without an exception. Until then they are only in
    memory, so a crash loses them, and so does a rollback of the session or a change that stays uncommitted.
    """
    attach_hooks()
    block = plain_block if session_of(tx) is None else session_block
    with reported_if_unseen(), block(tx):
        yield


@asynccontextmanager
async def ausing(tx: Any) -> AsyncIterator[None]:
    """Like `using`, for an asynchronous connection or session.

    `delay()` cannot await, so the tasks are written before each commit of a SQLAlchemy session, and
    when the block ends. With a connection, put the block inside its transaction, and enter it again
    inside a savepoint.
    """
    attach_hooks()
    block = async_connection_block if session_of(tx) is None else async_session_block
    async with block(tx):
        yield


def enqueue(
    outbox: AnyOutbox, tx: Any, signature: Any, *, available_at: datetime | None = None, topic: str = "celery"
) -> Any:
    """Write a task, chain, group or chord in the open transaction of `tx`, and return its result object.

    This needs no `install`, and connects neither to Celery's broker nor to its result backend. Wrong
    arguments raise before anything is written. Until `available_at`, the task waits in the outbox.

    In eager mode, the task runs at once. A record of it is still stored, so that a test's `assert_task`
    finds it, and the forwarder skips that record.
    """
    events, result = _events(signature, available_at, topic, watch(tx, never))
    outbox.write(tx, *events)
    return result


def aenqueue(
    outbox: AnyOutbox, tx: Any, signature: Any, *, available_at: datetime | None = None, topic: str = "celery"
) -> Coroutine[Any, Any, Any]:
    """Like `enqueue`, for an asynchronous connection or session."""
    events, result = _events(signature, available_at, topic, never)
    write = outbox.awrite(tx, *events)  # called at once, so that a session notices a missing await

    async def finish() -> Any:
        await write
        return result

    return finish()


def _events(
    signature: Any, available_at: datetime | None, topic: str, uncommitted: Uncommitted
) -> tuple[list[Event], Any]:
    def collect(_: Any, events: Sequence[Event]) -> Uncommitted:
        collected.extend(replace(event, topic=topic, available_at=available_at) for event in events)
        return uncommitted

    if not isinstance(signature, Signature):
        raise TypeError(f"a {type(signature).__name__} is not a signature (hint: pass task.s(...))")
    attach_hooks()
    collected: list[Event] = []
    try:
        with entered(Block(collect, is_enqueue=True)):
            app = signature.app
            copy = checked_copy(signature, app)
            if app.conf.task_always_eager and copy.task in app.tasks:  # Celery sends an unknown task
                payload = payload_of({"eager": copy})
                collect(app, [Event(topic, payload, type=copy.task, content_type=CONTENT_TYPE)])
            return collected, copy.apply_async()
    except EncodeError as error:
        raise TypeError(str(error)) from error


def forward(app: Any, *others: Any, otherwise: Handler | None = None) -> Handler:
    """Return a Relay's handler that publishes the stored tasks through the Celery application.

    The application needs the settings of the broker and the result backend, but no tasks. `others`
    are applications with other brokers that write to the same outbox. Events that are not tasks go
    to the handler `otherwise`, and fail if there is none. On RabbitMQ, this turns on `confirm_publish`.

    Applications that differ only in a key prefix belong in `others` too. Give each application a different
    name, by which the forwarder tells whose task an event is.

    A task that cannot be forwarded waits, and uses no attempt, as during an outage of the broker or while
    this library is too old to read it. It uses an attempt only if the error shows that the task is at fault,
    or if it has failed eight times while its queue accepted other tasks.
    """
    for each in app, *others:
        _require_application(each)
    attach_hooks()
    forwarder = Forwarder([app, *others])

    def handle(event: Received) -> object:
        if event.content_type == CONTENT_TYPE:
            note_forwarded(event)
            forwarder.send(event)
            return None
        if otherwise is None:
            raise ValueError(
                f"the event of type {event.type!r} is no task (hint: pass otherwise= to forward)"
            )
        return otherwise(event)

    async def ahandle(event: Received) -> object:
        if event.content_type == CONTENT_TYPE:
            return await asyncio.to_thread(handle, event)
        result: Any = handle(event)
        return await result

    note_forwarder((app, *others), lambda event: event.content_type == CONTENT_TYPE and handle(event))
    targets = app.main, None if otherwise is None else name_of(otherwise)
    handle.__qualname__ = ahandle.__qualname__ = f"forward({', '.join(filter(None, targets))})"  # for name_of
    handler = ahandle if is_asynchronous(otherwise) else handle
    mark_forwarder(handler)
    note_fallback(handler, otherwise)
    return handler
