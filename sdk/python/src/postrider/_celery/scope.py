"""What the current thread or coroutine does with the tasks that it sends."""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from typing import Any
from uuid import uuid4

from .._event import Event
from .._queues import headers_for
from .._warn import warn
from .messages import CONTENT_TYPE, Data, broker_of, namespace_of, payload_of
from .options import is_installed, options_of
from .waiting import committing_thread

Uncommitted = Callable[[], bool]  # says whether the writer is still in the transaction of its events
Store = Callable[[Any, Sequence[Event]], Uncommitted]  # writes the events of an application


@dataclass
class Block:
    """A block of `using` or `ausing`, or a call of `enqueue`. A block of `direct` has no store."""

    store: Store | None
    is_enqueue: bool = False
    is_open: bool = True


@dataclass
class Call:
    """The outermost call of a task or workflow. Its events are written together when it returns.

    Each task is one event, and has no key. A chord's writes to the result backend are further events.
    All events of such a call share one key, so that the forwarder handles them in order.
    """

    app: Any
    is_enqueue: bool = False
    is_open: bool = True
    _events: list[Event] = field(default_factory=list)
    _key: str = ""
    _thread: int = field(default_factory=committing_thread)
    _uncommitted: Uncommitted | None = None

    def add(self, type: str, record: Data, queue: str = "") -> None:
        if "backend" in record:  # a task that overtook its chord's bookkeeping would never start the body
            self._key = uuid4().hex
        if self.is_enqueue:
            record["from_handover"] = True
        else:
            record["app"] = self.app.main
        connection = idle_connection(self.app)
        record |= {"broker": broker_of(connection), "namespace": namespace_of(connection)}
        topic, payload, headers = options_of(self.app).topic, payload_of(record), headers_for(queue)
        self._events.append(Event(topic, payload, type=type, content_type=CONTENT_TYPE, headers=headers))

    def write(self, store: Store) -> None:
        events, self._events = self._events, []
        if self._key:
            events = [replace(event, key=self._key) for event in events]
        if events:
            self._uncommitted = store(self.app, events)

    def awaits_commit(self) -> bool:
        """Say whether this thread has yet to commit the call."""
        return self._thread == committing_thread() and self._uncommitted is not None and self._uncommitted()


_scopes: ContextVar[tuple[Block | Call, ...]] = ContextVar("postrider_celery", default=())


@contextmanager
def entered(scope: Block | Call) -> Iterator[None]:
    _scopes.set((*_open_scopes(), scope))
    try:
        yield
    finally:
        scope.is_open = False  # an asyncio task inherits the context, and can outlive the block
        _scopes.set(tuple(_open_scopes()))


_UNSEEN = (
    "a task was sent outside its transaction, because the block of using began and ended in different "
    'contexts, as in a plain dependency of FastAPI (hint: make the dependency with using an "async def")'
)


_context: ContextVar[None] = ContextVar("postrider_context")


class _Process:
    lone_calls = 0


def note_lone_call() -> None:
    _Process.lone_calls += 1


@contextmanager
def reported_if_unseen() -> Iterator[None]:
    """Report a block that ran in copies of its caller's context, where no call could find it.

    That shows only at its end. An exception would then roll back a request that may have been answered.
    """
    token, before = _context.set(None), _Process.lone_calls
    try:
        yield
    finally:
        try:
            _context.reset(token)
        except ValueError:  # the token is from another context
            if _Process.lone_calls != before:
                logging.getLogger("postrider").error(_UNSEEN)  # Python shows a warning only once
                warn(_UNSEEN)


def _open_scopes() -> list[Block | Call]:
    return [scope for scope in _scopes.get() if scope.is_open]


def current_block() -> Block | None:
    return next((scope for scope in reversed(_open_scopes()) if isinstance(scope, Block)), None)


def current_call() -> Call | None:
    scopes = _open_scopes()
    return scopes[-1] if scopes and isinstance(scopes[-1], Call) else None


def is_storing(app: Any) -> bool:
    block = current_block()
    return block.store is not None if block else is_installed(app)


def idle_connection(app: Any) -> Any:
    """Return a connection that is never opened. Celery asks a producer's connection for its error classes."""
    if not hasattr(app, "_postrider_connection"):
        app._postrider_connection = app.connection_for_write()
    return app._postrider_connection
