"""Hands stored events to Celery's broker and result backend."""

import struct
import threading
from collections.abc import Sequence
from datetime import datetime, timedelta, timezone
from traceback import walk_tb
from typing import Any

from amqp.exceptions import FrameSyntaxError, PreconditionFailed
from celery import Signature
from celery.result import result_from_tuple
from kombu.exceptions import EncodeError

from .._errors import RetryLaterError
from .._failure import causes
from .._wire import Received
from .messages import Data, body_of, broker_of, decode, entity_of, namespace_of, refuse_pickle
from .options import options_of
from .scope import Block, Call, entered

# Transports and result backends have too many exceptions to list, so any other of theirs is an outage.
_FAULTS_OF_A_TASK = TypeError, ValueError, KeyError, NotImplementedError, EncodeError, struct.error
_REFUSALS = PreconditionFailed, FrameSyntaxError  # such as a message's size, or a header's type
_CLIENTS = "kombu.", "celery.backends."


class Forwarder:
    def __init__(self, apps: Sequence[Any]) -> None:
        self._apps = apps
        self._brokers = [(app, broker_of(app.connection_for_write())) for app in apps]
        self._namespaces = [(app, namespace_of(app.connection_for_write())) for app in apps]
        self._import_lock, self._has_tasks = threading.Lock(), False
        for app in apps:
            _require_confirms(app)

    def send(self, event: Received) -> None:
        stored = decode(event.payload)
        if "postrider" not in stored:
            self._send_signature(stored, event)
            return
        record = stored["postrider"]
        if "eager" in record:  # the task has run
            return
        app = self._app_for(record)
        if not options_of(app).allow_pickle:
            for message in record.get("publish", ()):
                refuse_pickle(message, event.type)
        try:
            perform(app, record)
        except Exception as error:
            if _is_fault_of_task(error):
                raise
            raise RetryLaterError(f"Celery cannot send task {event.type}") from error

    def _app_for(self, record: Data) -> Any:
        """Either of the name and the broker's address can differ from the sender's, but not both."""
        name, broker = record.get("app"), record.get("broker")
        apps = self._apps_in_namespace(record)
        same_broker = [app for app, own in self._brokers if own == broker and app in apps]
        for app in *same_broker, *apps:
            if "app" in record and app.main == name:
                return app
        if same_broker or not name or not apps[0].main:
            return (same_broker or apps)[0]
        raise RetryLaterError(
            f"the task is from the Celery application {name!r}, which has the broker {broker} "
            "(hint: pass that application to forward too)"
        )

    def _apps_in_namespace(self, record: Data) -> Sequence[Any]:
        namespace = record.get("namespace", {})
        if apps := [app for app, own in self._namespaces if own == namespace]:
            return apps
        if not namespace and "app" not in record:  # the caller of enqueue needs no settings of the broker
            return self._apps
        raise RetryLaterError(
            f"the task is from a Celery application with other broker_transport_options, {namespace} "
            "(hint: pass that application to forward too)"
        )

    def _send_signature(self, stored: Data, event: Received) -> None:
        """Send the event of an earlier release. Its task's options, such as the queue, are in the code."""
        app = self._apps[0]
        self._import_tasks(app)
        try:
            with entered(Block(None)):
                Signature.from_dict(stored, app=app).apply_async()
        except Exception as error:
            if _is_fault_of_task(error) or not _is_from_client(error):  # a Task class can refuse a call
                raise
            raise RetryLaterError(f"Celery cannot send task {event.type}") from error

    def _import_tasks(self, app: Any) -> None:
        with self._import_lock:
            try:
                if not self._has_tasks:
                    app.loader.import_default_modules()
            except Exception as error:
                raise RetryLaterError(
                    "an event of an earlier release needs the task modules, which cannot be imported"
                ) from error
            self._has_tasks = True


def _is_fault_of_task(error: Exception) -> bool:
    return isinstance(error, _FAULTS_OF_A_TASK) or any(
        isinstance(cause, _REFUSALS) for cause in causes(error)
    )


def _is_from_client(error: Exception) -> bool:
    frames = (frame for cause in causes(error) for frame, _ in walk_tb(cause.__traceback__))
    return any(
        frame.f_globals.get("__name__", "").startswith(_CLIENTS)
        or frame.f_code.co_name == "send_task_message"
        for frame in frames
    )


def _require_confirms(app: Any) -> None:
    """Without confirmations, a publish succeeds even if RabbitMQ never stores the message."""
    if app.connection_for_write().transport.driver_type != "amqp":
        return
    app.conf.broker_transport_options["confirm_publish"] = True
    if hasattr(app, "_postrider_connection"):  # storing a task can create the pools, without publishing
        app._pool = app.amqp._producer_pool = None
    if not app.producer_pool.connections.connection.transport_options.get("confirm_publish"):
        raise ValueError(
            "the Celery application already publishes without confirmations "
            '(hint: put "confirm_publish": True into its broker_transport_options)'
        )


def perform(app: Any, record: Data) -> None:
    """Do what Celery would have done in the caller."""
    match record:
        case {"publish": messages}:
            if record.get("from_handover"):
                _restart_clocks(messages[0]["options"]["headers"], record["call"])
            _publish(app, messages)
        case {"backend": ["set_chord_size", group_id, size]}:
            app.backend.ensure_chords_allowed()
            app.backend.set_chord_size(group_id, size)
        case {"backend": ["apply_chord", group_id, members]}:
            app.backend.ensure_chords_allowed()
            app.backend.apply_chord((group_id, [_result(each, app) for each in members]), None)
        case {"backend": ["save_group", group_id, group]}:
            app.backend.ensure_chords_allowed()
            app.backend.save_group(group_id, _result(group, app))
        case _:
            raise RetryLaterError("the event is from a later release (hint: upgrade the forwarder)")


def _result(stored: Any, app: Any) -> Any:
    with entered(Call(app)):  # the results of a call do not subscribe
        return result_from_tuple(stored, app)


def _restart_clocks(headers: Data, call: Data) -> None:
    for option, header in ("countdown", "eta"), ("expires", "expires"):
        if headers.get(header) and isinstance(seconds := call.get(option), int | float) and seconds:
            headers[header] = (datetime.now(timezone.utc) + timedelta(seconds=seconds)).isoformat()


def _publish(app: Any, messages: list[Data]) -> None:
    retry, policy = app.conf.task_publish_retry, dict(app.conf.task_publish_retry_policy)
    with app.producer_or_acquire() as producer, producer.connection._reraise_as_library_errors():
        for message in messages:
            declare = list(map(entity_of, message["declare"]))
            producer.publish(
                body_of(message), declare=declare, retry=retry, retry_policy=policy, **message["options"]
            )
