"""The threads and the coroutines of calls, and the calls that outlive their relay."""

import asyncio
import logging
import random
import sys
import threading
from contextlib import closing
from queue import SimpleQueue
from unittest.mock import Mock

import pytest

from postrider import NeverRetryError, Received
from postrider._calls import Calls
from postrider._relay import _own_loop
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


def attach_queue(calls: Calls) -> tuple[Mock, SimpleQueue]:
    """Return a new relay, and the queue of its outcomes."""
    relay, _, _ = attach(calls)
    relay.send = (outcomes := SimpleQueue()).put
    return relay, outcomes


@pytest.mark.parametrize("seed", range(5))
def test_each_call_ends_once_while_others_block_or_await(seed):
    draw, places = random.Random(seed), 8
    may_return, may_finish = threading.Event(), asyncio.Event()
    handlers = {
        "quick": lambda: None,
        "quick coroutine": lambda: asyncio.sleep(0),
        "blocks": may_return.wait,
        "awaits": may_finish.wait,
    }
    with (
        _own_loop() as loop,
        closing(Calls(lambda event: handlers[event.type](), places, 0, loop=loop)) as calls,
    ):
        relay, outcomes = attach_queue(calls)
        quick, slow = set(), set()

        def await_all(names):
            while names:
                outcome = outcomes.get(timeout=PATIENCE)
                assert outcome["kind"] == "delivered"
                names.remove(outcome["call"])

        for name in map(str, range(200)):
            if len(quick) + len(slow) == places or draw.random() < 0.2:
                await_all(quick)
            is_slow = len(slow) < places - 1 and draw.random() < 0.05
            kind = draw.choice(["blocks", "awaits"] if is_slow else ["quick", "quick coroutine"])
            (slow if is_slow else quick).add(name)
            calls._begin(relay, name, Received(id=name, type=kind))
        await_all(quick)
        may_return.set()
        loop.call_soon_threadsafe(may_finish.set)
        await_all(slow)
        assert (outcomes.empty(), calls._running) == (True, {})


def cancel():
    asyncio.current_task().cancel()


def refuse():
    raise NeverRetryError


@pytest.mark.parametrize(
    ("last_step", "kind", "raised"),
    [
        (refuse, "never_retry", "NeverRetryError"),
        (cancel, "failed", "CancelledError"),
        (sys.exit, "failed", "RuntimeError"),
        (lambda: asyncio.sleep(0), "failed", "TypeError"),
    ],
)
def test_a_coroutines_failure_is_its_outcome_and_is_logged_outside_the_loop(
    last_step, kind, raised, monkeypatch
):
    async def handle(_):
        await asyncio.sleep(0)
        return last_step()

    threads = []
    monkeypatch.setattr(logging.getLogger("postrider"), "handle", lambda r: threads.append(r.threadName))
    with _own_loop() as loop, closing(Calls(handle, 1, 0, loop=loop)) as calls:
        relay, outcomes = attach_queue(calls)
        calls._begin(relay, "call", Received(id="1"))
        outcome = outcomes.get(timeout=PATIENCE)
    assert (outcome["kind"], outcome["class"], threads) == (kind, raised, ["postrider-handler"])
