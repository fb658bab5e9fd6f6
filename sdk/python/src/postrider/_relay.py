"""Runs a relay with the application."""

import asyncio
import atexit
import math
import os
import queue
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager, suppress
from datetime import timedelta
from functools import partial
from typing import Literal

from ._calls import Calls
from ._drain import DrainReport, Pass
from ._errors import RelayError
from ._handler_name import name_of
from ._handlers import is_asynchronous, types_of
from ._names import Names
from ._process import Command, Supervisor, find_command
from ._queues import routes
from ._schema import writer_arguments
from ._tasks import is_forwarder
from ._wire import Received

Handler = Callable[[Received], object]

_DEFAULT_CONCURRENCY = 8  # the pools of SQLAlchemy and asyncpg have 15 and 10 connections
PSYCOPG_POOL_SIZE = 4  # by default

_NAMES = "schema", "prefix", "table"
_STOP_MARGIN = 5  # seconds in which a relay records its last results


class Relay:
    """Delivers an outbox's events to `handler(event)`, or publishes them to the URL `broker`.

    It runs the command "postrider" as a child process, which it restarts if needed, and which
    ends with this process. Call `run` or `drain`, or use `with` or `async with`. Do not start it
    at import.

    The handler gets each event at least once, in order for each key. It runs in up to
    `concurrency` threads, or on the event loop if it is an `async def`. A call that exceeds
    `timeout` seconds (30 by default) keeps its thread, and its outcome still counts.
    The default `concurrency` is 8, or 3 if psycopg_pool has been imported, whose pools have 4 connections.

    An exception uses one of `max_attempts` (0 for no limit), unless it is an outage or a
    RetryLaterError. By default, an event is retried for about a day. After the last attempt or a
    NeverRetryError, it becomes a dead letter, or with `on_failure="block"` holds its key.

    The relay stands by while one with another target serves the outbox. Relays compare handlers by
    `handler_name`, which is the handler's dotted path by default.

    `config` is a configuration file, in which the handler or `broker` replaces the broker
    "default". The file's routes then set the attempts, and `database` is optional.
    `command` is the path of the command, if it is neither beside Python nor on the PATH.
    """

    def __init__(
        self,
        database: str | None = None,
        handler: Handler | None = None,
        *,
        broker: str | None = None,
        config: str | os.PathLike[str] | None = None,
        names: Names | None = None,
        timeout: float | timedelta | None = None,
        concurrency: int | None = None,
        max_attempts: int | None = None,
        on_failure: Literal["dead_letter", "block"] | None = None,
        handler_name: str | None = None,
        command: str | os.PathLike[str] | None = None,
    ) -> None:
        for name, url in (("database", database), ("broker", broker)):
            if not isinstance(url, str | None):
                raise TypeError(f"{name} is a {type(url).__name__} (hint: pass a URL as text)")
        if handler is not None and not callable(handler):
            raise TypeError("the handler is not a function (hint: pass a broker's URL as broker=)")
        if handler is not None and broker is not None:
            raise ValueError("pass either a handler or a broker (hint: with config=, routes can use both)")
        if not config and not (database and (handler is not None or broker)):
            raise ValueError("pass a database and either a handler or a broker, or pass config=")
        if config and (max_attempts is not None or on_failure is not None):
            raise ValueError("with config=, set max_attempts and on_failure in the file's routes")
        self._sets_timeout = handler is not None or timeout is not None  # a broker has the relay's default
        timeout = 30 if timeout is None else timeout
        self._timeout = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
        if not 0 < self._timeout < math.inf or (concurrency is not None and concurrency < 1):
            raise ValueError("timeout and concurrency must be positive")

        self._database, self._handler, self._broker, self._config = database, handler, broker, config
        self._names, self._handler_name, self._command = names, handler_name, command
        self._concurrency, self._max_attempts, self._on_failure = concurrency, max_attempts, on_failure
        self._pool_size: int | None = None  # if a framework's settings tell it
        self._run: _Run | None = None

    @property
    def pid(self) -> int | None:
        """The id of the relay's latest process, or None unless this process has started the relay."""
        run = self._current()
        return run.child.process.pid if run and run.child else None

    def run(self) -> None:
        """Run the relay until SIGTERM, SIGINT or a call of `stop`. A second signal has its usual effect."""
        # Unlike an Event, it is safe in a signal handler.
        ended: queue.SimpleQueue[None] = queue.SimpleQueue()
        with _on_first_signal(lambda: ended.put(None)):
            self._start(None, on_stop=lambda: ended.put(None), in_server=False)
            try:
                while True:
                    with suppress(queue.Empty):  # on Windows, a signal does not interrupt the wait
                        return ended.get(timeout=1)
            finally:
                self.stop()

    def drain(self, timeout: float | timedelta | None = None) -> DrainReport:
        """Deliver the events that are committed and due, and return what has happened.

        After `timeout` seconds, it waits only for the events in flight. The report's `left` tells
        of that, and of failed events. A wrong setting or an unreachable database raises RelayError.
        """
        limit = _time_limit(timeout)
        return _finish(*self._open(None, ["--once"], Pass), limit)

    async def adrain(self, timeout: float | timedelta | None = None) -> DrainReport:
        """Like `drain`, but an `async def` handler runs on the current event loop."""
        limit, loop = _time_limit(timeout), asyncio.get_running_loop()
        run, one_pass = self._open(loop, ["--once"], Pass)  # it does not wait for the relay
        finished: Future[DrainReport] = Future()
        finished.set_running_or_notify_cancel()

        def finish() -> None:
            try:
                finished.set_result(_finish(run, one_pass, limit))
            except Exception as error:
                finished.set_exception(error)

        # The handler may need every thread of the loop's executor.
        threading.Thread(target=finish, name="postrider-drain", daemon=True).start()
        try:
            return await asyncio.wrap_future(finished)
        except asyncio.CancelledError:
            one_pass.process.interrupt()
            with suppress(RelayError):
                await asyncio.wrap_future(finished)
            raise

    def start(self) -> None:
        """Start the relay. A wrong setting raises RelayError, but an unreachable database does not."""
        self._start(None)

    def stop(self) -> None:
        """Wait up to `timeout` for the events in flight, and end the relay. In a fork, this does nothing.

        A call from this relay's handler returns at once, because the handler's own event is in flight.
        """
        run = self._current()
        if run and run.calls and run.calls.is_inside():
            run.close_in_background()
        elif run:
            run.close()

    def __enter__(self) -> Relay:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    async def __aenter__(self) -> Relay:
        starting = asyncio.ensure_future(asyncio.to_thread(self._start, asyncio.get_running_loop()))
        try:
            await asyncio.shield(starting)
        except asyncio.CancelledError:  # the thread goes on, and nobody else would stop its relay
            with suppress(RelayError):
                await starting
                await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await asyncio.to_thread(self.stop)

    def _current(self) -> _Run | None:
        run = self._run
        return run if run and run.owner == os.getpid() and not run.closed else None

    def _start(
        self,
        loop: asyncio.AbstractEventLoop | None,
        on_stop: Callable[[], None] = lambda: None,
        in_server: bool = True,
    ) -> None:
        self._open(loop, ["--report-start"], partial(Supervisor, in_server=in_server), on_stop)

    def _open[Child: (Supervisor, Pass)](
        self,
        loop: asyncio.AbstractEventLoop | None,
        flags: list[str],
        spawn: Callable[[Command, float], Child],
        on_stop: Callable[[], None] = lambda: None,
    ) -> tuple[_Run, Child]:
        if self._current():
            raise RelayError("the relay is already running")
        run = self._run = _Run()
        with run.lock, ExitStack() as undo:
            undo.callback(setattr, run, "closed", True)
            undo.callback(on_stop)
            if self._handler is not None:
                if loop is None and is_asynchronous(self._handler):
                    loop = undo.enter_context(_own_loop())
                run.calls = Calls(self._handler, *self._places(), types_of(self._handler), loop)
                undo.callback(run.calls.close)  # last, because a stopping relay waits for the outcomes
            command = Command(self._arguments(flags), self._environment(), run.calls)
            child = spawn(command, self._timeout + _STOP_MARGIN)
            run.child = child
            undo.callback(child.stop)
            atexit.register(run.close)
            undo.callback(atexit.unregister, run.close)
            run.undo = undo.pop_all()
        return run, child

    def _places(self) -> tuple[int, int]:
        """Return the concurrency, and that of Celery's tasks if they are counted apart, or else 0."""
        if self._concurrency:
            return self._concurrency, 0
        pool = self._pool_size or (PSYCOPG_POOL_SIZE if "psycopg_pool" in sys.modules else None)
        if pool is None or pool > _DEFAULT_CONCURRENCY:
            return _DEFAULT_CONCURRENCY, 0
        return max(pool - 1, 1), _DEFAULT_CONCURRENCY if is_forwarder(self._handler) else 0

    def _arguments(self, flags: list[str]) -> list[str]:
        args = [os.fspath(self._command or find_command()), "relay", "--until-stdin-closes", *flags]
        # An empty file keeps the command from finding one that is meant for another relay.
        args += ["--log-format=json", f"--config={os.fspath(self._config or os.devnull)}"]
        if self._handler is not None:
            args += ["--handler-stream", f"--handler-name={self._handler_name or name_of(self._handler)}"]
        if names := self._names:
            args += [f"--{field}={name}" for field in _NAMES if (name := getattr(names, field))]
        return args + writer_arguments()

    def _environment(self) -> dict[str, str]:
        """The URLs contain secrets, which other users could read in the arguments."""
        settings: dict[str, object] = {"DATABASE": self._database, "BROKER": self._broker}
        attempts, on_failure = self._max_attempts, self._on_failure
        if self._sets_timeout:
            duration = f"{math.ceil(self._timeout * 1000)}ms"
            settings |= {"RELAY__PUBLISH_TIMEOUT": duration, "RELAY__DRAIN_TIMEOUT": duration}
        if self._handler is not None:
            on_failure = on_failure or "dead_letter"
        if self._config:  # the file can expand or override any other variable
            ours = "POSTRIDER_DATABASE", "POSTRIDER_BROKER", "POSTRIDER_CONFIG"
            env = {name: value for name, value in os.environ.items() if name not in ours}
        else:
            env = {name: value for name, value in os.environ.items() if not name.startswith("POSTRIDER_")}
            for number, route in enumerate(routes() if self._handler is not None else [{}]):
                fields = {**route, "MAX_ATTEMPTS": attempts, "ON_FAILURE": on_failure}
                settings |= {f"ROUTES__{number}__{name}": value for name, value in fields.items()}
            settings["ADMIN__LISTEN"] = "off"
        return env | {
            f"POSTRIDER_{name}": str(value) for name, value in settings.items() if value is not None
        }


class _Run:
    """What one start has opened. A fork inherits this object, but none of its threads and files."""

    def __init__(self) -> None:
        self.owner, self.closed = os.getpid(), False
        self.lock, self.undo = threading.RLock(), ExitStack()
        self.child: Supervisor | Pass | None = None
        self.calls: Calls | None = None

    def close_in_background(self) -> None:
        try:
            threading.Thread(target=self.close, name="postrider-close", daemon=False).start()
        except RuntimeError:
            if threading.main_thread().is_alive():  # otherwise Python exits, and atexit closes
                raise

    def close(self) -> None:
        if self.owner == os.getpid():
            with self.lock:  # a second caller also waits for the end
                self.undo.close()


def _time_limit(timeout: float | timedelta | None) -> float | None:
    seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    if seconds is not None and not 0 < seconds < math.inf:
        raise ValueError("the timeout must be positive (hint: pass None for no limit)")
    return seconds


def _finish(run: _Run, one_pass: Pass, limit: float | None) -> DrainReport:
    try:
        one_pass.process.await_exit(limit)
    finally:
        run.close()
    return one_pass.report()


@contextmanager
def _own_loop() -> Iterator[asyncio.AbstractEventLoop]:
    """Run an event loop in a thread, for an application that has none."""
    with suppress(RuntimeError):
        asyncio.get_running_loop()
        raise TypeError(
            'the handler could not use this event loop\'s connections (hint: use "async with" or adrain)'
        )
    loop = asyncio.new_event_loop()

    def run() -> None:
        loop.run_forever()
        loop.close()

    threading.Thread(target=run, name="postrider-loop", daemon=True).start()
    try:
        yield loop
    finally:
        loop.call_soon_threadsafe(loop.stop)


@contextmanager
def _on_first_signal(action: Callable[[], None]) -> Iterator[None]:
    """Call the action in place of the first SIGTERM or SIGINT. Only the main thread can take signals."""
    owner, main = os.getpid(), threading.current_thread() is threading.main_thread()
    before = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT) if main}

    def restore() -> None:
        for number, handler in before.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)

    def receive(number: int, _: object) -> None:
        restore()
        if os.getpid() == owner:
            action()
        else:  # a handler has forked
            signal.raise_signal(number)

    for number in before:
        signal.signal(number, receive)
    try:
        yield
    finally:
        restore()
