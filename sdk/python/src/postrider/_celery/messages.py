"""The stored form of Celery's messages.

An event's payload is a JSON object, whose member "postrider" is a record with these members:

    publish        The messages of one task, each with its body, options and declarations. The task's
                   own is first, and Celery's monitoring event "task-sent" can follow.
    call           The options that the task was called with.
    from_handover  True if the call's `countdown` and `expires` count from the handover.
    backend        In place of those three: a method of the result backend, and its arguments.
    app, broker    The name and the broker of the sending application.
    namespace      Its transport options that separate applications on one broker.
    eager          Alone: the signature of a task that `enqueue` ran in eager mode, for the test helpers.

A payload without that member is a bare signature, which old events can still have.
"""

import re
from base64 import b64decode, b64encode
from collections.abc import Mapping
from typing import Any

import kombu
from kombu.compression import compress
from kombu.serialization import dumps
from kombu.utils import json

CONTENT_TYPE = "application/vnd.celery.signature+json"
DELAY = re.compile(r"^([01]\.){28}")  # for a quorum queue, Celery puts these bits before the routing key

Data = dict[str, Any]

_OPTIONS_OF_AN_ATTEMPT = {"retry", "retry_policy", "timeout", "confirm_timeout"}
_OPTIONS_IN_THE_BODY = {"args", "kwargs", "chain", "chord", "link", "link_error"}
_NAMESPACE = "global_keyprefix", "queue_name_prefix", "master_name", "region"
_OBJECTS = {"connection", "producer", "publisher", "result_cls", "router", "task_type"}


def encode(data: object) -> bytes:
    return str(json.dumps(data, separators=(",", ":"))).encode()


def decode(payload: bytes | None) -> Any:
    return json.loads(payload or b"")


def payload_of(record: Data) -> bytes:
    return encode({"postrider": record})


def broker_of(connection: Any) -> str:
    """Identify a broker without its credentials, and without connecting."""
    info = connection.info()  # which has the defaults that a connection fills in when it is opened
    host = str(info["hostname"]).rpartition("@")[2].partition("?")[0]  # some transports keep a URL here
    host = host.replace("localhost", "127.0.0.1")
    return f"{connection.transport.driver_type}://{host}:{info['port'] or ''}/{info['virtual_host']}"


def namespace_of(connection: Any) -> Data:
    """Return the transport options with which one address leads to different queues."""
    options = connection.transport_options
    return {name: str(options[name]) for name in _NAMESPACE if options.get(name)}


def refuse_pickle(message: Data, task: str) -> None:
    if message["options"]["content_type"] == "application/x-python-serialize":
        raise ValueError(pickle_problem(f"task {task}"))


def pickle_problem(subject: str) -> str:
    return (
        f"{subject} has the serializer pickle, with which anyone who can write to the outbox can run "
        'code on your workers (hint: use serializer="json", or install(app, allow_pickle=True))'
    )


def call_options(options: Mapping[str, Any]) -> Data:
    """Return the options that can be stored, apart from those that the message's body has."""
    kept = {}
    for name, value in options.items():
        if value is None or name in _OPTIONS_IN_THE_BODY or name in _OBJECTS:
            continue
        try:
            kept[name] = value if isinstance(value, str | int | float) else decode(encode(_name(value)))
        except TypeError, ValueError:  # such as a retry policy with exception classes
            continue
    return kept


class Recorder(kombu.Producer):  # type: ignore[misc]
    """A producer that keeps what it is asked to publish. Its connection is never opened."""

    def __init__(self, connection: Any) -> None:
        super().__init__(connection, auto_declare=False)
        self.messages: list[Data] = []
        self.reply_queues: list[Any] = []
        self.queue = ""  # of the first message

    def publish(self, body: Any, **given: Any) -> None:
        options = {name: _name(value) for name, value in given.items() if name not in _OPTIONS_OF_AN_ATTEMPT}
        headers = options["headers"] = dict(options.get("headers") or {})
        serializer = options.pop("serializer", None)
        if not options.get("content_type"):
            options["content_type"], options["content_encoding"], body = dumps(body, serializer)
        if compression := options.pop("compression", None):
            body, headers["compression"] = compress(body, compression)
        declared = list(options.pop("declare", None) or ())
        if not self.messages:
            self.queue = _queue_of(declared, options)
        entities = *self.reply_queues, *declared
        stored = {"text": body} if isinstance(body, str) else {"base64": b64encode(body).decode()}
        declare = [_without_none(entity.as_dict(recurse=True)) for entity in entities]
        self.messages.append({**stored, "options": options, "declare": declare})


def _queue_of(declared: list[Any], options: Data) -> str:
    """Return the name of a message's queue, or what comes closest to it."""
    queues = [entity.name for entity in declared if isinstance(entity, kombu.Queue)]
    routing_key = DELAY.sub("", options.get("routing_key") or "")
    return str(queues[0] if queues else routing_key or options.get("exchange") or "")


def _name(value: Any) -> Any:
    return value.name if isinstance(value, kombu.Exchange | kombu.Queue) else value


def _without_none(fields: Data) -> Data:
    return {name: value for name, value in fields.items() if value is not None}


def body_of(message: Data) -> Any:
    return message["text"] if "text" in message else b64decode(message["base64"])


def entity_of(fields: Data) -> Any:
    """Return the exchange, queue or binding of a stored declaration."""
    if "type" in fields:
        return kombu.Exchange(**fields)
    fields = {**fields, "exchange": fields.get("exchange") and entity_of(fields["exchange"])}
    if "name" not in fields:
        return kombu.binding(**fields)
    return kombu.Queue(**{**fields, "bindings": list(map(entity_of, fields.get("bindings", ())))})
