"""Run by the Python of an empty environment into which the wheels were installed.

It writes an event to SQLite, lets the "postrider" on the path post it to a signed webhook,
and applies it. It prints the events that were applied.
"""

import os
import shutil
import sqlite3
import subprocess
import sys
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import postrider
from postrider import Event, Inbox, Outbox, from_webhook, migrations

SECRET = "whsec_" + "A" * 32

for installed in (postrider.__file__, shutil.which("postrider")):
    assert Path(installed).is_relative_to(sys.prefix), installed


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        event = from_webhook(
            self.headers, self.rfile.read(int(self.headers["content-length"])), secret=SECRET
        )
        with closing(sqlite3.connect("app.db", timeout=60)) as conn:
            for _ in range(2):  # the second time, it is a duplicate
                with conn:
                    conn.execute("BEGIN IMMEDIATE")
                    Inbox("billing").process(conn, event, apply)
        self.send_response(204)
        self.end_headers()


def apply(conn, event):
    print(event.id == id, ascii(event.key), event.type, event.payload, ascii(event.headers["note"]))


with closing(sqlite3.connect("app.db")) as conn, conn:
    conn.execute("BEGIN")
    for step in range(1, migrations.LATEST + 1):
        for statement in migrations.statements("sqlite", step):
            conn.execute(statement)
    (id,) = Outbox().write(
        conn, Event("orders", b"\xff\0", key="é 17", type="placed", headers={"note": " é"})
    )

with HTTPServer(("127.0.0.1", 0), Receiver) as server:
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}/"
    options = {"secret": SECRET, "allow_private": "127.0.0.1"}
    Path("postrider.yaml").write_text(
        "databases: [{name: shop, url: 'sqlite:app.db'}]\n"
        f"brokers: [{{name: default, url: '{url}', options: {options}}}]\n"
    )
    subprocess.run(
        ["postrider", "relay", "--once"], check=True, stdout=sys.stderr, env={"PATH": os.environ["PATH"]}
    )
