"""Recording the events of a test run."""

import json
from pathlib import Path

from postrider import Event, Outbox
from postrider.testing import FakeTransaction, OutboxEvents, record_events


def lines(path):
    return list(map(json.loads, path.read_bytes().splitlines()))


def test_events_are_recorded_as_the_vectors_say(tmp_path, monkeypatch):
    monkeypatch.setattr(Outbox, "_taps", [])
    monkeypatch.chdir(tmp_path)
    record_events("events")
    with OutboxEvents():
        record_events("events")
    monkeypatch.chdir(tmp_path.parent)
    for event in (
        Event(
            "orders", b'{"id":1}', key="é\n", type="order.placed", schema_version=2, headers={"tenant": "a"}
        ),
        Event("orders", b"", content_type="text/plain"),
        Event("orders", None, key="17"),
    ):
        Outbox().write(FakeTransaction(), event)
    (file,) = tmp_path.glob("events/*.jsonl")
    assert lines(file) == lines(Path(__file__).parents[2] / "vectors/recorded.jsonl")
