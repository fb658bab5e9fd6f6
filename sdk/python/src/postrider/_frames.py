"""The frames in which a relay sends events and gets their outcomes: see docs/internals/handler-stream.md."""

import json
import struct
import threading
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import datetime
from io import FileIO
from typing import Any

from ._queues import without_default_queue
from ._wire import Received

Head = dict[str, Any]

_SIZES = struct.Struct(">II")
_MAX_HEAD, _MAX_BODY = 64 << 20, (1 << 31) - 1
_to_json = json.JSONEncoder(separators=(",", ":")).encode
_FIELDS: dict[str, dict[str, type]] = {
    "event": {
        **dict.fromkeys(("call", "id", "source", "topic", "key", "type", "content_type"), str),
        **dict.fromkeys(("created", "subject_version"), str),
        **dict.fromkeys(("schema_version", "generation"), int),
        "headers": dict,
        "tombstone": bool,
    },
    "timeout": {"call": str},
    "output": {},
}


class BrokenFrameError(Exception):
    """The relay's output is not a stream of frames. The message does not quote it."""


def read_frames(chunks: Iterable[bytes]) -> Iterator[tuple[Head, bytes]]:
    """Yield the head and the body of each whole frame."""
    unread = bytearray()
    for chunk in chunks:
        unread += chunk
        while len(unread) >= _SIZES.size:
            head_size, body_size = _SIZES.unpack_from(unread)
            if head_size > _MAX_HEAD or body_size > _MAX_BODY:
                raise BrokenFrameError("impossible sizes")
            body_at = _SIZES.size + head_size
            end = body_at + body_size
            if len(unread) < end:
                break
            frame = _head_of(unread[_SIZES.size : body_at]), bytes(unread[body_at:end])
            del unread[:end]
            yield frame


def _head_of(text: bytearray) -> Head:
    try:
        head: Head = json.loads(text.decode())
        for name, kind in _FIELDS[head["kind"]].items():
            if not isinstance(head[name], kind):
                raise TypeError(name)
    except ValueError, KeyError, TypeError, RecursionError:
        raise BrokenFrameError("its head is not the expected JSON") from None
    return head


def event_of(head: Head, body: bytes) -> Received:
    try:
        return Received(
            id=head["id"],
            source=head["source"],
            topic=head["topic"],
            key=head["key"],
            type=head["type"],
            payload=None if head["tombstone"] else body,
            content_type=head["content_type"],
            headers=without_default_queue(head["topic"], head["headers"]),
            schema_version=head["schema_version"],
            subject_version=int(head["subject_version"]),
            created=datetime.fromisoformat(head["created"]) if head["created"] else None,
            generation=head["generation"],
            attempt=head.get("attempt", 1),
            last_attempt=head.get("last_attempt", False),
        )
    except ValueError:
        raise BrokenFrameError("a wrong version or time") from None


class FrameWriter:
    """Writes to a relay's standard input from any thread.

    No thread waits for another: the one that is writing also takes the frames that come meanwhile.
    """

    def __init__(self, pipe: FileIO) -> None:
        self._pipe = pipe
        self._queued: deque[bytes] = deque()
        self._writing = threading.Lock()

    def queue(self, head: Head) -> None:
        text = _to_json(head).encode()
        self._queued.append(_SIZES.pack(len(text), 0) + text)

    def flush(self) -> None:
        while self._queued and self._writing.acquire(blocking=False):
            try:
                self._write(b"".join([self._queued.popleft() for _ in range(len(self._queued))]))
            finally:
                self._writing.release()

    def send(self, head: Head) -> None:
        self.queue(head)
        self.flush()

    def close(self) -> None:
        with self._writing:  # or a write could reach the next file with this number
            self._pipe.close()

    def _write(self, frames: bytes) -> None:
        with suppress(OSError, ValueError):  # the relay has ended, and the next one repeats its events
            while frames:
                frames = frames[self._pipe.write(frames) :]
