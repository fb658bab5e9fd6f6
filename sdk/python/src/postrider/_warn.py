"""Warnings about probable mistakes, for cases that a correct program can also cause."""

import inspect
import warnings


def warn(message: str) -> None:
    """Issue a RuntimeWarning that points at the application's line."""
    frame, level = inspect.currentframe(), 1
    while frame and frame.f_globals.get("__name__", "").startswith(
        ("postrider.", "sqlalchemy.", "celery.", "contextlib", "json.")
    ):
        frame, level = frame.f_back, level + 1
    warnings.warn(f"postrider: {message}", RuntimeWarning, stacklevel=level)
