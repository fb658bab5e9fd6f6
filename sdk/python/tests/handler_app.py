"""The application for sdk/vectors/handlers.json. The Go package handlercases describes it."""

import json
import logging
import signal
import sys
import threading
from dataclasses import asdict
from typing import Any
from urllib.request import ProxyHandler, build_opener

from postrider import Handlers, NeverRetryError, Received, Relay, RetryLaterError


class OrderError(Exception): ...


class SlowQueryError(Exception):
    sqlstate = "57014"


ERRORS = {
    "error": OrderError,
    "retry_later": RetryLaterError,
    "never_retry": NeverRetryError,
    "refused": ConnectionRefusedError,
    "slow_query": SlowQueryError,
}
NUMBERS = {"timeout": lambda text: int(text) / 1000, "concurrency": int, "max_attempts": int}
logging.basicConfig(level=logging.INFO)
client = build_opener(ProxyHandler({}))


def handle(event: Received) -> None:
    fields = asdict(event) | {"payload": (event.payload or b"").decode()}
    with client.open(sys.argv[1], json.dumps(fields, default=str).encode()) as answer:
        action = answer.read().decode()
    if action in ERRORS:
        raise ERRORS[action]


given = (argument.split("=", 1) for argument in sys.argv[2:])
options: dict[str, Any] = {name: NUMBERS.get(name, str)(value) for name, value in given}
handler: Any = handle
if "types" in options:
    handler = Handlers()
    for rule in options.pop("types").split(","):
        if rule.startswith("-"):
            handler.ignore(rule[1:])
        else:
            handler.on(rule)(handle)
if "drain" in options:
    limit = int(options.pop("drain")) / 1000
    report = Relay(handler=handler, **options).drain(limit or None)
    print("report:", report.delivered, report.dropped, report.dead)
    for left in report.left:
        print(f"left: {left.database}: {left.what}: {left.why}")
else:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with Relay(handler=handler, **options):
        print("application started", flush=True)
        threading.Event().wait()
