"""What the programs that try the manual's recipes share."""

import os
from collections.abc import Callable
from queue import Queue

import psycopg
from postrider import Event, Outbox, Received, Relay

DATABASE_URL = os.environ["DATABASE_URL"]


def write(*events: Event) -> None:
    with psycopg.connect(DATABASE_URL) as conn, conn.transaction():
        Outbox().write(conn, *events)


def deliver(count: int, handler: Callable[[Received], object]) -> list[object]:
    """Runs a relay until the handler has taken count events, and returns the handler's results."""
    results: Queue[object] = Queue()
    with Relay(DATABASE_URL, lambda event: results.put(handler(event))):
        return [results.get(timeout=120) for _ in range(count)]
