"""The application's writer and handler, and the checks that hold on every cluster."""

import contextlib
import itertools
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from brokers import PULSE
from databases import Database
from nodes import Failure, wait

KEYS = 20
Event = tuple[int, int]  # a key, and its version from 1


class Checker:
    """Each transaction raises the version of one entity, and writes an event with it."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self.committed: list[Event] = []
        self.received: list[Event] = []
        database.query("CREATE TABLE pulse (n int PRIMARY KEY)")
        database.query("INSERT INTO pulse VALUES (0)")
        database.query("CREATE TABLE entity (id int PRIMARY KEY, version int)")
        database.query("INSERT INTO entity VALUES " + ", ".join(f"({key}, 0)" for key in range(KEYS)))
        self.url = self._serve()
        self._stop = threading.Event()
        self._writer = threading.Thread(target=self._write, daemon=True)
        self._writer.start()

    def _serve(self) -> str:
        received = self.received

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"])).decode()
                if body != PULSE:
                    key, version = json.loads(body)
                    received.append((key, version))
                self.send_response(204)
                self.end_headers()

            def log_message(self, format: str, *args: Any) -> None:
                pass

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        server.socket.listen(256)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return f"http://127.0.0.1:{server.server_port}/"

    def _write(self) -> None:
        keys = itertools.cycle(range(KEYS))
        while not self._stop.wait(0.2):
            # After an error, only the table knows whether the transaction has committed.
            with contextlib.suppress(Exception), self.database.connect() as connection:
                while not self._stop.wait(0.05):
                    self._commit(connection, next(keys))

    def _commit(self, connection: Any, key: int) -> None:
        cursor = connection.cursor()
        cursor.execute(f"UPDATE entity SET version = version + 1 WHERE id = {key}")
        cursor.execute(f"SELECT version FROM entity WHERE id = {key}")
        (version,) = cursor.fetchone()
        columns = f"topic, {self.database.key_column}, payload"
        cursor.execute(f"INSERT INTO outbox ({columns}) VALUES ('orders', '{key}', '[{key}, {version}]')")
        connection.commit()
        self.committed.append((key, version))

    def catch_up(self) -> float:
        """Returns the seconds until the handler has all events so far, and a new one of each key."""
        began, count = time.monotonic(), len(self.committed) + KEYS
        wait("the application's commits", lambda: len(self.committed) >= count)
        wait("the deliveries", lambda: set(self.committed[:count]) <= set(self.received), 120)
        return time.monotonic() - began

    def finish(self) -> str:
        """Checks that exactly the committed events have arrived, each key's first in order."""
        self._stop.set()
        self._writer.join()
        self.database.serves()  # a write waits until its node has applied the earlier ones
        versions = dict(self.database.query("SELECT id, version FROM entity"))
        expected = {(key, n + 1) for key, last in versions.items() for n in range(last)}
        if len(set(self.committed) & expected) < len(self.committed):
            raise Failure("the database has lost a commit that it had confirmed")
        with contextlib.suppress(Failure):  # the comparison says more
            wait("the last deliveries", lambda: expected <= set(self.received), 30)
        first = list(dict.fromkeys(self.received))
        if set(first) != expected:
            lost, phantom = sorted(expected - set(first)), sorted(set(first) - expected)
            raise Failure(f"lost: {lost[:20]}; delivered without a commit: {phantom[:20]}")
        for key in versions:
            order = [version for other, version in first if other == key]
            if order != sorted(order):
                raise Failure(f"key {key} arrived in the order {order}")
        return f"{len(first)} events, none lost or out of order, {len(self.received) - len(first)} repeated"
