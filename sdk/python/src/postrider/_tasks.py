"""Keeps a handler that knows nothing of tasks from acknowledging them.

A handler can wrap a forwarder in any way, so only its call shows whether it passes a task on.
The forwarder reports each task that it gets. Without that report, the task stays in the outbox.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from ._errors import RetryLaterError
from ._failure import verdict
from ._wire import Received


class NotForwardedError(RetryLaterError):
    def __init__(self) -> None:
        super().__init__("a task did not reach a forwarder (hint: use forward(app, otherwise=handler))")


@dataclass(eq=False)
class _Task:
    id: str
    forwarded: bool = False


class _Process:
    has_forwarder = False
    ignored_last_task = False


# A context variable would not follow a handler into another thread.
_in_handlers: set[_Task] = set()


def note_forwarder() -> None:
    """Record that the application has built a forwarder."""
    _Process.has_forwarder = True


def note_forwarded(event: Received) -> None:
    """Record that a forwarder has got a task. Its outcome then counts, whatever it is."""
    for task in _tasks_of(event):
        task.forwarded = True


def note_processed(event: Received, applied: bool) -> None:
    """An inbox calls this while it can still undo its record, because a forwarder may be behind it."""
    if not _tasks_of(event):
        return
    if applied and not _Process.has_forwarder:  # the next release would skip the task as a duplicate
        raise NotForwardedError
    if not applied and _Process.has_forwarder and not _Process.ignored_last_task:
        note_forwarded(event)


@contextmanager
def require_forwarding(event: Received) -> Iterator[None]:
    """Raise NotForwardedError if the event is a task or a job, and the block gives it to no forwarder."""
    if not (event.content_type.startswith("application/vnd.celery.") or event.type == "bullmq.job"):
        yield
        return
    task = _Task(event.id)
    _in_handlers.add(task)
    try:
        yield
    except Exception as error:
        if task.forwarded or verdict(error):
            raise
        raise NotForwardedError from error  # many handlers raise for an unknown type
    finally:
        _in_handlers.remove(task)
    _Process.ignored_last_task = not task.forwarded
    if not task.forwarded:
        raise NotForwardedError


def _tasks_of(event: Received) -> list[_Task]:
    return [task for task in _in_handlers.copy() if task.id == event.id]
