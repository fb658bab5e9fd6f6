"""The decoder of the formats "cloudevents" and "structured". It follows Go's wire.Decode."""

import base64
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from ._errors import DecodeError
from ._validate import text_problem

_REQUIRED = {"specversion", "id", "source", "type"}
_TRACE = ("traceparent", "tracestate")
_EXTENSIONS = ("generation", "dataschemaversion", "subjectversion", "outboxtopic")
_ATTRIBUTES = {*_REQUIRED, *_TRACE, *_EXTENSIONS, "subject", "time"}
_MODE = "postrider-content-mode"
# fromisoformat takes more than RFC 3339 does, such as the hour 24.
_TIME = re.compile(r"\d{4}-\d\d-\d\dT([01]\d|2[0-3]):\d\d:\d\d([.,]\d+)?(Z|[+-]\d\d:\d\d)", re.ASCII)
_SPACE = r"[ \t\r\n]*"
_OPEN, _COLON = re.compile(_SPACE + r"\{"), re.compile(f"{_SPACE}:({_SPACE})")
_NAME, _END = re.compile(_SPACE + '(?=")'), re.compile(_SPACE + "([,}])")


@dataclass(frozen=True, slots=True, kw_only=True)
class Received:
    """A received event."""

    id: str
    """The event's identity. It is the same in each redelivery and replay."""
    source: str = ""
    topic: str = ""
    """Where the message came from: a Kafka topic, a NATS subject, or the `topic` that you passed."""
    key: str = ""
    type: str = ""
    """The event's type, or its topic if the writer gave no type."""
    payload: bytes | None = None
    """The bytes that were written. None is a tombstone."""
    content_type: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)
    """The writer's headers, with `traceparent` if there was a trace."""
    schema_version: int = 0
    subject_version: int = 0
    created: datetime | None = None
    """When the event was written, in UTC."""
    generation: int = 0
    """How often an operator has replayed the event."""
    attempt: int = field(default=0, compare=False)
    """The number of this attempt, from 1. It is 0 unless a Relay calls the handler."""
    last_attempt: bool = field(default=False, compare=False)
    """Whether that Relay gives the event up if this attempt fails."""

    def json(self) -> Any:
        """Parse the payload. A tombstone gives None."""
        return None if self.payload is None else json.loads(self.payload)


def decode(headers: Mapping[str, str], content_type: str, body: bytes | None, *, topic: str = "") -> Received:
    """Decode a message whose attributes are plain text in headers that begin with "ce-".

    Use it for a broker that has no `from_` function. It raises DecodeError for a foreign message.
    """
    known, own = {}, {}
    for name, value in headers.items():
        if name[:3].lower() == "ce-" and name[3:].lower() in _ATTRIBUTES:
            known[name[3:].lower()] = value
        else:
            own[name] = value
    if content_type.partition(";")[0].strip().lower() == "application/cloudevents+json":
        # The writer's payload can itself be an envelope. The headers then describe another event.
        binary = known.keys() >= _REQUIRED and own.get(_MODE) != "structured"
        try:
            envelope = _structured(own, body or b"", topic)
            if not binary or _repeats(known, envelope):
                return envelope
        except DecodeError:
            if not binary:
                raise
    return _event(known, own, content_type, body or (b"" if content_type else None), topic)


def _event(
    known: dict[str, str], own: dict[str, str], content_type: str, payload: bytes | None, topic: str
) -> Received:
    if known.get("specversion") != "1.0" or not known.get("id"):
        raise DecodeError("the message is not a CloudEvent of version 1.0 with an id")
    if problem := text_problem(known["id"], 1024):
        raise DecodeError(f"an inbox cannot hold the message's id: {problem}")
    return Received(
        id=known["id"],
        source=known.get("source", ""),
        topic=topic or own.get("postrider-topic", ""),
        key=known.get("subject", ""),
        type=known.get("type", ""),
        payload=payload,
        content_type=content_type,
        headers=own | {name: known[name] for name in _TRACE if name in known and not own.get(name)},
        schema_version=_number(known.get("dataschemaversion", ""), 32),
        subject_version=_number(known.get("subjectversion", ""), 64),
        created=_time(known.get("time", "")),
        generation=_number(known.get("generation", ""), 32),
    )


def _repeats(known: dict[str, str], e: Received) -> bool:
    """Say whether the attributes in the headers describe the envelope's event."""
    return (
        (known["id"], known["source"], known["type"]) == (e.id, e.source, e.type)
        and known.get("subject", e.key) == e.key
        and _time(known.get("time", "")) in (None, e.created)
    )


def _structured(headers: dict[str, str], body: bytes, topic: str) -> Received:
    own = {name: value for name, value in headers.items() if (name, value) != (_MODE, "structured")}
    known, content_type, payload = {}, "", None
    try:
        for name, raw, value in _members(text_of(body)):
            if name == "data":
                payload = raw.encode(errors="surrogateescape")
            elif name == "data_base64":
                payload = from_base64("" if value is None else value)
            elif name == "datacontenttype":
                content_type = "" + (content_type if value is None else value)  # fails for a number too
            elif value is not None and not isinstance(value, dict | list):
                text = value if isinstance(value, str) else raw.strip()
                if name.lower() in _ATTRIBUTES:
                    known[name.lower()] = text
                else:
                    own["ce-" + name] = text
    except ValueError, TypeError, RecursionError:
        raise DecodeError(f"the body of {len(body)} bytes is not a CloudEvents envelope") from None
    return _event(known, own, content_type, payload, topic)


def _refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is not JSON")


# The values of numbers are not needed, and int would refuse a very long one.
_parse = json.JSONDecoder(parse_int=float, parse_constant=_refuse_constant).raw_decode


def _members(text: str) -> Iterator[tuple[str, str, Any]]:
    """Yield the name, the exact text and the value of each member of a JSON object.

    The text includes the blanks around the value, because a payload arrives byte for byte.
    """

    def expect(pattern: re.Pattern[str], at: int) -> re.Match[str]:
        if match := pattern.match(text, at):
            return match
        raise ValueError("not one JSON object")

    end = expect(_OPEN, 0)
    while not end[0].endswith("}"):
        name, at = _parse(text, expect(_NAME, end.end()).end())
        colon = expect(_COLON, at)
        value, at = _parse(text, colon.end())
        end = expect(_END, at)
        yield name, text[colon.start(1) : end.start(1)], value
    if text[end.end() :].strip():
        raise ValueError("not one JSON object")


def text_of(data: bytes) -> str:
    """Decode UTF-8 without losing the bytes that are not valid."""
    return data.decode(errors="surrogateescape")


def from_base64(text: str) -> bytes:
    return base64.b64decode(re.sub("[\r\n]", "", text), validate=True)


def _number(text: str, bits: int) -> int:
    match = re.fullmatch("([+-]?)0*([0-9]{1,19})", text)
    number = int(match[1] + match[2]) if match else 0
    return number if -(1 << bits - 1) <= number < 1 << bits - 1 else 0


def _time(text: str) -> datetime | None:
    if not _TIME.fullmatch(text):
        return None
    try:
        return datetime.fromisoformat(text).astimezone(UTC)
    except ValueError, OverflowError:
        return None
