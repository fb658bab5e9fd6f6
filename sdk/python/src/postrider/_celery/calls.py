"""The hooks through which a call of a task or workflow becomes events."""

import inspect
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from typing import Any, cast

from celery import Celery, Task, canvas
from celery.beat import Scheduler
from celery.result import GroupResult

from .._warn import warn
from . import results
from .hooks import Hook, Method, attach
from .messages import Recorder, broker_of, call_options, namespace_of, pickle_problem, refuse_pickle
from .options import is_strict, options_of, report_not_installed, report_unprotected
from .scope import Block, Call, current_block, current_call, entered, idle_connection, is_storing
from .transactions import atomic_databases, open_database, unnamed_store
from .waiting import waiting

_POSITIONAL = list(inspect.signature(Celery.send_task).parameters)[2:]
# These modules only pass a call on. The next one on the stack has made it.
_RELAYING = "postrider.", "celery.canvas", "celery.local", "celery.app.task", "celery.app.amqp"
_WORKER = "celery.app.trace", "celery.app.builtins", "celery.backends.", "django_celery_results.backends."
_ANOTHER_BROKER = (
    "a task with a connection to another broker goes straight to that broker "
    "(hint: send it through an application for that broker, or in direct())"
)

_lock = threading.Lock()


def attach_hooks() -> None:
    with _lock:
        _attach_once()


@cache
def _attach_once() -> None:
    hooks: list[Hook] = [
        *results.HOOKS,
        (Celery, "send_task", cast(Method, _send_task)),
        (Task, "apply_async", _apply_task),
        (canvas.Signature, "apply_async", _apply_signature),
        (canvas.Signature.TYPES["chain"], "apply_async", _apply_workflow),
        (canvas.group, "apply_async", _apply_workflow),
        (canvas.chord, "apply_async", _apply_workflow),
        (GroupResult, "save", _save_group),
        # The first two send and then raise, which rolls an enclosing transaction back.
        (Task, "retry", _directly),
        (Task, "replace", _directly),
        (Task, "add_to_chord", _directly),  # the chord counts the new task at once
        (Scheduler, "apply_async", _directly),
    ]
    with suppress(ImportError):  # without Django, or before Celery 5.4
        from celery.contrib.django.task import DjangoTask

        for name in "delay", "apply_async":
            hooks.append((DjangoTask, f"{name}_on_commit", partial(_on_commit, name)))
    with suppress(ImportError):
        from asgiref.sync import AsyncToSync

        hooks.append((AsyncToSync, "__call__", _async_to_sync))
    attach(hooks)


def _async_to_sync(original: Method, /, *args: Any, **kwargs: Any) -> Any:
    with waiting(atomic_databases()):
        return original(*args, **kwargs)


def _directly(original: Method, /, *args: Any, **kwargs: Any) -> Any:
    with entered(Block(None)):
        return original(*args, **kwargs)


def _made_by_celery() -> bool:
    """Say whether Celery is continuing a workflow, as with a chain's next step or a chord's body.

    No hook or signal separates those calls from the ones that a task's own code makes.
    """
    frame = inspect.currentframe()
    while frame and frame.f_globals.get("__name__", "").startswith(_RELAYING):
        frame = frame.f_back
    return bool(frame and frame.f_globals.get("__name__", "").startswith(_WORKER))


def _is_workers_step(app: Any) -> bool:
    if not _made_by_celery():
        return False
    task = app.current_worker_task
    in_caller = task and task.request.is_eager and not app.conf.task_always_eager  # through Task.apply
    return not in_caller


def _as_call(app: Any, task: str, run: Callable[[], Any]) -> Any:
    """Run a part of the current call, or else a new call, whose events are then written."""
    if (call := current_call()) and call.app == app:
        return run()
    block = current_block()
    store = None if _is_workers_step(app) else block.store if block else unnamed_store(app, task)
    if store is None:
        return _directly(run)
    results.adapt(app.backend)
    call = Call(app, is_enqueue=bool(block and block.is_enqueue))
    with entered(call):
        result = run()
    call.write(store)
    return result


def _send_task(original: Method, app: Any, /, name: str, *args: Any, **options: Any) -> Any:
    if not is_storing(app):
        if not current_block() and not _made_by_celery():
            report_not_installed(app)
        return original(app, name, *args, **options)
    options = dict(**dict(zip(_POSITIONAL, args, strict=False)), **options)
    if _names_another_broker(app, options):
        report_unprotected(app, _ANOTHER_BROKER)
        return _directly(original, app, name, **options)

    def record() -> Any:
        if not (call := current_call()):
            return original(app, name, **options)
        recorder = Recorder(idle_connection(app))
        result = original(app, name, **{**options, "producer": recorder, "connection": None})
        if recorder.messages:  # a test can have mocked the sending
            if not options_of(app).allow_pickle:
                for message in recorder.messages:
                    refuse_pickle(message, name)
            call.add(name, {"publish": recorder.messages, "call": call_options(options)}, recorder.queue)
        return result

    return _as_call(app, name, record)


def _names_another_broker(app: Any, options: dict[str, Any]) -> bool:
    # Within a call, the producer is the one that a group passes to its members.
    producer = None if current_call() else options.get("producer") or options.get("publisher")
    connection = options.get("connection") or (producer and producer.connection)
    if not connection:
        return False
    own = idle_connection(app)
    if namespace_of(connection) != namespace_of(own):
        return True
    if own.alt and connection.alt:  # each can have failed over to another of these URLs
        return set(own.alt).isdisjoint(connection.alt)
    return broker_of(connection) != broker_of(own)


def _check_eager(app: Any, task: str, serializer: str | None) -> None:
    """An eager task is not stored, but a test must find the calls that would fail in production."""
    if _made_by_celery():
        return
    if (serializer or app.conf.task_serializer) == "pickle" and not options_of(app).allow_pickle:
        if is_strict(app):
            raise ValueError(pickle_problem(f"task {task}"))
        warn(pickle_problem(f"task {task}"))  # a deployment can be eager too
    if not current_block() and is_strict(app):
        unnamed_store(app, task)


def _apply_task(original: Method, task: Any, /, *args: Any, **options: Any) -> Any:
    if is_storing(task.app) and task.app.conf.task_always_eager:
        _check_eager(task.app, task.name, options.get("serializer") or task.serializer)
    return original(task, *args, **options)


def _apply_signature(original: Method, signature: Any, /, *args: Any, **options: Any) -> Any:
    """Recognize a worker's step here, before a Task class adds its own frames to the stack."""
    if not current_call() and _is_workers_step(signature.app):
        return _directly(original, signature, *args, **options)
    return original(signature, *args, **options)


def _apply_workflow(original: Method, workflow: Any, /, *args: Any, **options: Any) -> Any:
    app, run = workflow.app, partial(original, workflow, *args, **options)
    if not is_storing(app):
        return run()
    if app.conf.task_always_eager:
        _check_eager(app, workflow.task, options.get("serializer"))
        return run()
    if _names_another_broker(app, options):
        report_unprotected(app, _ANOTHER_BROKER)
        return _directly(run)
    return _as_call(app, workflow.task, run)


def _save_group(original: Method, group: Any, /, backend: Any = None) -> Any:
    """Save a group with its transaction. After the commit, the caller can expect to restore it at once."""
    app = group.app
    if backend is None and is_storing(app) and results.awaits_commit(group):
        return _as_call(app, "celery.group", partial(original, group))
    return original(group, backend)


def _on_commit(name: str, original: Method, task: Any, /, *args: Any, **kwargs: Any) -> None:
    """Store the task at once, because a crash after the commit would lose Django's callback."""
    from django.db.transaction import on_commit

    send, block = partial(getattr(task, name), *args, **kwargs), current_block()
    db = open_database(task.app) if is_storing(task.app) else None
    mocked = any(hasattr(method, "assert_called") for method in (task.delay, task.apply_async))
    if mocked or not (block or (db is not None and db.alias == "default")):
        original(task, *args, **kwargs)
    elif task.app.conf.task_always_eager or not is_storing(task.app):
        on_commit(partial(_directly, send))
    else:
        send()
