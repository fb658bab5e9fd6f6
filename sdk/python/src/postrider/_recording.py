"""Saves the events of a test run, in the format of `postrider write --jsonl`."""

import json
import os
import threading
from base64 import b64encode
from collections.abc import Sequence
from pathlib import Path
from uuid import uuid4

from ._event import JSON, Event
from ._outbox import Outbox


def record_events(directory: str | os.PathLike[str]) -> None:
    """Save every event that is written from now on, committed or not, for `postrider catalog --jsonl`.

    Call this in the set-up of your tests. Each worker adds files, so remove the directory before a run.
    """
    folder, run = Path(directory).absolute(), uuid4().hex

    def save(events: Sequence[Event]) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        # A file for each thread needs no lock, which a forked worker could inherit while it is held.
        with (folder / f"{run}-{os.getpid()}-{threading.get_ident()}.jsonl").open("ab") as file:
            file.write(b"".join(map(_line, events)))

    Outbox._taps[:] = [save]


def _line(event: Event) -> bytes:
    line: dict[str, object] = {
        "topic": event.topic,
        "key": event.key,
        "type": event.type,
        "schema_version": int(event.schema_version or 0),
        "content_type": event.content_type or JSON,
    }
    if event.headers:
        line["headers"] = dict(event.headers)
    if event.payload is None:
        line["tombstone"] = True
    else:
        line["payload_base64"] = b64encode(event.payload).decode()
    return json.dumps(line).encode() + b"\n"
