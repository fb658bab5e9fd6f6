"""Print the tasks a second of a plain delay(), of a stored one, and of one process that forwards a backlog.

Run it with its servers: go test ./internal/test/sdkpython -run xxx -bench Celery -benchtime 1x

SHOP_DATABASE is a PostgreSQL database with an empty outbox, SHOP_BROKER and SHOP_BACKEND are
Celery's, and TASKS is the number of tasks on each side. No worker runs. Both sides use the same
Celery application, so on RabbitMQ both wait for confirmations. A stored call is measured in an open
transaction, and then with a commit of its own.
"""

import os
import sys
import threading
from pathlib import Path
from time import perf_counter

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "src"))

import psycopg
from celery import Celery

from postrider import Received, Relay
from postrider.celery import forward, using

TASKS, DATABASE = int(os.getenv("TASKS", "10000")), os.environ["SHOP_DATABASE"]
app = Celery(broker=os.environ["SHOP_BROKER"], backend=os.getenv("SHOP_BACKEND") or None)
send = forward(app)


@app.task
def receipt(order: int, address: str) -> None:
    """No worker runs it."""


def delayed() -> float:
    receipt.delay(0, "a@example.com")  # this connects
    began = perf_counter()
    for order in range(TASKS):
        receipt.delay(order, "a@example.com")
    return TASKS / (perf_counter() - began)


def stored(in_each_transaction: int) -> float:
    """Leave a backlog of TASKS tasks."""
    with psycopg.connect(DATABASE, autocommit=True) as conn, using(conn):
        conn.execute("TRUNCATE outbox")
        began = perf_counter()
        for _ in range(TASKS // in_each_transaction):
            with conn.transaction():
                for order in range(in_each_transaction):
                    receipt.delay(order, "a@example.com")
        return TASKS / (perf_counter() - began)


def forwarded() -> float:
    sent, done = set[str](), threading.Event()

    def handle(event: Received) -> None:
        send(event)
        sent.add(event.id)
        if len(sent) == TASKS:
            done.set()

    with Relay(DATABASE, handle):
        began = perf_counter()
        if not done.wait(600):
            sys.exit(f"only {len(sent)} of {TASKS} tasks were forwarded")
        return TASKS / (perf_counter() - began)


if __name__ == "__main__":
    rates = delayed(), stored(TASKS), stored(1), forwarded()
    with app.connection_for_write() as connection:
        queued = connection.default_channel.queue_declare("celery", passive=True).message_count
    if queued <= 2 * TASKS:
        sys.exit(f"the queue has only {queued} tasks")
    print(*map(round, rates))
