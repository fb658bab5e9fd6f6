"""Installs an application, and the pickled copies of it that spawned workers use."""

from typing import Any

from celery.local import Proxy

from .calls import attach_hooks
from .options import Options, record, share_options
from .sessions import listen_to_sessions


def install_application(app: Any, options: Options) -> None:
    if isinstance(app, Proxy):  # such as celery.current_app, which can have no weak reference
        app = app._get_current_object()
    attach_hooks()
    listen_to_sessions()
    record(app, options)
    if (fixup := f"{__name__}:{install_copy.__name__}") not in app.fixups:
        app.fixups = type(app.fixups)([*app.fixups, fixup])


def install_copy(app: Any) -> None:
    """Celery calls this fixup when it unpickles an application."""
    attach_hooks()
    share_options(app)
