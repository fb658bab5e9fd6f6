"""Runs stored tasks with Celery's start_worker, which takes over its process's logging and current app."""

import sqlite3
import sys

from celery import Celery
from celery.contrib.testing.worker import start_worker

from postrider import DrainReport, Relay
from postrider.celery import forward, install, using
from processes import PATIENCE

app = Celery(broker="memory://", backend="cache+memory://")
app.conf.broker_transport_options = {"polling_interval": 0.01}
install(app)
connection = sqlite3.connect(sys.argv[1], isolation_level=None)


@app.task
def double(n):
    return 2 * n


def delay(n, end):
    connection.execute("BEGIN IMMEDIATE")
    with using(connection):
        result = double.delay(n)
    connection.execute(end)
    return result


with start_worker(app, perform_ping_check=False, shutdown_timeout=PATIENCE):
    dropped, kept = delay(1, "ROLLBACK"), delay(2, "COMMIT")
    assert Relay(f"sqlite:{sys.argv[1]}", forward(app)).drain() == DrainReport(1, 0, 0, ())
    assert (kept.get(timeout=PATIENCE, interval=0.01), dropped.state) == (4, "PENDING")
