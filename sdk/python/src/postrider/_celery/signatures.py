"""Checks and copies the signature of `enqueue`.

Celery checks a workflow's later steps only in the worker, which is after the commit. It also writes
ids into the workflow that it sends, so a second call with the same object would repeat them.
"""

from collections.abc import Mapping
from typing import Any
from uuid import uuid4

from celery import Signature, Task, chunks
from celery.utils.functional import maybe_list

from .._rows import load_rows


def checked_copy(signature: Any, app: Any, received: int | None = 0) -> Any:
    """`received` is the number of arguments that Celery puts before the signature's own, if that is known."""
    if not isinstance(signature, dict) or "task" not in signature:
        raise TypeError(f"a {type(signature).__name__} is not a signature (hint: pass task.s(...))")
    if not isinstance(signature, Signature):
        signature = Signature.from_dict(signature, app=app)
    if isinstance(signature, chunks):
        signature = signature.group().set(**signature.options)
    copy: Any = dict.__new__(type(signature))  # clone() shares a group's tasks, and drops a chain's arguments
    vars(copy).update(vars(signature))
    parts, options = dict(signature["kwargs"]), dict(signature["options"])
    copy.update(signature, kwargs=parts, options=options)
    if copy["task"] in ("celery.map", "celery.starmap"):  # in a workflow, they lose their class and its route
        copy, parts["it"] = Signature(copy, app=app), list(parts["it"])
        options.setdefault("route_name", parts["task"]["task"])
    if links := maybe_list(options.get("link")):
        options["link"] = [checked_copy(link, app, 1) for link in links]
        for link in options["link"]:  # so that a repeated task starts its links under the same ids
            link.options.setdefault("task_id", str(uuid4()))

    first = None if copy["args"] else received
    match copy.get("subtask_type"):
        case "chain":
            parts["tasks"] = [
                checked_copy(step, app, 1 if n else first) for n, step in enumerate(parts["tasks"])
            ]
        case "group":
            parts["tasks"] = _members(parts["tasks"], app, first)
        case "chord":
            app.backend.ensure_chords_allowed()
            has_keywords = any(parts.get("kwargs", {}).values())
            parts["header"] = _members(parts["header"], app, None if has_keywords else first)
            parts["body"] = checked_copy(parts["body"], app, 1)
        case _:
            _check_options(copy["task"], options, app.amqp)
            if app.conf.task_always_eager:  # no message will tell the id
                options.setdefault("task_id", str(uuid4()))
            if task := app.tasks.get(copy["task"]):
                _check_arguments(task, copy, 0 if copy.get("immutable") else received)
                copy["args"], copy["kwargs"] = arguments(task, copy)
    return copy


def _members(tasks: Any, app: Any, received: int | None) -> Any:
    if isinstance(tasks, dict):
        return checked_copy(tasks, app, received)
    return [checked_copy(task, app, received) for task in tasks]


def _check_options(name: str, options: Mapping[str, Any], amqp: Any) -> None:
    if not isinstance(options.get("priority") or 0, int):
        raise TypeError(f"the priority of task {name} is not an integer")
    if not isinstance(options.get("task_id") or "", str):
        raise TypeError(f"the task_id of task {name} is not a text")
    if isinstance(queue := options.get("queue"), str):
        amqp.router.expand_destination(queue)
    if times := {key: options[key] for key in ("countdown", "eta", "expires") if key in options}:
        try:
            amqp.as_task_v2("", name, **times)
        except (TypeError, AttributeError) as error:
            raise TypeError(f"task {name}: countdown takes seconds, and eta a datetime") from error


def _check_arguments(task: Any, signature: Any, received: int | None) -> None:
    if type(task).apply_async is not Task.apply_async:  # its class can add or convert arguments
        return
    if received is not None and task.typing and (check := getattr(task, "__header__", None)):
        check(*[None] * received, *signature["args"], **signature["kwargs"])


def arguments(task: Any, signature: Mapping[str, Any]) -> tuple[Any, Any]:
    """Return the arguments as Celery would send them, which dumps the models of a pydantic task."""
    given = signature["args"], signature["kwargs"]
    if dump := getattr(task, "_dump_pydantic_arguments", None):
        load_rows(given)
        given = dump(*given)
    return given
