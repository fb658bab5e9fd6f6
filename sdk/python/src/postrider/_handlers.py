"""A table of handlers by event type. It chooses as Go's consumer.Mux does."""

import inspect
import re
import sys
from annotationlib import Format
from collections.abc import Callable
from fnmatch import fnmatchcase
from typing import Any

from ._errors import Error

_Handler = Callable[..., object]


class UnknownTypeError(Error):
    """A table of handlers neither handles nor ignores an event's type."""


class Handlers:
    """A handler that chooses a function by the event's type, and fails for other types.

    The functions take the event under a Relay, and the transaction and the event in a view.

    In a type, * matches any text. An exact type wins over patterns, a longer pattern over a
    shorter one, and otherwise the first. Register all types before the relay starts.
    """

    def __init__(self) -> None:
        self._entries: dict[str, _Handler | None] = {}  # None for an ignored type
        self._patterns: list[str] = []
        self._asynchronous = False
        # The relay is named after the module of the table, which stays the same when a type is added.
        self.__module__ = sys._getframe(1).f_globals.get("__name__", "")
        self.__qualname__ = "Handlers"

    def on[H: _Handler](self, event_type: str) -> Callable[[H], H]:
        """Return a decorator that registers a function for a type or a pattern."""
        self._require_new(event_type)

        def register(handler: H) -> H:
            if not callable(handler):
                raise TypeError(f"the handler of event type {event_type!r} is not a function")
            if any(self._entries.values()) and is_asynchronous(handler) != self._asynchronous:
                raise TypeError(f"event type {event_type!r}: a table cannot mix def and async def")
            self._add(event_type, handler)
            self._asynchronous = is_asynchronous(handler)
            return handler

        return register

    def ignore(self, *event_types: str) -> None:
        """Count events of these types or patterns as delivered, unless another instance handles them."""
        for event_type in event_types:
            self._add(event_type, None)

    def __call__(self, *arguments: Any) -> Any:
        """Call the function for the event, which is the last argument."""
        if self._asynchronous:
            return self._acall(*arguments)
        handler = self._find(arguments[-1].type)
        return None if handler is None else handler(*arguments)

    async def _acall(self, *arguments: Any) -> object:
        handler: Any = self._find(arguments[-1].type)
        return None if handler is None else await handler(*arguments)

    def _require_new(self, event_type: str) -> None:
        if not isinstance(event_type, str):
            raise TypeError(f"the event type is a {type(event_type).__name__} (hint: pass it as text)")
        if event_type in self._entries:
            raise ValueError(f"event type {event_type!r} is registered twice")

    def _add(self, event_type: str, handler: _Handler | None) -> None:
        self._require_new(event_type)
        self._entries[event_type] = handler
        if "*" in event_type:
            self._patterns.append(event_type)
            self._patterns.sort(key=lambda pattern: -len(pattern.encode()))

    def _find(self, event_type: str) -> _Handler | None:
        if event_type in self._entries:
            return self._entries[event_type]
        for pattern in self._patterns:
            if fnmatchcase(event_type, re.sub(r"([?\[])", r"[\1]", pattern)):  # only * is special
                return self._entries[pattern]
        raise UnknownTypeError(
            f"no handler for event type {event_type!r} (hint: register one, or ignore the type)"
        )


def is_asynchronous(handler: object) -> bool:
    if isinstance(handler, Handlers):
        return handler._asynchronous
    return any(map(inspect.iscoroutinefunction, (handler, type(handler).__call__)))


def require_transaction_argument(handler: object) -> None:
    """Refuse a Relay's table in a view. Its functions would wait for the view's own claim."""
    for event_type, function in handler._entries.items() if isinstance(handler, Handlers) else ():
        try:
            if function:
                inspect.signature(function, annotation_format=Format.FORWARDREF).bind(None, None)
        except TypeError:
            raise TypeError(
                f"the handler of event type {event_type!r} must take the transaction and the event "
                "(hint: the view begins the transaction and calls the inbox)"
            ) from None


def note_fallback(forwarder: Any, otherwise: object) -> None:
    """Record which handler gets the events that a forwarder does not take."""
    forwarder._postrider_otherwise = otherwise


def types_of(handler: Any) -> list[dict[str, object]]:
    """Return the rules of the table behind a handler, for the relay. A plain function has none."""
    handler = inspect.unwrap(handler)
    if isinstance(handler, Handlers):
        if not handler._entries:
            raise ValueError("the table of handlers is empty (hint: register them before the relay starts)")
        return [{"type": name, "ignored": entry is None} for name, entry in handler._entries.items()]
    otherwise = inspect.getattr_static(handler, "_postrider_otherwise", None)
    return [] if otherwise is None else types_of(otherwise)
