"""Calls a handler for the events that its relay sends, and tells the relay how each call has ended.

The relay limits the calls and watches their time. A call can outlive its relay, so the next relay
learns which ones still run, and gets their outcomes.
"""

import logging
import queue
import threading
from collections.abc import Callable, Iterable, Iterator

from ._errors import NeverRetryError
from ._failure import GuessedOutageError, StatementTimeoutError, lookalike, verdict
from ._frames import FrameWriter, Head, event_of, read_frames
from ._tasks import NotForwardedError, forwarders_cause, require_forwarding
from ._wire import Received

_LONGEST_DELAY = 3600  # seconds; a relay waits no longer

_log = logging.getLogger("postrider")


class Calls:
    """Has a thread for each call that has run at the same time, until `close`."""

    def __init__(
        self,
        handler: Callable[[Received], object],
        concurrency: int,
        job_concurrency: int,
        types: list[dict[str, object]] | None = None,
    ) -> None:
        self._handler = handler
        self._start: Head = {
            "kind": "start",
            "concurrency": concurrency,
            "job_concurrency": job_concurrency,
        }
        if types:
            self._start["types"] = types
        self._waiting: queue.SimpleQueue[tuple[str, Received] | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._relay: FrameWriter | None = None
        self._running: set[str] = set()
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
                self._waiting.put(None)

    def _begin(self, relay: FrameWriter, call: str, event: Received) -> None:
        with self._lock:
            if relay is not self._relay:
                return
            self._running.add(call)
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
            self._waiting.put((call, event))

    def _work(self) -> None:
        while self._call_next():
            pass

    def _call_next(self) -> bool:
        """A method of its own, so that an idle thread keeps no payload."""
        waiting = self._waiting.get()
        if waiting is not None:
            call, event = waiting
            self._end(call, outcome_of(self._handler, event))
        return waiting is not None

    def _end(self, call: str, outcome: Head) -> None:
        with self._lock:
            self._running.discard(call)
            relay = self._relay
            if not relay:
                self._unsent[call] = outcome
        if relay:
            relay.send({"call": call, **outcome})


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
