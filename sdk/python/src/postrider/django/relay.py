"""A Relay that is configured by a Django project's settings."""

from functools import update_wrapper, wraps
from typing import Any

from asgiref.sync import async_to_sync
from django.conf import settings
from django.db import close_old_connections, connections, reset_queries
from django.utils.module_loading import import_string

from .._handlers import Handlers, is_asynchronous
from .._relay import PSYCOPG_POOL_SIZE, Handler, Relay
from .._tasks import is_forwarder, mark_forwarder
from .._wire import Received
from ._url import database_url

__all__ = ["create_relay"]


def create_relay(**overrides: Any) -> Relay:
    """Return a Relay with the options in POSTRIDER["relay"], which the arguments override.

    The options are those of Relay, and two more: `using` is the alias of the outbox's database,
    and `celery` is a Celery application to which tasks are forwarded. That and `handler` can be
    dotted paths. If that database has a pool, the default `concurrency` leaves a connection of it free.

    The argument `using`, which is --database on the command line, also overrides a `database` in the setting.
    """
    project = getattr(settings, "POSTRIDER", {})
    options = {"names": project.get("names"), **project.get("relay", {})}
    if "broker" in overrides:  # a relay has either a broker or a handler
        options |= {"handler": None, "celery": None}
    elif overrides.keys() & {"handler", "celery"}:
        options["broker"] = None
    if "using" in overrides:
        options["database"] = None
    options |= overrides
    handler, app = (_imported(options.pop(name, None)) for name in ("handler", "celery"))
    alias = options.pop("using", None)
    connection = connections[alias or "default"]
    if not options.get("database") and (alias or not options.get("config")):
        options["database"] = database_url(connection.vendor, connection.settings_dict)
    if is_asynchronous(handler):  # the ORM's calls then run in this thread, with its connections
        function = handler._acall if isinstance(handler, Handlers) else handler
        handler = update_wrapper(async_to_sync(function), handler, updated=())
    if app is not None:
        from ..celery import forward

        handler = forward(app, otherwise=handler)
    relay = Relay(handler=_like_a_request(handler) if callable(handler) else handler, **options)
    if size := _pool_size(connection.settings_dict):
        relay._pool_size = size
    return relay


def _pool_size(database: dict[str, Any]) -> int | None:
    """Return the most connections of psycopg's pool."""
    pool = database.get("OPTIONS", {}).get("pool")
    if not pool:
        return None
    sizes = pool if isinstance(pool, dict) else {}
    return int(sizes.get("max_size") or sizes.get("min_size", PSYCOPG_POOL_SIZE))


def _imported(value: Any) -> Any:
    return import_string(value) if isinstance(value, str) else value


def _like_a_request(handler: Handler) -> Handler:
    """Without this, a thread would keep a broken connection forever, and ignore CONN_MAX_AGE."""

    @wraps(handler, updated=())  # the relay is named after the handler
    def handle(event: Received) -> object:
        reset_queries()
        close_old_connections()
        try:
            return handler(event)
        finally:
            close_old_connections()

    if is_forwarder(handler):
        mark_forwarder(handle)
    return handle
