"""The running calls of a handler.

A relay repeats its request after the timeout, but a call cannot be cancelled. So the repeat waits
for the call that still runs, and an answer that came too late is kept for the next repeat. A call
keeps its place until it ends, whether or not a request waits for it.

An answer can also cross the relay's timeout on its way. So the success of a slow call serves all
repeats, while a failure serves one. A replay has another generation, and is no repeat.
"""

import threading
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from time import monotonic

from ._wire import Received

Answer = tuple[int, dict[str, str]]
"""An HTTP status with its headers."""

_DELIVERED = 204
_BUSY: Answer = 503, {}
_HUNG: Answer = 503, {"Postrider-Retry": "hung"}
_KEEP_SECONDS = 600  # by then, another relay or an operator has taken the event


@dataclass
class _Call:
    deadline: float
    answer: Answer | None = None


class Calls:
    """Runs at most `concurrency` calls at once, and one for each event."""

    def __init__(self, concurrency: int, timeout: float) -> None:
        self._concurrency, self._timeout = concurrency, timeout
        self._ended = threading.Condition()
        self._running: dict[Hashable, _Call] = {}
        self._late: dict[Hashable, tuple[float, Answer]] = {}  # in the order of their expiry

    def answer(self, event: Received, handle: Callable[[Received], Answer]) -> Answer:
        """Return the answer to one request. A new call runs in this thread."""
        # Two branches can send the same event, with other topics or headers.
        name = event.source, event.id, event.generation, event.topic, event.key, *event.headers.items()
        call = _Call(monotonic() + self._timeout)
        with self._ended:
            self._forget_expired()
            # A refusal must come before the timeout, which the relay could hold against the event.
            if not self._ended.wait_for(lambda: self._admits(name), self._timeout / 2):
                return _HUNG if self._all_hung() else _BUSY
            if name in self._late:
                return self._take(name)
            if name in self._running:
                return self._join(name, call.deadline)
            self._running[name] = call
        answer = _BUSY
        try:
            answer = handle(event)
        finally:
            with self._ended:
                call.answer = answer
                del self._running[name]
                margin = self._timeout / 2 if answer[0] == _DELIVERED else 0
                if monotonic() >= call.deadline - margin:
                    self._late[name] = monotonic() + _KEEP_SECONDS, answer
                self._ended.notify_all()
        return answer

    def _admits(self, name: Hashable) -> bool:
        return name in self._late or name in self._running or len(self._running) < self._concurrency

    def _all_hung(self) -> bool:
        return sum(monotonic() >= call.deadline for call in self._running.values()) >= self._concurrency

    def _join(self, name: Hashable, deadline: float) -> Answer:
        call = self._running[name]
        if not self._ended.wait_for(lambda: call.answer, self._timeout / 2) and self._all_hung():
            return _HUNG
        answer = self._ended.wait_for(lambda: call.answer, self._timeout)  # this outlasts the request
        if monotonic() < deadline and name in self._late:
            return self._take(name)
        return answer or _BUSY

    def _take(self, name: Hashable) -> Answer:
        _, answer = self._late[name]
        if answer[0] != _DELIVERED:
            del self._late[name]
        return answer

    def _forget_expired(self) -> None:
        while self._late:
            oldest = next(iter(self._late))
            if monotonic() < self._late[oldest][0]:
                return
            del self._late[oldest]
