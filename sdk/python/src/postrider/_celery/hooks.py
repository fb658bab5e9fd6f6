"""Wraps Celery's methods."""

from collections.abc import Callable, Sequence
from functools import wraps
from typing import Any

import celery

Method = Callable[..., Any]
Hook = tuple[Any, str, Method]  # a class or an object, the name of its method, and the wrapper


def attach(hooks: Sequence[Hook]) -> None:
    """Wrap all of the methods or none. A wrapper's first argument is the original method."""
    missing = [f"{owner!r} has no {name}" for owner, name, _ in hooks if not hasattr(owner, name)]
    if celery.VERSION[:2] < (5, 3):
        missing = ["it is too old"]
    if missing:
        raise RuntimeError(
            f"Postrider cannot store the tasks of Celery {celery.__version__}: {missing[0]} "
            "(hint: use Celery 5.3 to 5.7, or upgrade Postrider)"
        )
    for owner, name, wrapper in hooks:
        setattr(owner, name, _wrapped(getattr(owner, name), wrapper))


def _wrapped(original: Method, wrapper: Method) -> Method:
    @wraps(original)
    def call(*args: Any, **kwargs: Any) -> Any:
        return wrapper(original, *args, **kwargs)

    return call
