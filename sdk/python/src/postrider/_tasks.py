"""Keeps a handler that knows nothing of tasks from acknowledging them.

A handler can wrap a forwarder in any way, so only its call shows whether it passes a task on.
The forwarder reports each task that it gets. Without that report, the task stays in the outbox.

An inbox's record does not prove that a task was forwarded, and it hides the task from a forwarder
behind the inbox. So a task that an inbox skips goes straight to the process's forwarder.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from ._errors import RetryLaterError
from ._failure import causes, verdict
from ._wire import Received


class NotForwardedError(RetryLaterError):
    def __init__(self) -> None:
        super().__init__("a task did not reach a forwarder (hint: use forward(app, otherwise=handler))")


def explain(error: BaseException, cause: str) -> None:
    """Give a forwarder's failure the text that the relay shows in place of its class."""
    text = cause.encode("ascii", "replace").decode()[:1000]
    vars(error)["_postrider_cause"] = "".join(each if each.isprintable() else " " for each in text).strip()


def forwarders_cause(error: BaseException) -> str:
    """Return that text, which is empty unless a forwarder has failed."""
    texts = (vars(cause).get("_postrider_cause") for cause in causes(error))
    return next(filter(None, texts), "")


@dataclass(eq=False)
class _Task:
    id: str
    forwarded: bool = False
    skipped: bool = False


class _Process:
    targets: object = None  # of the first forwarder
    send: Callable[[Received], object] | None = None  # None if forwarders have different targets
    acknowledged: deque[str] = deque(maxlen=1000)  # noqa: RUF012


# A context variable would not follow a handler into another thread.
_in_handlers: set[_Task] = set()


def note_forwarder(targets: object, send: Callable[[Received], object]) -> None:
    """Record that the application has built a forwarder."""
    if _Process.targets is None:
        _Process.targets, _Process.send = targets, send
    elif _Process.targets != targets:
        _Process.send = None


def mark_forwarder(handler: Any) -> None:
    """Record that a handler takes no database connection for a task."""
    handler._postrider_forwarder = handler  # a wrapper that copies the attribute does not count


def is_forwarder(handler: object) -> bool:
    return handler is not None and getattr(handler, "_postrider_forwarder", None) is handler


def note_forwarded(event: Received) -> None:
    """Record that a forwarder has got a task. Its outcome then counts, whatever it is."""
    for task in _tasks_of(event):
        task.forwarded = True


def note_processed(event: Received, applied: bool) -> None:
    """An inbox calls this while it can still undo its record, because a forwarder may be behind it."""
    for task in _tasks_of(event):
        if applied and _Process.targets is None:  # the next release would skip the task as a duplicate
            raise NotForwardedError
        task.skipped |= not applied


def is_task(event: Received) -> bool:
    """Say whether the event is a task of Celery or a job of BullMQ."""
    return event.content_type.startswith("application/vnd.celery.") or event.type == "bullmq.job"


@contextmanager
def require_forwarding(event: Received) -> Iterator[None]:
    """Raise NotForwardedError if the event is a task or a job, and the block gives it to no forwarder."""
    if not is_task(event):
        yield
        return
    task = _Task(event.id)
    _in_handlers.add(task)
    try:
        yield
        if task.skipped and not task.forwarded:
            task.forwarded = task.id in _Process.acknowledged
            if not task.forwarded and _Process.send:
                _Process.send(event)
    except Exception as error:
        if task.forwarded or verdict(error):
            raise
        raise NotForwardedError from error  # many handlers raise for an unknown type
    finally:
        _in_handlers.remove(task)
    if not task.forwarded:
        raise NotForwardedError
    _Process.acknowledged.append(task.id)


def _tasks_of(event: Received) -> list[_Task]:
    return [task for task in _in_handlers.copy() if task.id == event.id]
