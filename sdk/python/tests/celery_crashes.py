"""Kills an application, its relay and its queue's server, and checks what a real Celery worker runs.

Package internal/test/sdkpython runs this, and kills or starts the server when a line asks for it.
"""

import os
import signal
import sys
from contextlib import contextmanager
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from subprocess import PIPE
from uuid import uuid4

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "src"))

import psycopg
from celery import chord, group

from celery_shop import DATABASE, add, echo, place_orders, second_try, total
from postrider import Outbox
from postrider.celery import enqueue, using
from processes import PATIENCE, alive, lines, python, until

conn = psycopg.connect(DATABASE, autocommit=True)


def count(table):
    return conn.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


def grows(table, by=30):
    goal = count(table) + by
    until(lambda: count(table) >= goal)


def server(action):
    print(action, flush=True)
    input()


def worker():
    options = "-c2", "-Qcelery,mail", "--without-mingle", "--without-gossip", "--without-heartbeat"
    return python("-m", "celery", "-A", "celery_shop", "worker", *options, cwd=Path.cwd(), stdout=sys.stderr)


@contextmanager
def application(max_attempts=10):
    """The end of the block kills it with SIGKILL."""
    with python("-m", "celery_shop", max_attempts, cwd=Path.cwd(), stdin=PIPE, stdout=PIPE) as process:
        process.relay = int(process.stdout.readline())
        yield process
    until(lambda: not alive(process.relay))


def check_orders(process):
    process.stdin.close()
    assert process.stdout.readline() == "finished\n"
    committed = {order for (order,) in conn.execute("SELECT id FROM orders")}
    until(lambda: count("outbox") == 0)
    assert count("outbox_dead") == 0
    until(lambda: committed <= set(lines(Path("shipped"))))
    shipped = lines(Path("shipped"))
    assert set(shipped) == committed
    print(f"{len(committed)} committed tasks ran {len(shipped)} times", flush=True)


def check_workflows():
    value = [datetime(2030, 1, 2, tzinfo=UTC), Decimal("1.10"), uuid4(), b"\xff"]
    workflows = [
        (echo.s(value).set(queue="mail", task_id="mine", countdown=0.1), [value, "mine", "mail"]),
        (add.s(1, 2) | add.s(3) | add.s(4), 10),
        (group(add.s(n, n) for n in range(3)), [0, 2, 4]),
        (chord([add.s(1, 1), add.s(2, 2)], total.s()), 6),
        (add.s(1, 1) | group(add.s(1), add.s(2)) | total.s() | add.s(1), 8),
        (add.chunks([(n, n) for n in range(3)], 2), [[0, 2], [4]]),
        (group(add.s(1, 1), add.s(1, 2) | group(add.s(1), add.s(2))), [2, [4, 5]]),
        (second_try.s(), 42),
    ]
    with conn.transaction(), using(conn):
        results = [enqueue(Outbox(), conn, signature) for signature, _ in workflows]
        results += [signature.delay() for signature, _ in workflows]
    # In reverse, most tasks have finished before anybody waits for them.
    for result, (signature, want) in reversed(list(zip(results, workflows * 2, strict=True))):
        assert (got := result.get(PATIENCE)) == want, f"{signature} gave {got!r}"


def kill_the_application_and_the_relay():
    with worker():
        for _ in range(3):
            with application():
                grows("outbox_delivered")
        with application() as process:
            grows("outbox_delivered")
            os.kill(process.relay, signal.SIGKILL)
            grows("orders")
            check_orders(process)
            check_workflows()


def kill_the_server():
    # With one attempt, any failure that is not taken for an outage makes a dead letter.
    # No worker runs meanwhile, so the queue must have stored whatever counts as forwarded.
    with application(max_attempts=1) as process:
        for _ in range(2):
            grows("outbox_delivered")
            server("kill")
            grows("outbox")
            place_orders(conn)
            with conn.transaction(), using(conn):
                result = chord([add.s(1, 1), add.s(2, 2)])(total.s())
            server("start")
        with worker():
            check_orders(process)
            assert result.get(PATIENCE) == 6


if __name__ == "__main__":
    conn.execute("CREATE TABLE orders (id text PRIMARY KEY)")
    kill_the_application_and_the_relay()
    kill_the_server()
