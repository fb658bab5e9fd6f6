"""System checks of the project's settings."""

import sys
from typing import Any

from django.core import checks


def celery_serializer(**_: Any) -> list[Any]:
    """Report an installed Celery application whose calls would all raise. Eager calls do not."""
    if "postrider.celery" not in sys.modules:  # Celery is optional
        return []
    from .._celery.messages import pickle_problem
    from .._celery.options import installed, options_of

    found = []
    for app in list(installed):
        if app.conf.task_serializer == "pickle" and not options_of(app).allow_pickle:
            kind, code = (checks.Warning, "W001") if app.conf.task_always_eager else (checks.Error, "E001")
            found.append(kind(pickle_problem(f"the Celery application {app.main!r}"), id=f"postrider.{code}"))
    return found
