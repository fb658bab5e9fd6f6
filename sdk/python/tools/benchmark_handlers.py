"""The worker of "make compare-handlers". It handles groups of jobs until it is killed."""

import asyncio
import json
import sys
import threading
import time
from pathlib import Path
from typing import Any

NAME, DATABASE, COMMAND = sys.argv[1:]
CONCURRENCY = 32
handled, lock = set[int](), threading.Lock()


def count(job: dict[str, Any]) -> None:
    with lock:
        handled.add(job["n"])
        if len(handled) == job["of"]:
            handled.clear()
            print("finished", flush=True)


def run_postrider() -> None:
    sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "src"))
    from postrider import Received, Relay

    def handle(event: Received) -> None:
        job = event.json()
        if job["ms"]:
            time.sleep(job["ms"] / 1000)
        count(job)

    print("started", flush=True)
    Relay(DATABASE, handle, concurrency=CONCURRENCY, command=COMMAND).run()


async def run_pgqueuer() -> None:
    import asyncpg
    from pgqueuer import AsyncpgDriver, Job, Queries, QueueManager

    queries = Queries(AsyncpgDriver(await asyncpg.connect(DATABASE)))
    await queries.install()
    manager = QueueManager(queries)

    @manager.entrypoint("bench")
    async def handle(queued: Job) -> None:
        job = json.loads(queued.payload)
        if job["ms"]:
            await asyncio.sleep(job["ms"] / 1000)
        count(job)

    print("started", flush=True)
    await manager.run(batch_size=CONCURRENCY // 2, max_concurrent_tasks=CONCURRENCY)


if NAME == "Postrider":
    run_postrider()
else:
    import uvloop

    uvloop.run(run_pgqueuer())
