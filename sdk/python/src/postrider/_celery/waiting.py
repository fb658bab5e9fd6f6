"""The thread that waits for a coroutine in `async_to_sync`.

Django runs the coroutine's queries in that thread, so its tasks belong to that thread's transaction.
They are written when the coroutine returns, because blocking the loop on that thread could deadlock.
"""

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any


class Waiter:
    def __init__(self, databases: dict[str, Any]) -> None:
        self.databases = databases  # its Django connections that are in a transaction, by alias
        self.thread, self.is_waiting = threading.get_ident(), True
        self._lock = threading.Lock()
        self._writes: list[Callable[[], None]] = []

    def defer(self, write: Callable[[], None]) -> bool:
        """Return False if it is too late, as for an asyncio task that outlives the coroutine."""
        with self._lock:
            if self.is_waiting:
                self._writes.append(write)
            return self.is_waiting

    def finish(self) -> None:
        with self._lock:
            self.is_waiting = False
        for write in self._writes:
            write()


_waiter: ContextVar[Waiter | None] = ContextVar("postrider_waiter", default=None)


@contextmanager
def waiting(databases: dict[str, Any]) -> Iterator[None]:
    token = _waiter.set(waiter := Waiter(databases))
    try:
        yield
    finally:  # the caller can catch an exception, and commit
        _waiter.reset(token)
        waiter.finish()


def current_waiter() -> Waiter | None:
    waiter = _waiter.get()
    return waiter if waiter and waiter.is_waiting else None


def waiter_of_coroutine() -> Waiter | None:
    """A thread that a coroutine starts has none, because it commits through connections of its own."""
    return current_waiter() if asyncio._get_running_loop() else None


def committing_thread() -> int:
    waiter = waiter_of_coroutine()
    return waiter.thread if waiter else threading.get_ident()
