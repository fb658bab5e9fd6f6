"""Keeps a caller away from the result backend until it asks for a result.

With Redis and rpc, Celery subscribes to a result when it sends the task, and when the result joins
a group. The result of a stored task is marked instead, and subscribes when somebody waits for it.
What a chord or a saved group must write to a key-value backend becomes an event.
"""

from collections.abc import Iterator
from functools import partial
from typing import Any

from celery._state import task_join_will_block
from celery.backends.asynchronous import AsyncBackendMixin
from celery.backends.base import BaseKeyValueStoreBackend
from celery.backends.rpc import RPCBackend
from celery.result import AsyncResult, ResultSet
from vine import barrier

from .hooks import Hook, Method, attach
from .messages import Recorder
from .scope import current_call, is_storing


def adapt(backend: Any) -> None:
    """Wrap the methods of one backend. Backends override them, some even for each instance."""
    if hasattr(backend, "_postrider"):
        return
    wrappers: dict[str, Method] = {"on_task_call": _on_task_call}
    if isinstance(backend, BaseKeyValueStoreBackend):
        wrappers["save_group"] = _save_group
        # Other backends start a chord with the task chord_unlock, or with a row in Django's transaction.
        if _is_redis(backend) or backend.implements_incr:
            wrappers |= {"apply_chord": _apply_chord, "set_chord_size": _set_chord_size}
    attach([(backend, name, partial(wrapper, backend)) for name, wrapper in wrappers.items()])
    backend._postrider = True


def _is_redis(backend: Any) -> bool:
    """Celery's module for this backend cannot be imported without the client for Redis."""
    return any(kind.__module__ == "celery.backends.redis" for kind in type(backend).__mro__)


def _on_task_call(backend: Any, original: Method, producer: Any, task_id: str) -> Any:
    if not isinstance(producer, Recorder) or not backend.is_async:
        return original(producer, task_id)
    if isinstance(backend, RPCBackend) and not task_join_will_block():
        producer.reply_queues = [backend.binding]  # without its queue, an early reply would be dropped
    return None


def _apply_chord(backend: Any, original: Method, header: Any, body: Any, **options: Any) -> None:
    group_id, members = header
    if not (call := current_call()):
        original(header, body, **options)
    elif not _is_redis(backend) or _is_nested(members):
        call.add("celery.chord", {"backend": ["apply_chord", group_id, [m.as_tuple() for m in members]]})


def _is_nested(members: Any) -> bool:
    """Redis saves a chord's header only if it contains a group, and does not look into a generator."""
    return type(members) in (list, tuple) and any(isinstance(member, ResultSet) for member in members)


def _set_chord_size(_: Any, original: Method, group_id: str, chord_size: int) -> None:
    if call := current_call():
        call.add("celery.chord", {"backend": ["set_chord_size", group_id, chord_size]})
    else:
        original(group_id, chord_size)


def _save_group(_: Any, original: Method, group_id: str, result: Any) -> Any:
    if not (call := current_call()):
        return original(group_id, result)
    call.add("celery.group", {"backend": ["save_group", group_id, result.as_tuple()]})
    return result


def _mark(original: Method, result: Any, /, *args: Any, **kwargs: Any) -> None:
    original(result, *args, **kwargs)
    if (call := current_call()) or is_storing(result.app):  # freeze() creates results before the call
        result._postrider_call, result._postrider_unsubscribed = call, result.backend.is_async


def _is_unsubscribed(result: Any) -> bool:
    return getattr(result, "_postrider_unsubscribed", False) is True


def _members(result: Any) -> Iterator[Any]:
    if isinstance(result, ResultSet):
        for member in result.results or ():
            yield from _members(member)
    else:
        yield result


def awaits_commit(result: Any) -> bool:
    calls = (vars(member).get("_postrider_call") for member in _members(result))
    return any(call and call.awaits_commit() for call in calls)


def _subscribe(result: Any) -> None:
    for member in filter(_is_unsubscribed, _members(result)):
        member.backend.add_pending_result(member, weak=True)
        if not isinstance(member.backend, RPCBackend):  # whose replies wait in a queue
            member.ready()  # the task can have finished before the subscription


def _then(original: Method, result: Any, /, callback: Any, on_error: Any = None, weak: bool = False) -> Any:
    if not _is_unsubscribed(result):
        return original(result, callback, on_error, weak)
    if isinstance(callback, barrier):  # the result only joins a group
        return result.on_ready.then(callback, on_error)
    promise = original(result, callback, on_error, weak)
    if not isinstance(result.backend, RPCBackend):
        result.ready()
    return promise


def _then_of_set(original: Method, results: Any, /, callback: Any, *args: Any, **kwargs: Any) -> Any:
    promise = original(results, callback, *args, **kwargs)
    if not isinstance(callback, barrier):
        _subscribe(results)
    return promise


def _wait(original: Method, result: Any, /, *args: Any, **kwargs: Any) -> Any:
    if not getattr(result, "ignored", False) and awaits_commit(result):
        raise RuntimeError(
            "the task starts only after its transaction commits, so this wait would never end "
            "(hint: wait after the commit, or send the task in direct())"
        )
    if isinstance(result, ResultSet):
        _subscribe(result)
    return original(result, *args, **kwargs)


def _add_pending(original: Method, backend: Any, /, result: Any, *args: Any, **kwargs: Any) -> Any:
    if _is_unsubscribed(result):
        result._postrider_unsubscribed = False
    return original(backend, result, *args, **kwargs)


def _remove_pending(original: Method, backend: Any, /, result: Any) -> Any:
    """Celery calls this for each result that is garbage collected, and would contact the backend."""
    return result if _is_unsubscribed(result) else original(backend, result)


HOOKS: list[Hook] = [
    (AsyncResult, "__init__", _mark),
    (AsyncResult, "then", _then),
    (AsyncResult, "get", _wait),
    (AsyncResult, "wait", _wait),
    (ResultSet, "then", _then_of_set),
    (ResultSet, "iter_native", _wait),
    (AsyncBackendMixin, "add_pending_result", _add_pending),
    (AsyncBackendMixin, "remove_pending_result", _remove_pending),
]
