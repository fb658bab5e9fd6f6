"""The application of celery_crashes.py. As a program, it forwards tasks, and writes until its input ends."""

import os
import select
import sys
from uuid import uuid4

import psycopg
from celery import Celery

from postrider import Relay
from postrider.celery import forward, install, using

DATABASE = os.environ["SHOP_DATABASE"]
app = Celery("celery_shop", broker=os.environ["SHOP_BROKER"], backend=os.environ["SHOP_BACKEND"])
install(app, strict=True)


@app.task(name="ship")
def ship(order):
    with open("shipped", "a") as file:
        file.write(order + "\n")


@app.task(name="add")
def add(a, b):
    return a + b


@app.task(name="total")
def total(numbers):
    return sum(numbers)


@app.task(name="echo", bind=True)
def echo(self, value):
    return value, self.request.id, self.request.delivery_info["routing_key"]


@app.task(name="second_try", bind=True)
def second_try(self):
    with psycopg.connect(DATABASE, autocommit=True) as conn, conn.transaction(), using(conn):
        if not self.request.retries:
            ship.delay("rolled back")
            raise self.retry(countdown=0)
        raise self.replace(add.s(20, 22))


def place_orders(conn):
    for commit in (True, False, True):
        with conn.transaction(force_rollback=not commit), using(conn):
            conn.execute("INSERT INTO orders VALUES (%s)", [order := str(uuid4())])
            ship.delay(order)


if __name__ == "__main__":
    relay = Relay(DATABASE, forward(app), max_attempts=int(sys.argv[1]))
    with relay, psycopg.connect(DATABASE, autocommit=True) as conn:
        print(relay.pid)
        while not select.select([sys.stdin], [], [], 0.02)[0]:
            place_orders(conn)
        print("finished")
        select.select([], [], [])
