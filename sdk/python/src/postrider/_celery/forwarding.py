"""Hands stored events to Celery's broker and result backend."""

import threading
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from traceback import walk_tb
from typing import Any

from celery import Signature
from celery.result import result_from_tuple
from celery.utils.time import maybe_iso8601, maybe_make_aware

from .._errors import RetryLaterError
from .._failure import causes
from .._queues import note_topic
from .._tasks import explain
from .._wire import Received
from .messages import DELAY, Data, body_of, broker_of, decode, entity_of, namespace_of, refuse_pickle
from .options import options_of
from .outages import OutageLog, summary
from .refusals import Evidence, blames_task
from .scope import Block, Call, entered

# The relay masks every word that the event contains too, so it gets no text that names one.
_SEE_LOG = "this process lacks the sender's settings or release; see its log"
_CLIENTS = "kombu.", "celery.backends."


class RefusedError(Exception):
    """The broker keeps failing for one task while it accepts others."""


class _OutageError(RetryLaterError):
    def __init__(self, task: str, cause: str) -> None:
        super().__init__(f"Celery cannot send task {task}")
        self.cause = cause


class Forwarder:
    def __init__(self, apps: Sequence[Any]) -> None:
        self._apps = apps
        self._brokers = [(app, broker_of(app.connection_for_write())) for app in apps]
        self._namespaces = [(app, namespace_of(app.connection_for_write())) for app in apps]
        self._import_lock, self._has_tasks = threading.Lock(), False
        self._evidence, self._outages = Evidence(), OutageLog()
        for app in apps:
            _require_confirms(app)
            note_topic(options_of(app).topic)

    def send(self, event: Received) -> None:
        try:
            self._send(event)
        except _OutageError as error:
            self._outages.note(event.type, error.cause)
            explain(error, error.cause)
            raise
        except RetryLaterError as error:
            reason = f": {summary(error.__cause__)}" if error.__cause__ else ""
            self._outages.note(event.type, f"{error}{reason}")
            explain(error, _SEE_LOG)
            raise
        except Exception as error:
            explain(error, summary(error))
            raise

    def _send(self, event: Received) -> None:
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
        self._perform(app, record, event)

    def _perform(self, app: Any, record: Data, event: Received) -> None:
        """Only a failure that is the task's own uses an attempt."""
        queue = id(app), _address_of(record)
        try:
            perform(app, record)
        except RetryLaterError:
            raise
        except Exception as error:
            if blames_task(error):
                raise
            if self._evidence.note_failed(queue, event.id):
                raise RefusedError(summary(error)) from None  # its cause could look like an outage
            raise _OutageError(event.type, summary(error)) from error
        self._evidence.note_accepted(queue, event.id)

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
            if blames_task(error) or not _is_from_client(error):  # a Task class can refuse a call
                raise
            raise _OutageError(event.type, summary(error)) from error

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


def _address_of(record: Data) -> tuple[str, ...]:
    """Return what decides the queues of a task. The result backend has the empty address."""
    if "publish" not in record:
        return ()
    options = record["publish"][0]["options"]
    return options.get("exchange") or "", DELAY.sub("", options.get("routing_key") or "")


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
            _shorten_delay(messages[0]["options"])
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
            headers[header] = (datetime.now(UTC) + timedelta(seconds=seconds)).isoformat()


def _shorten_delay(options: Data) -> None:
    """Ask RabbitMQ to delay a task for a quorum queue only by what is left. Celery never asks for 0 s."""
    eta, bits = options["headers"].get("eta"), DELAY.match(options.get("routing_key") or "")
    if eta and bits:
        left = maybe_make_aware(maybe_iso8601(eta)) - datetime.now(UTC)
        seconds = min(max(int(left.total_seconds()), 1), int(bits[0].replace(".", ""), 2))
        options["routing_key"] = DELAY.sub(".".join(f"{seconds:028b}") + ".", options["routing_key"])


def _publish(app: Any, messages: list[Data]) -> None:
    retry, policy = app.conf.task_publish_retry, dict(app.conf.task_publish_retry_policy)
    with app.producer_or_acquire() as producer, producer.connection._reraise_as_library_errors():
        for message in messages:
            declare = list(map(entity_of, message["declare"]))
            producer.publish(
                body_of(message), declare=declare, retry=retry, retry_policy=policy, **message["options"]
            )
