"""The frames between a relay and its handler."""

from io import BytesIO
from random import Random

import pytest

from postrider import Received
from postrider._frames import BrokenFrameError, FrameWriter, event_of, read_frames
from test_vectors import data, load, text, time

READ = [case for case in load("frames") if case["sender"] == "relay"]
WRITTEN = [case for case in load("frames") if case.get("heads")]


def read(stream: bytes, size: int) -> tuple[list[Received], str, bool]:
    """Return the events, the output, and whether the stream is broken."""
    events, output = [], ""
    try:
        for head, body in read_frames(stream[at : at + size] for at in range(0, len(stream), size)):
            if head["kind"] == "event":
                events.append(event_of(head, body))
            elif head["kind"] == "output":
                output += body.decode(errors="replace")
    except BrokenFrameError:
        return events, output, True
    return events, output, False


@pytest.mark.parametrize("case", READ, ids=lambda case: case["name"])
def test_frames_are_read_however_they_are_split(case):
    forms = {"key": text, "payload": data, "subject_version": int, "created": time}
    events = [Received(**e | {name: form(e[name]) for name, form in forms.items()}) for e in case["events"]]
    for size in 1, 7, 1 << 20:
        assert read(data(case["bytes"]), size) == (events, case.get("output", ""), case.get("broken", False))


@pytest.mark.parametrize("case", WRITTEN, ids=lambda case: case["name"])
def test_frames_are_written_whole(case):
    class ShortWrites(BytesIO):
        def write(self, frames):
            return super().write(frames[:5])

    writer = FrameWriter(pipe := ShortWrites())
    for head in case["heads"]:
        writer.send(head)
    assert pipe.getvalue() == data(case["bytes"])


def test_damaged_frames_are_read_alike_or_refused():
    random, streams = Random(1), [data(case["bytes"])[:1000] for case in READ]
    for _ in range(3000):
        stream = bytearray(random.choice(streams))
        stream[random.randrange(len(stream))] = random.randrange(256)
        assert read(bytes(stream), random.randint(1, 99)) == read(bytes(stream), len(stream))
