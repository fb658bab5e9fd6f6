"""Tells a task that the broker refuses from an outage, on every transport.

A failure is an outage until something shows that the task is at fault. Either the error says so, or
the task keeps failing while the broker accepts other tasks of the same queue.

A queue that is nearly full also accepts some tasks and fails others. There, however, tasks that have
failed are accepted later, and each such recovery clears all suspects of the queue.
"""

import re
import struct
import threading
from collections import OrderedDict
from collections.abc import Hashable
from dataclasses import dataclass

from amqp.exceptions import FrameSyntaxError, PreconditionFailed
from kombu.exceptions import EncodeError

from .._failure import causes

_FAULTS_OF_A_TASK = TypeError, ValueError, KeyError, NotImplementedError, EncodeError, struct.error
_AMQP_REFUSALS = PreconditionFailed, FrameSyntaxError  # such as a message's size, or a header's type
# The clients of other brokers are optional, so their classes and codes are known only by name.
_REFUSAL = re.compile(r"Invalid(ParameterValue|MessageContents|Argument)\b|TooLarge|TOO_LARGE|UndefinedQueue")

# If tasks fail by chance, a round has a probability of at most a quarter.
ROUNDS = 8
MOST_TRACKED = 10_000  # failed tasks, and queues


def blames_task(error: Exception) -> bool:
    return isinstance(error, _FAULTS_OF_A_TASK) or any(
        isinstance(cause, _AMQP_REFUSALS) or _REFUSAL.search(f"{type(cause).__name__} {cause}")
        for cause in causes(error)
    )


@dataclass
class _Queue:
    accepted: int = 0
    recovered: int = 0


@dataclass
class _Suspect:
    """A failed task, with the counts of its queue at its last failure."""

    accepted: int
    recovered: int
    rounds: int = 0


class Evidence:
    """Counts a task's rounds: the failures before which other tasks of its queue were accepted."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._queues: dict[Hashable, _Queue] = {}  # only those that have had a failure
        self._suspects: OrderedDict[str, _Suspect] = OrderedDict()  # by their last failure

    def note_accepted(self, queue: Hashable, task: str) -> None:
        with self._lock:
            if counts := self._queues.get(queue):
                counts.accepted += 1
                counts.recovered += self._suspects.pop(task, None) is not None

    def note_failed(self, queue: Hashable, task: str) -> bool:
        """Return whether this failure is shown to be the task's own."""
        with self._lock:
            if queue not in self._queues and len(self._queues) >= MOST_TRACKED:
                self._queues.clear()
                self._suspects.clear()
            counts = self._queues.setdefault(queue, _Queue())
            before = self._suspects.pop(task, None)
            now = self._suspects[task] = _Suspect(counts.accepted, counts.recovered)
            if len(self._suspects) > MOST_TRACKED:
                self._suspects.popitem(last=False)
            if before is None or before.recovered != now.recovered:
                return False
            others_passed = before.accepted != now.accepted
            now.rounds = before.rounds + others_passed
            return others_passed and now.rounds >= ROUNDS
