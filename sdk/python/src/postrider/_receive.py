"""Decoders for the messages of broker clients. Each undoes what its protocol does to an event."""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Protocol
from urllib.parse import unquote

from ._errors import DecodeError, SignatureError
from ._signature import RAW_BODY, length_problem, verifiers, verify
from ._wire import Received, decode, from_base64, text_of

# These headers belong to the connection or to the signature, not to the event.
_HTTP = {
    *("accept-encoding", "authorization", "connection", "content-length", "expect", "host", "user-agent"),
    *("http2-settings", "keep-alive", "proxy-authenticate", "proxy-authorization", "proxy-connection"),
    *("te", "trailer", "transfer-encoding", "upgrade"),
    *("webhook-id", "webhook-signature", "webhook-timestamp"),
}


class Headers(Protocol):
    """The headers of an HTTP request, as any web framework has them."""

    def items(self) -> Iterable[tuple[str, str]]: ...


def from_kafka(record: Any) -> Received:
    """Decode a message of confluent-kafka, or a record of aiokafka or kafka-python."""
    parts = record.topic, record.headers, record.value
    topic, pairs, body = (part() if callable(part) else part for part in parts)
    headers = {_attribute(name, "ce_"): text_of(value or b"") for name, value in pairs or ()}
    content_type = headers.pop("content-type", "")
    return decode(headers, content_type, body, topic=topic)


def from_nats(message: Any) -> Received:
    """Decode a message of nats-py."""
    headers = {name: value for name, value in (message.headers or {}).items() if not name.startswith("Nats-")}
    return _percent_encoded(headers, bytes(message.data), message.subject)


def from_rabbitmq(properties: Any, body: bytes, *, topic: str = "") -> Received:
    """Decode the properties and the body from pika. With aio-pika, pass `message, message.body`."""
    headers = {
        _attribute(_attribute(_text(name), "cloudEvents_"), "cloudEvents:"): _text(value)
        for name, value in (properties.headers or {}).items()
        if isinstance(value, str | bytes | bytearray)  # the others are the server's, such as x-death
    }
    return decode(headers, properties.content_type or "", body, topic=topic)


def from_sqs(message: Mapping[str, Any], *, topic: str = "") -> Received:
    """Decode a message from boto3's receive_message, or a record of a Lambda event.

    Receive with `MessageAttributeNames=["All"]`. A notification of SNS is unwrapped.
    """
    text = message["Body"] if "Body" in message else message["body"]
    given = message.get("MessageAttributes") or message.get("messageAttributes") or {}
    attributes = {name: a.get("StringValue") or a.get("stringValue") or "" for name, a in given.items()}
    try:
        if not attributes and (notification := json.loads(text)).get("Type") == "Notification":
            text = notification["Message"]
            attributes = {name: a["Value"] for name, a in notification.get("MessageAttributes", {}).items()}
        encoding = attributes.pop("postrider-body", "")
        overflow = json.loads(attributes.pop("postrider-headers", "{}"))
        headers = {name: "" + value for name, value in (overflow | attributes).items()}  # only texts
        plain = {"": text.encode(), "empty": b"", "null": None}
        body = from_base64(text) if encoding == "base64" else plain[encoding]
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        hint = '(hint: receive with MessageAttributeNames=["All"])'
        raise DecodeError(f"the message is not in Postrider's layout for SQS {hint}") from None
    content_type = headers.pop("content-type", "")
    return decode(headers, content_type, body, topic=topic)


def from_webhook(
    headers: Headers, body: bytes | None, *, secret: str | bytes = "", unsigned: bool = False, topic: str = ""
) -> Received:
    """Verify the signature of a request and decode it. This needs the package standardwebhooks.

    `body` must be the raw bytes. During a rotation, separate the secrets with whitespace.
    SignatureError means that the request must be refused. `unsigned=True` instead of a secret
    accepts every request, for a receiver that authenticates the relay in another way.
    """
    candidates = verifiers(secret, unsigned)
    body = b"" if body is None else body
    if not isinstance(body, bytes | bytearray | memoryview | str):
        raise TypeError(f"the body is a {type(body).__name__} {RAW_BODY}")
    lower = {name.lower(): value for name, value in headers.items()}
    if not unsigned:
        verify(lower, body, candidates)
    elif not body and (problem := length_problem(lower, body)):
        raise ValueError(problem)
    _restore_dropped(lower)
    event = _percent_encoded({name: value for name, value in lower.items() if name not in _HTTP}, body, topic)
    signed_id = _unquote(lower.get("webhook-id", ""))
    if signed_id == f"{event.source} {event.id}":  # from `postrider consume`; the inbox claims this form
        return replace(event, headers={**event.headers, "webhook-id": signed_id})
    # The signature does not cover ce-id. With another id, a captured request would pass the inbox.
    if not unsigned and event.id != signed_id:
        raise SignatureError("the event's id is not the webhook-id that is signed")
    return event


def _restore_dropped(headers: dict[str, str]) -> None:
    """Unpack the relay's copies of the headers that servers drop for their names, such as tenant_id."""
    for copy in headers.pop("x-postrider-headers", "").split("&"):
        name, found, value = copy.partition("=")
        name = _unquote(name).lower()
        if found and re.search("[^a-z0-9-]", name):
            headers[name] = value
            headers["postrider-encoded"] = f"{headers.get('postrider-encoded', '')},{name}"


def _percent_encoded(given: Mapping[str, str], body: bytes, topic: str) -> Received:
    """Decode a message of NATS or HTTP, where attributes and some headers are percent-encoded."""
    listed = next((value for name, value in given.items() if name.lower() == "postrider-encoded"), "")
    encoded = {name.strip() for name in listed.lower().split(",")}
    headers, content_type = {}, ""
    for name, value in given.items():
        lower = name.lower()
        if lower.startswith("ce-"):
            headers[lower] = _unquote(value)
        elif lower == "content-type":
            content_type = _unquote(value) if lower in encoded else value
        elif lower != "postrider-encoded":
            headers[name] = _unquote(value) if lower in encoded else value
    if "ce-specversion" in headers:
        if headers.get("ce-datacontenttype") == content_type:
            del headers["ce-datacontenttype"]
        content_type = content_type or headers.get("ce-datacontenttype", "")
    return decode(headers, content_type, body, topic=topic)


def _attribute(name: str, prefix: str) -> str:
    return "ce-" + name.removeprefix(prefix) if name.startswith(prefix) else name


def _text(value: str | bytes | bytearray) -> str:
    return value if isinstance(value, str) else text_of(bytes(value))


def _unquote(value: str) -> str:
    return unquote(value, errors="surrogateescape")
