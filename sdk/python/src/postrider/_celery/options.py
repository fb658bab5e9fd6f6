"""The options that `install` has recorded for a Celery application."""

import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any, Protocol
from weakref import WeakSet

from .._errors import NoTransactionError
from .._event import Event
from .._warn import warn


class AnyOutbox(Protocol):
    """The Outbox for SQL or for MongoDB."""

    def write(self, tx: Any, /, *events: Event) -> list[str]: ...

    def awrite(self, tx: Any, /, *events: Event) -> Awaitable[list[str]]: ...


@dataclass
class Options:
    outbox: AnyOutbox | None = None
    databases: Sequence[str] = ()
    begin: Callable[[], AbstractContextManager[Any]] | None = None
    topic: str = "celery"
    strict: bool = False
    allow_pickle: bool = False
    warned: set[str] = field(default_factory=set)


_DEFAULTS = Options()
_by_name: dict[str | None, Options] = {}
installed: WeakSet[Any] = WeakSet()


def record(app: Any, options: Options) -> None:
    app._postrider = _by_name[app.main] = options
    installed.add(app)


def share_options(app: Any) -> None:
    """Options cannot be pickled. A copy shares those of its original, which a worker imports later."""
    app._postrider = None


def is_installed(app: Any) -> bool:
    return hasattr(app, "_postrider")


def options_of(app: Any) -> Options:
    return getattr(app, "_postrider", _DEFAULTS) or _by_name.get(app.main, _DEFAULTS)


def is_strict(app: Any) -> bool:
    return options_of(app).strict or bool(app.conf.get("postrider_strict"))


def report_not_installed(app: Any) -> None:
    """A project can have several applications, and its tasks need not belong to the one that it installs."""
    if _by_name and not hasattr(app, "_postrider_reported"):
        app._postrider_reported = True
        logging.getLogger("postrider").warning(
            "the tasks of the Celery application %r go straight to the broker (hint: install it too)",
            app.main,
        )


def report_unprotected(app: Any, problem: str, cause: Exception | None = None) -> None:
    """Raise in strict mode. Otherwise, warn once for each kind of problem."""
    if is_strict(app):
        raise NoTransactionError(problem)
    if problem not in (warned := options_of(app).warned):
        warn(problem)  # first, so that a filter which makes it an error stops every call
        warned.add(problem)
        logging.getLogger("postrider").warning(problem, exc_info=cause)
