"""The rules of an event. They are those of the Go writer, checked in the same order."""

import json
import re
from collections.abc import Mapping
from datetime import UTC, datetime
from uuid import UUID

from ._errors import ValidationError
from ._event import Event
from ._warn import warn

# A protocol or a broker gives these header names a meaning of its own.
_RESERVED = {
    name: owner
    for owner, names in {
        "HTTP": "authorization connection content-encoding content-length content-type cookie date "
        "expect host keep-alive te trailer transfer-encoding upgrade user-agent",
        "NATS": "status",
        "RabbitMQ": "cc bcc x-delay x-death x-delivery-count x-match",
        "the debezium format": "id",
    }.items()
    for name in names.split()
}
_RESERVED_PREFIXES = {
    "ce-": "CloudEvents",
    "ce_": "CloudEvents",
    "cloudevents": "CloudEvents",
    "postrider": "Postrider",
    "nats-": "NATS",
    "x-first-death-": "RabbitMQ",
    "x-last-death-": "RabbitMQ",
    "x-stream-": "RabbitMQ",
    "aws.": "SNS and SQS",
    "amazon.": "SNS and SQS",
    "goog": "Pub/Sub",
    "proxy-": "HTTP",
    "webhook-": "webhooks",
    "_watermill": "the watermill format",
}
_RESERVED_PREFIX = re.compile("|".join(map(re.escape, _RESERVED_PREFIXES)))
_TOKEN = re.compile(r"[0-9A-Za-z!#$%&'*+\-.^_`|~]+")
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_SURROGATE = re.compile(r"[\ud800-\udfff]")
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_NONE = re.compile(r"(?<![A-Za-z0-9])None(?![A-Za-z0-9])")
_UNSAVED = "(hint: flush or save a new object before you read its id)"
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_END = datetime.max.replace(tzinfo=UTC)


def check(e: Event, index: int, max_payload: int, max_headers: int) -> None:
    """Raise ValidationError for the first rule that the event breaks."""
    if e.topic == "":
        raise ValidationError("topic", "empty", index)
    try:  # one test clears the usual texts at once
        texts = "".join((e.topic, e.key, e.type, e.content_type))
        usual = len(texts) <= 255 and texts.isascii() and texts.isprintable()
    except TypeError:
        usual = False
    if not usual:
        if problem := text_problem(e.topic, 255):
            raise ValidationError("topic", problem, index)
        if problem := text_problem(e.key, 1024):
            raise ValidationError("key", f"{problem} {_UNSAVED}" if e.key is None else problem, index)
        if problem := line_problem(e.type, 255):
            raise ValidationError("type", problem, index)
    if e.payload is not None:
        if not isinstance(e.payload, bytes):
            raise ValidationError("payload", _wrong_type(e.payload, "bytes or None"), index)
        if len(e.payload) > max_payload:
            raise ValidationError("payload", _too_long(len(e.payload), max_payload), index)
    if not usual and (problem := line_problem(e.content_type, 255)):
        raise ValidationError("content_type", problem, index)
    if e.schema_version != 0 and (problem := _number_problem(e.schema_version, 2**31 - 1)):
        raise ValidationError("schema_version", problem, index)
    if e.subject_version != 0 and (problem := _number_problem(e.subject_version, 2**63 - 1)):
        raise ValidationError("subject_version", problem, index)
    if e.available_at is not None and (problem := _time_problem(e.available_at)):
        raise ValidationError("available_at", problem, index)
    if e.headers:
        _check_headers(e.headers, index, max_headers)
    if "None" in e.key and _NONE.search(e.key):
        warn(f'a key contains "None", so the event is not ordered with others of its object {_UNSAVED}')


def given_id(id: str | UUID, index: int) -> str | None:
    """Return the caller's id in lower case. The nil UUID means that there is none."""
    text = str(id).lower()
    if not _UUID.fullmatch(text):
        raise ValidationError("id", "not a uuid of 36 characters", index)
    return text if text.strip("0-") else None


def text_problem(text: object, limit: int) -> str | None:
    """Say why a text column of `limit` bytes cannot hold the text."""
    if not isinstance(text, str):
        return _wrong_type(text, "str")
    if len(text) > limit or not text.isascii():
        if size(text) > limit:
            return _too_long(size(text), limit)
        if _SURROGATE.search(text):
            return "not UTF-8"
    return "contains NUL" if "\0" in text else None


def line_problem(text: str, limit: int) -> str | None:
    """Like text_problem, for a text that protocols put into a header line."""
    if problem := text_problem(text, limit):
        return problem
    return "contains a control character" if not text.isprintable() and _CONTROL.search(text) else None


def _number_problem(number: object, limit: int) -> str | None:
    if not isinstance(number, int) or isinstance(number, bool):
        return _wrong_type(number, "int")
    return None if 0 <= number <= limit else f"{number} is not between 0 and {limit}"


def _time_problem(at: object) -> str | None:
    if not isinstance(at, datetime):
        return _wrong_type(at, "datetime")
    if at.utcoffset() is None:
        return "has no time zone"
    return None if _EPOCH <= at <= _END else "year in UTC is not between 1970 and 9999"


def _check_headers(headers: Mapping[str, str], index: int, limit: int) -> None:
    if not isinstance(headers, Mapping) or not all(
        isinstance(name, str) and isinstance(value, str) for name, value in headers.items()
    ):
        raise ValidationError("headers", "not a mapping of str to str", index)
    if (total := header_bytes(headers)) > limit:
        reason = f"{total} bytes of names and values, at most {limit} are allowed"
        raise ValidationError("headers", reason, index)
    seen = set()
    for name, value in headers.items():
        problem = header_problem(name, value)
        if not problem and name.lower() in seen:
            problem = "another header differs only in case"
        if problem:
            raise ValidationError(f"headers[{json.dumps(name)}]", problem, index)
        seen.add(name.lower())


def header_problem(name: str, value: str) -> str | None:
    """Say why an event cannot have the header."""
    if not name:
        return "empty name"
    if not _TOKEN.fullmatch(name):
        return "name is not an HTTP token (letters, digits and !#$%&'*+-.^_`|~)"
    if owner := _RESERVED.get(name.lower()):
        return f"name is reserved by {owner}"
    if prefix := _RESERVED_PREFIX.match(name.lower()):
        return f"prefix {prefix[0]} is reserved by {_RESERVED_PREFIXES[prefix[0]]}"
    if not value.isascii() and _SURROGATE.search(value):
        return "value is not UTF-8"
    if "\0" in value or "\r" in value or "\n" in value:
        return "value contains NUL, CR or LF"
    return None


def header_bytes(headers: Mapping[str, str]) -> int:
    return size("".join(headers) + "".join(headers.values()))


def size(text: str) -> int:
    return len(text.encode(errors="surrogatepass"))


def _too_long(length: int, limit: int) -> str:
    return f"{length} bytes, at most {limit} are allowed"


def _wrong_type(value: object, wanted: str) -> str:
    return f"must be {wanted}, not {type(value).__name__}"
