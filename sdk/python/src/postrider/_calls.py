"""Calls a handler for the events that its relay sends, and tells the relay how each call has ended.

The relay limits the calls and watches their time. A call can outlive its relay, so the next relay
learns which ones still run, and gets their outcomes.
"""

import asyncio
import inspect
import logging
import queue
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial

from ._errors import NeverRetryError, RetryLaterError
from ._failure import GuessedOutageError, StatementTimeoutError, lookalike, verdict
from ._frames import FrameWriter, Head, event_of, read_frames
from ._inbox import require_finished
from ._loop import Coroutines
from ._tasks import NotForwardedError, forwarders_cause, is_task, require_forwarding
from ._wire import Received

_LONGEST_DELAY = 3600  # seconds; a relay waits no longer

_log = logging.getLogger("postrider")


@dataclass(eq=False, slots=True)
class _Call:
    name: str
    on_loop: bool = False  # its thread has left the rest to the event loop


# A coroutine inherits it, and so does asyncio.to_thread.
_current: ContextVar[_Call | None] = ContextVar("postrider_handler_call", default=None)


class Calls:
    """Has a thread for each call that has run at the same time, until `close`.

    Waking a thread costs more than a quick call. So a thread takes call after call, and only one
    other is woken at a time. That one takes the next call as soon as the handler blocks.

    If the handler returns an awaitable, `loop` awaits it and sends the outcome.
    """

    def __init__(
        self,
        handler: Callable[[Received], object],
        concurrency: int,
        job_concurrency: int,
        types: list[dict[str, object]] | None = None,
        loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        self._handler = handler
        self._coroutines = Coroutines(loop) if loop else None
        self._start: Head = {
            "kind": "start",
            "concurrency": concurrency,
            "job_concurrency": job_concurrency,
        }
        if types:
            self._start["types"] = types
        self._waiting: deque[Callable[[], None]] = deque()
        self._wakes: queue.SimpleQueue[bool] = queue.SimpleQueue()  # False ends a thread
        self._waking = threading.Lock()  # held until a thread has taken the last True
        self._lock = threading.Lock()
        self._relay: FrameWriter | None = None
        self._running: dict[str, _Call] = {}
        self._unsent: dict[str, Head] = {}  # the outcomes of calls that have ended between two relays
        self._threads = 0

    def attach(self, relay: FrameWriter) -> None:
        """Begin the stream of a new relay, which takes the place of the last."""
        with self._lock:
            relay.queue({**self._start, "running": [*self._running, *self._unsent]})
            for call, outcome in self._unsent.items():
                relay.queue({"call": call, **outcome})
            self._unsent.clear()
            self._relay = relay
        relay.flush()

    def serve(self, relay: FrameWriter, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """Begin a call for each event in a relay's output, and yield what the relay prints."""
        for head, body in read_frames(chunks):
            if head["kind"] == "event":
                self._begin(relay, head["call"], event_of(head, body))
            elif head["kind"] == "output":
                yield body

    def detach(self, relay: FrameWriter) -> None:
        """Keep further outcomes for the next relay, because the output of this one has ended."""
        with self._lock:
            if relay is self._relay:
                self._relay = None

    def close(self) -> None:
        with self._lock:
            self._relay = None
            for _ in range(self._threads):
                self._wakes.put(False)
            self._threads = 0

    def is_inside(self) -> bool:
        """Say whether the caller is part of a call that has not ended."""
        call = _current.get()
        return call is not None and self._running.get(call.name) is call

    def _begin(self, relay: FrameWriter, name: str, event: Received) -> None:
        with self._lock:
            if relay is not self._relay:
                return
            call = self._running[name] = _Call(name)
            needs_thread = len(self._running) > self._threads
            self._threads += needs_thread
        try:
            if needs_thread:
                threading.Thread(target=self._work, name="postrider-handler", daemon=True).start()
        except RuntimeError as error:  # no thread is left, or Python is exiting
            with self._lock:
                self._threads -= 1
            self._end(call, {"kind": "retry_later", "class": type(error).__name__})
            _log.error("the handler cannot be called: %s", error)
        else:
            self._waiting.append(partial(self._call, call, event))
            self._wake()

    def _wake(self) -> None:
        if self._waiting and self._waking.acquire(blocking=False):
            self._wakes.put(True)

    def _work(self) -> None:
        while self._wakes.get():
            self._waking.release()
            while self._take_next():
                pass

    def _take_next(self) -> bool:
        """A method of its own, so that an idle thread keeps no payload."""
        try:
            work = self._waiting.popleft()
        except IndexError:
            return False
        self._wake()
        work()
        return True

    def _call(self, call: _Call, event: Received) -> None:
        token = _current.set(call)
        outcome = outcome_of(partial(self._handle, call), event)
        _current.reset(token)
        if not call.on_loop:
            self._end(call, outcome)

    def _handle(self, call: _Call, event: Received) -> None:
        coroutines = self._coroutines
        if coroutines and coroutines.loop.is_closed():
            raise RetryLaterError("the event loop is closed")
        result = self._handler(event)
        if result is None:
            return
        if not (coroutines and inspect.isawaitable(result)):
            require_finished(result)
        elif is_task(event):  # require_forwarding must see the whole call, and can block
            require_finished(coroutines.run(result))
        else:
            coroutines.begin(result, partial(self._awaited, call, event))
            call.on_loop = True

    def _awaited(self, call: _Call, event: Received, task: asyncio.Task[object]) -> None:
        """A failure goes back to a thread, because a handler of the log could block the loop."""

        def end() -> None:
            self._end(call, outcome_of(lambda _: require_finished(task.result()), event))

        if not task.cancelled() and task.exception() is None and task.result() is None:
            self._end(call, {"kind": "delivered"})
        elif self._threads > 0:
            self._waiting.append(end)
            self._wake()
        else:
            end()

    def _end(self, call: _Call, outcome: Head) -> None:
        with self._lock:
            self._running.pop(call.name, None)
            relay = self._relay
            if not relay:
                self._unsent[call.name] = outcome
        if relay:
            relay.send({"call": call.name, **outcome})


def outcome_of(handler: Callable[[Received], object], event: Received) -> Head:
    """Call the handler. An exception's message could quote the event, so only the log gets it."""
    try:
        with require_forwarding(event):
            handler(event)
    except BaseException as error:  # also SystemExit, which would end only this thread
        try:
            return {"class": type(error).__name__, **_failure(error, event)}
        except Exception:  # from an odd exception or a log filter; a call without an outcome would hang
            return {"class": type(error).__name__, "kind": "failed"}
    return {"kind": "delivered"}


def _failure(error: BaseException, event: Received) -> Head:
    found = verdict(error) or lookalike(error) if isinstance(error, Exception) else None
    if found is None:
        _log.error("the handler failed for event %s", event.id, exc_info=error)
        return {"kind": "failed", "cause": forwarders_cause(error)}
    if isinstance(found, NeverRetryError):
        _log.error("the handler refused an event permanently", exc_info=error)
        return {"kind": "never_retry"}
    if isinstance(found, NotForwardedError):
        _log.warning("%s", found, exc_info=found.__cause__)
        return {"kind": "unforwarded"}
    if cause := forwarders_cause(found):  # the forwarder logs its outages
        return {"kind": "retry_later", "cause": cause}
    if isinstance(found, StatementTimeoutError):
        _log.warning("a statement timed out for event %s", event.id, exc_info=error)
        return {"kind": "retry_later", "timeout": True}
    _log.warning("an event cannot be applied now and will be retried", exc_info=error)
    if isinstance(found, GuessedOutageError):
        return {"kind": "retry_later", "guess": True}
    delay = min(found.delay or 0, _LONGEST_DELAY)
    return {"kind": "retry_later", "delay": float(delay) if delay > 0 else 0}
