"""Reads stored messages as signatures, for the test helpers."""

from collections.abc import Iterable, Iterator
from typing import Any

from celery import Signature
from celery.utils.functional import maybe_list
from kombu.compression import decompress
from kombu.serialization import loads

from .._event import Event
from .messages import CONTENT_TYPE, Data, body_of, call_options, decode, encode
from .signatures import arguments


def tasks_of(events: Iterable[Event]) -> list[Data]:
    """Return the single tasks of the events, with those that follow them or are linked to them."""
    found: dict[object, Data] = {}
    for event in events:
        if event.content_type != CONTENT_TYPE or event.type == "celery.chord_unlock":
            continue
        stored = decode(event.payload)
        if "backend" in stored.get("postrider", ()):
            continue
        sent = _signature(event.type, stored["postrider"]) if "postrider" in stored else stored
        for place, task in _tasks_in(sent, (object(),)):
            found.pop(place, None)
            found[place] = task
    return list(found.values())


def _signature(name: str, record: Data) -> Data:
    if "eager" in record:
        return dict(record["eager"])
    message = record["publish"][0]
    options, body = message["options"], body_of(message)
    if compression := options["headers"].get("compression"):
        body = decompress(body, compression)
    body = loads(body, options["content_type"], options["content_encoding"], accept=[options["content_type"]])
    args, kwargs, workflow = (body["args"], body["kwargs"], body) if isinstance(body, dict) else body
    found = {
        "task_id": options["correlation_id"],
        "reply_to": options["reply_to"],
        "queue": message["declare"][-1]["name"] if message["declare"] else None,
        "link": workflow["callbacks"],
        "link_error": workflow["errbacks"],
        "chain": workflow.get("chain"),
        "chord": workflow["chord"],
    }
    given = {option: value for option, value in found.items() if value} | record["call"]
    return dict(Signature(name, options=given), args=list(args), kwargs=kwargs)


def _tasks_in(signature: Data, place: tuple[object, ...]) -> Iterator[tuple[object, Data]]:
    """Yield each task with its place in the workflow. All members of a chord carry the same body."""
    kind, parts, options = signature.get("subtask_type"), signature["kwargs"], signature["options"]
    inner = []
    if kind == "chord":
        inner = [*maybe_list(parts["header"]), parts["body"]]
    elif kind in ("chain", "group"):
        inner = maybe_list(parts["tasks"])
    else:
        yield (len(place) > 1 and options.get("task_id")) or place, signature
    following = *(maybe_list(options.get("link")) or ()), *reversed(options.get("chain") or ())
    for number, each in enumerate((*inner, *following)):
        yield from _tasks_in(each, (*place, number))
    if body := options.get("chord"):
        yield from _tasks_in(body, (options.get("group_id"), "body"))


def matches(stored: Data, wanted: Any) -> bool:
    """Compare with a name, a task, or a signature's name, arguments and the options that it has."""
    if not isinstance(wanted, Signature):
        return bool(stored["task"] == (wanted if isinstance(wanted, str) else wanted.name))
    if wanted.subtask_type in ("chain", "group", "chord"):
        raise TypeError(f"a {wanted.subtask_type} cannot be compared (hint: assert each of its tasks)")
    args, kwargs = arguments(wanted.app.tasks.get(wanted.task), wanted)
    options = call_options(wanted.options)  # without the links, which are listed themselves
    if errbacks := maybe_list(wanted.options.get("link_error")):
        options["link_error"] = errbacks
    has = {**stored["options"], "link_error": maybe_list(stored["options"].get("link_error"))}
    same_options = all(_same(has.get(name), value) for name, value in options.items())
    return same_options and _same(
        (stored["task"], list(stored["args"]), stored["kwargs"]), (wanted.task, list(args), kwargs)
    )


def _same(stored: object, wanted: object) -> bool:
    try:
        return bool(decode(encode(stored)) == decode(encode(wanted)))
    except TypeError:  # the task has another serializer
        return stored == wanted
