"""The Python side of the test across languages on MongoDB. It reads JSON Lines from standard input.

mongodb_peer.py write URL             writes the events in one transaction
mongodb_peer.py consume URL CONSUMER  prints "applied" or "skipped" for each event
"""

import json
import sys
from base64 import b64decode
from datetime import UTC, datetime, timedelta
from pathlib import Path

from pymongo import MongoClient

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "src"))

from postrider import Event, Received
from postrider.mongodb import Inbox, Outbox

EPOCH = datetime.fromtimestamp(0, UTC)


def event(payload_base64, available_ms, subject_version, **fields):
    return Event(
        payload=None if payload_base64 is None else b64decode(payload_base64),
        available_at=available_ms and EPOCH + timedelta(milliseconds=available_ms),
        subject_version=int(subject_version),
        **fields,
    )


if __name__ == "__main__":
    command, url, *consumer = sys.argv[1:]
    events = [event(**json.loads(line)) for line in sys.stdin.buffer]
    with MongoClient(url) as client, client.start_session() as session:
        database = client.get_default_database()
        if command == "write":
            session.with_transaction(lambda _: Outbox(database).write(session, *events))
        else:
            inbox = Inbox(database, *consumer, versions="skip_stale")
            for e in events:
                received = Received(id=e.id, topic=e.topic, key=e.key, subject_version=e.subject_version)
                print("applied" if inbox.process_and_commit(received, lambda *_: None) else "skipped")
