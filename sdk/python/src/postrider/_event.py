"""Events and their ids."""

import json
import os
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import KW_ONLY, dataclass
from datetime import datetime
from functools import partial
from typing import Any, Protocol
from uuid import UUID

from ._values import driver_value, plain_value

JSON = "application/json"

# NaN and Infinity are refused: they are not JSON, and consumers could not parse them.
_new_encoder = partial(json.JSONEncoder, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
_encoder = _new_encoder(default=plain_value)
_chunks: Callable[[object, int], Iterable[str]]
try:
    # JSONEncoder builds this C encoder anew for each value, which takes as long as a small payload.
    from _json import encode_basestring, make_encoder

    _chunks = make_encoder(None, _encoder.default, encode_basestring, None, ":", ",", False, False, False)
except ImportError, TypeError:
    _chunks = lambda value, _: _encoder.iterencode(value)  # noqa: E731


def to_json(value: object, default: Callable[[Any], object] | None = None) -> str:
    if default:
        return _new_encoder(default=partial(plain_value, default=default)).encode(value)
    return "".join(_chunks(value, 0))


class _ObjectId(Protocol):
    """PyMongo's ObjectId, which need not be installed."""

    @property
    def generation_time(self) -> datetime: ...


@dataclass(slots=True)
class Event:
    """An event to write. Only the topic and the payload are required."""

    topic: str
    """The logical stream, 1 to 255 bytes. The relay's routes map it to a destination."""
    payload: bytes | None
    """The body, delivered byte for byte. None is a tombstone."""
    _: KW_ONLY
    key: str = ""
    """Events with the same topic and key are delivered in order. At most 1,024 bytes."""
    type: str = ""
    """What happened, such as "order.placed". At most 255 bytes."""
    headers: Mapping[str, str] | None = None
    content_type: str = JSON
    id: str | UUID | None = None
    """A UUID. By default, each write makes a new one."""
    schema_version: int = 0
    """The version of the payload's schema, or 0 for none."""
    subject_version: int = 0
    """The version of the changed entity, or 0 for none."""
    available_at: datetime | None = None
    """The earliest time of delivery. It must have a time zone."""

    @classmethod
    def json(
        cls,
        topic: str,
        value: object,
        *,
        key: str | int | UUID | _ObjectId = "",
        type: str = "",
        headers: Mapping[str, str] | None = None,
        id: str | UUID | None = None,
        schema_version: int = 0,
        subject_version: int = 0,
        available_at: datetime | None = None,
        default: Callable[[Any], object] | None = None,
    ) -> Event:
        """Return an event whose payload is `value` in compact JSON.

        Decimals, UUIDs, ObjectIds, dates and times become strings, and dataclasses and pydantic models
        become objects. `default` converts values of other types. The key is stored as text.
        """
        e = cls(topic, to_json(value, default).encode())  # assignments are quicker than keyword arguments
        e.key = key if isinstance(key, str) else key_text(key)
        e.type, e.headers = type, headers
        e.id, e.available_at = id, available_at
        e.schema_version, e.subject_version = schema_version, subject_version
        return e


def key_text(key: object) -> Any:
    """Return an integer, a UUID or an ObjectId as text. Other values are left for the write to refuse."""
    if isinstance(key, int) and not isinstance(key, bool):
        return str(int(key))
    ordinary = driver_value(key) or key
    return str(ordinary) if isinstance(ordinary, UUID) else ordinary


_lock = threading.Lock()
_newest = 0

if hasattr(os, "register_at_fork"):
    # A child process must not inherit the lock from a thread that it does not have.
    os.register_at_fork(before=_lock.acquire, after_in_parent=_lock.release, after_in_child=_lock.release)


def new_id() -> str:
    """Return a UUID of version 7 that is greater than all earlier ones of this process."""
    global _newest
    stamp = (time.time_ns() << 12) // 1_000_000  # 48 bits of milliseconds, 12 of their fraction
    with _lock:
        stamp = _newest = stamp if stamp > _newest else _newest + 1
    t, r = hex(stamp | 1 << 60), os.urandom(8).hex()  # t is "0x1" and 15 digits
    return f"{t[3:11]}-{t[11:15]}-7{t[15:]}-{_VARIANT[r[0]]}{r[1:4]}-{r[4:]}"


_VARIANT = dict(zip("0123456789abcdef", "89ab" * 4, strict=True))
