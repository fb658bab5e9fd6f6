"""Celery tasks that commit together with your data. This needs the extra `postrider[celery]`.

`enqueue` writes a signature to the outbox, and a Relay with the handler `forward(app)` sends it
with Celery's own client. The workers stay as they are. A task can run twice, under the same id.
"""

import asyncio
from collections.abc import Awaitable, Coroutine
from datetime import datetime
from typing import Any, Protocol

from amqp.exceptions import PreconditionFailed
from celery import Signature
from kombu.exceptions import EncodeError

from ._canvas import CONTENT_TYPE, Freezer, decode, encode
from ._errors import RetryLaterError
from ._event import Event
from ._failure import causes
from ._handler_name import name_of
from ._relay import Handler, is_asynchronous
from ._tasks import note_forwarded, note_forwarder
from ._wire import Received

__all__ = ["aenqueue", "enqueue", "forward"]

# Transports and result backends have too many exceptions to list, so any other counts as an outage.
_FAULTS_OF_A_TASK = TypeError, ValueError, KeyError, NotImplementedError, EncodeError


class _Outbox(Protocol):
    """The Outbox for SQL or for MongoDB."""

    def write(self, tx: Any, /, *events: Event) -> list[str]: ...

    def awrite(self, tx: Any, /, *events: Event) -> Awaitable[list[str]]: ...


def enqueue(
    outbox: _Outbox, tx: Any, signature: Any, *, available_at: datetime | None = None, topic: str = "celery"
) -> Any:
    """Write a task, chain, group or chord in the open transaction of `tx`, and return its result object.

    This connects neither to Celery's broker nor to its result backend. Wrong arguments raise
    before anything is written. Until `available_at`, the task waits in the outbox.
    """
    event, result = _event(signature, available_at, topic)
    outbox.write(tx, event)
    return result


def aenqueue(
    outbox: _Outbox, tx: Any, signature: Any, *, available_at: datetime | None = None, topic: str = "celery"
) -> Coroutine[Any, Any, Any]:
    """Like `enqueue`, for an asynchronous connection or session."""
    event, result = _event(signature, available_at, topic)
    write = outbox.awrite(tx, event)  # called at once, so that a session notices a missing await

    async def finish() -> Any:
        await write
        return result

    return finish()


def _event(signature: Any, available_at: datetime | None, topic: str) -> tuple[Event, Any]:
    if not isinstance(signature, Signature):
        raise TypeError(f"a {type(signature).__name__} is not a signature (hint: pass task.s(...))")
    frozen, result = Freezer(signature.app).freeze(signature)
    # Workers keep no order, so a key would only slow the forwarding down.
    event = Event(
        topic, encode(frozen), type=frozen["task"], content_type=CONTENT_TYPE, available_at=available_at
    )
    return event, result


def forward(app: Any, *, otherwise: Handler | None = None) -> Handler:
    """Return a Relay's handler that sends the tasks of `enqueue` through the Celery application.

    Events that are not tasks go to the handler `otherwise`, and fail if there is none. As beat
    does, this imports the application's task modules. On RabbitMQ, it turns on `confirm_publish`.
    """
    app.loader.import_default_modules()  # a task's own options, such as its queue, are in its definition
    _require_confirms(app)
    note_forwarder()

    def handle(event: Received) -> object:
        if event.content_type == CONTENT_TYPE:
            note_forwarded(event)
            _send(app, event)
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

    targets = app.main, None if otherwise is None else name_of(otherwise)
    handle.__qualname__ = ahandle.__qualname__ = f"forward({', '.join(filter(None, targets))})"  # for name_of
    return ahandle if is_asynchronous(otherwise) else handle


def _require_confirms(app: Any) -> None:
    """Without confirmations, a publish succeeds even if RabbitMQ never stores the message."""
    if app.connection_for_write().transport.driver_type != "amqp":
        return
    app.conf.broker_transport_options["confirm_publish"] = True
    if not app.producer_pool.connections.connection.transport_options.get("confirm_publish"):
        raise ValueError(
            "the Celery application already publishes without confirmations "
            '(hint: put "confirm_publish": True into its broker_transport_options)'
        )


def _send(app: Any, event: Received) -> None:
    signature = Signature.from_dict(decode(event.payload), app=app)
    try:
        signature.apply_async()
    except _FAULTS_OF_A_TASK:
        raise
    except Exception as error:
        if any(isinstance(cause, PreconditionFailed) for cause in causes(error)):  # such as a message's size
            raise
        raise RetryLaterError(f"Celery cannot send task {event.type}") from error
