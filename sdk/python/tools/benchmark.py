"""Compare a write with the same INSERT written by hand, for each driver.

Usage: [ROUNDS=2000] benchmark.py [POSTGRES_URL [MYSQL_URL]]

The databases must be empty, and are left empty. Both sides encode the JSON and make an id.
Neither carries a trace.
They alternate transaction by transaction, so that load on the machine affects them alike.
The output has the median times of the write alone, and of a transaction with "SELECT 1" and the write.
"""

import json
import os
import sys
import tempfile
import uuid
from pathlib import Path
from statistics import median
from time import perf_counter

SDK = Path(__file__).resolve().parent.parent
sys.path[:0] = [str(SDK / "src"), str(SDK / "tests")]

import sqlalchemy  # noqa: E402

import databases  # noqa: E402
import drivers  # noqa: E402
from postrider import Event, Outbox  # noqa: E402

ROUNDS = int(os.getenv("ROUNDS", "2000"))
ORDER = {"id": 17, "customer": "c-4711", "cents": 1999, "items": [{"sku": "a-1", "count": 2}]}
COLUMNS = [
    *("event_id", "topic", "key", "type", "schema_version", "subject_version"),
    *("payload", "content_type", "headers", "available_at"),
]
NAMES = [
    *("psycopg", "psycopg-async", "asyncpg", "sqlalchemy-postgres", "sqlalchemy-asyncpg"),
    *("django-postgres", "pymysql-mariadb", "sqlite3"),
]


def values():
    payload = json.dumps(ORDER).encode()
    return (
        str(uuid.uuid4()),
        "orders",
        "17",
        "order.placed",
        None,
        None,
        payload,
        "application/json",
        None,
        None,
    )


def by_hand(name, tx):
    def insert(marks):
        return f"INSERT INTO outbox ({', '.join(COLUMNS)}) VALUES ({', '.join(marks)})"

    sql = insert(["%s"] * 10)
    if name.startswith("sqlalchemy"):
        text = sqlalchemy.text(insert(":" + column for column in COLUMNS))
        return lambda: tx.execute(text, dict(zip(COLUMNS, values(), strict=True)))
    if name == "asyncpg":
        sql = insert(f"${n}" for n in range(1, 11))
        return lambda: tx.execute(sql, *values())
    if name == "sqlite3":
        sql = insert("?" * 10)
    elif name.startswith("pymysql"):
        sql = sql.replace("key", "`key`")

    def with_cursor():
        with tx.cursor() as cursor:
            cursor.execute(sql, values())

    return (lambda: tx.execute(sql, values())) if hasattr(tx, "execute") else with_cursor


async def measure(name, client):
    outbox = Outbox(trace=False)
    write = outbox.awrite if client.asynchronous else outbox.write

    def library():
        return write(client.tx, Event.json("orders", ORDER, key="17", type="order.placed"))

    sides = [(by_hand(name, client.tx), [], []), (library, [], [])]
    for _ in range(ROUNDS):
        for side, writes, transactions in sides:
            began = perf_counter()
            async with client.transaction():
                await client.execute("SELECT 1")  # some drivers send BEGIN only with the first statement
                start = perf_counter()
                await side() if client.asynchronous else side()
                writes.append(perf_counter() - start)
            transactions.append(perf_counter() - began)
    print(f"{name:20}", end="")
    for part in (1, 2):
        hand, ours = (median(side[part]) * 1e6 for side in sides)
        print(f"{hand:10.0f}{ours:10.0f}{ours / hand:8.2f}", end="")
    print(flush=True)


if __name__ == "__main__":
    for variable, url in zip(("POSTGRES", "MARIADB"), sys.argv[1:], strict=False):
        os.environ[f"POSTRIDER_PYTEST_{variable}"] = url
    with tempfile.TemporaryDirectory() as folder:
        found = databases.configure(folder)
        found["sqlite"].sql("PRAGMA journal_mode = WAL")
        print(
            f"{'microseconds':20}{'write':>28}{'transaction':>28}\n{'':20}"
            + "   by hand   library   ratio" * 2
        )
        for name in NAMES:
            database, loop, connect = drivers.DRIVERS[name]
            if db := found.get(database):
                db.migrate()
                drivers.run(lambda client, _, name=name: measure(name, client), db, loop, connect)
                db.migrate(down=True)
