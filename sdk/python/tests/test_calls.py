"""The calls that outlive their relay."""

import threading
from contextlib import closing
from unittest.mock import Mock

from postrider import Received
from postrider._calls import Calls
from processes import PATIENCE, until


def attach(calls: Calls) -> tuple[Mock, list[str], list[dict]]:
    """Return a new relay, the calls that it is told of, and the outcomes that it gets."""
    calls.attach(relay := Mock())
    start, *outcomes = (call.args[0] for call in relay.queue.call_args_list)
    return relay, start["running"], outcomes


def test_only_the_next_relay_gets_an_outcome_from_between_two_relays():
    may_return = threading.Event()
    calls = Calls(lambda _: may_return.wait(PATIENCE), concurrency=1, job_concurrency=0)
    with closing(calls):
        first, _, _ = attach(calls)
        calls._begin(first, "call", Received(id="1"))
        calls.detach(first)
        may_return.set()
        until(lambda: not calls._running)

        second, running, outcomes = attach(calls)
        assert (running, outcomes) == (["call"], [{"call": "call", "kind": "delivered"}])
        calls.detach(second)

        # A third relay would take that outcome for the result of a retry, and not call the handler.
        _, running, outcomes = attach(calls)
        assert (running, outcomes) == ([], [])
