"""Runs a handler's coroutines on the application's event loop, for the threads that have called it."""

import asyncio
import threading
from collections import deque
from collections.abc import Awaitable, Callable
from contextvars import Context, copy_context

Then = Callable[[asyncio.Task[object]], None]


class Coroutines:
    """Waking the loop costs more than a quick coroutine, so it starts all that have come meanwhile."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self._waiting: deque[tuple[Awaitable[object], Context, Then]] = deque()
        self._waking = threading.Lock()
        self._tasks: dict[asyncio.Task[object], Then] = {}  # the loop refers to its tasks only weakly

    def run(self, awaitable: Awaitable[object]) -> object:
        """Wait for the result."""
        return asyncio.run_coroutine_threadsafe(_result_of(awaitable), self.loop).result()

    def begin(self, awaitable: Awaitable[object], then: Then) -> None:
        """Return at once. The loop passes the task to `then` when it is done."""
        self._waiting.append((awaitable, copy_context(), then))
        if self._waking.acquire(blocking=False):
            self.loop.call_soon_threadsafe(self._start_waiting)

    def _start_waiting(self) -> None:
        self._waking.release()
        for _ in range(len(self._waiting)):
            awaitable, context, then = self._waiting.popleft()
            task = context.run(self.loop.create_task, _result_of(awaitable))
            self._tasks[task] = then
            task.add_done_callback(self._done)

    def _done(self, task: asyncio.Task[object]) -> None:
        self._tasks.pop(task)(task)


async def _result_of(awaitable: Awaitable[object]) -> object:
    try:
        return await awaitable
    except SystemExit as error:  # it would stop the loop, and so all other handlers
        raise RuntimeError("the handler called sys.exit") from error
