"""Ids, traces, and the mistakes that only Python allows."""

import pickle
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from uuid import RFC_4122, UUID

import pytest
from opentelemetry import trace

from postrider import Event, Outbox, ValidationError, from_webhook, new_id
from postrider.testing import FakeTransaction


def test_an_id_is_a_uuid_of_version_7_with_the_current_time():
    before, id, after = time.time_ns() // 10**6, new_id(), time.time_ns() // 10**6
    assert (str(UUID(id)), UUID(id).version, UUID(id).variant) == (id, 7, RFC_4122)
    assert before <= UUID(id).int >> 80 <= after + 1


def test_ids_rise_in_each_thread_when_the_clock_is_set_back(monkeypatch):
    first = new_id()
    monkeypatch.setattr(time, "time_ns", lambda: 0)
    with ThreadPoolExecutor(4) as pool:
        lists = list(pool.map(lambda _: [new_id() for _ in range(200)], range(4)))
    assert all([first, *ids] == sorted([first, *ids]) for ids in lists)
    assert len({id[:18] for ids in lists for id in ids}) == 800


def test_a_given_id_is_kept_and_the_nil_uuid_is_replaced():
    id = new_id()
    events = [Event("t", None, id=given) for given in (UUID(id), id.upper(), UUID(int=0))]
    ids = Outbox().write(FakeTransaction(), *events)
    assert ids[:2] == [id, id]
    assert ids[2] > id


@pytest.mark.parametrize(
    "wrong",
    [
        {"topic": None},
        {"key": 17},
        {"payload": "text"},
        {"payload": {"a": 1}},
        {"headers": {"a": 1}},
        {"headers": [("a", "b")]},
        {"id": "17"},
        {"schema_version": "1"},
        {"subject_version": 2**63},
        {"available_at": datetime(2030, 1, 1)},
    ],
    ids=str,
)
def test_a_value_of_the_wrong_kind_is_refused(wrong):
    with pytest.raises(ValidationError) as caught:
        Outbox().write(FakeTransaction(), Event(**{"topic": "t", "payload": b"", **wrong}))
    assert [caught.value.field] == list(wrong)
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)


def test_json_takes_the_fields_of_an_event():
    fields = {"key": "k", "type": "y", "headers": {}, "id": new_id(), "available_at": datetime.now()}
    fields |= {"schema_version": 1, "subject_version": 2}
    assert Event.json("t", 1, **fields) == Event("t", b"1", **fields)


def test_json_is_compact_utf8_and_refuses_nan():
    assert Event.json("t", {"a": ["é<"]}).payload == '{"a":["é<"]}'.encode()
    with pytest.raises(ValueError, match="JSON"):
        Event.json("t", float("nan"))


def test_the_current_opentelemetry_span_is_carried(outbox_events):
    tx, event = FakeTransaction(), Event("t", None)
    span = trace.NonRecordingSpan(trace.SpanContext(1, 2, False, trace.TraceFlags(1)))
    Outbox().write(tx, event)
    with trace.use_span(span):
        Outbox().write(tx, event)
        Outbox(trace=False).write(tx, event)
        Outbox(trace=lambda _: 1 / 0).write(tx, event)
    carried = {"traceparent": f"00-{1:032x}-{2:016x}-01"}
    assert [e.headers for e in outbox_events.written(tx)] == [{}, carried, {}, {}]
    assert event == Event("t", None)


@pytest.mark.parametrize("options", [{}, {"secret": " \n"}, {"secret": "whsec_AAAA", "unsigned": True}])
def test_a_webhook_needs_either_a_secret_or_the_explicit_lack_of_one(options):
    with pytest.raises(ValueError, match="either a secret"):
        from_webhook({}, b"", **options)


@pytest.mark.parametrize(("hour", "created"), [(23, datetime(2026, 1, 2, 23, tzinfo=UTC)), (24, None)])
def test_the_hour_of_a_received_time_ends_at_23(hour, created):
    headers = {"ce-specversion": "1.0", "ce-id": "1", "ce-time": f"2026-01-02T{hour}:00:00Z"}
    assert from_webhook(headers, b"", unsigned=True).created == created
