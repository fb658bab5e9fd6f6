"""The Python side of the test across languages. It reads JSON Lines from standard input.

peer.py write POSTGRES_URL             writes the events in one transaction, and prints their ids
peer.py consume POSTGRES_URL CONSUMER  applies NATS messages, and prints "applied" or "duplicate"
"""

import json
import sys
from base64 import b64decode
from pathlib import Path

import psycopg
from nats.aio.msg import Msg

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "src"))

from postrider import Event, Inbox, Outbox, from_nats


def write(conn, lines):
    events = [
        Event(
            line["topic"],
            None if line.get("payload_base64") is None else b64decode(line["payload_base64"]),
            key=line.get("key") or "",
            type=line.get("type") or "",
            headers=line.get("headers"),
        )
        for line in lines
    ]
    with conn.transaction():
        ids = Outbox().write(conn, *events)
    for id in ids:
        print(id)


def consume(conn, lines, consumer):
    def apply(conn, event):
        insert = "INSERT INTO applied (event_id, key, type, payload) VALUES (%s, %s, %s, %s)"
        conn.execute(insert, [event.id, event.key, event.type, event.payload])

    inbox = Inbox(consumer)
    for line in lines:
        body = b64decode(line.get("body_base64") or "")
        event = from_nats(Msg(None, subject=line["subject"], data=body, headers=line.get("headers")))
        with conn.transaction():
            applied = inbox.process(conn, event, apply)
        print("applied" if applied else "duplicate", flush=True)


if __name__ == "__main__":
    command, url, *arguments = sys.argv[1:]
    with psycopg.connect(url, autocommit=True) as conn:
        lines = (json.loads(line) for line in sys.stdin.buffer if line.strip())
        {"write": write, "consume": consume}[command](conn, lines, *arguments)
