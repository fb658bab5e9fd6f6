"""One pass of a relay. sdk/vectors/handlers.json has the cases that all libraries share."""

import asyncio
import io
import logging

import pytest
from django.core.management import CommandError, call_command
from django.test import override_settings

from postrider import DrainReport, Event, NeverRetryError, Relay, RetryLaterError
from processes import PATIENCE, TESTS, python
from test_relay import url, write


def test_a_relay_can_drain_again(shop):
    relay = Relay(url(shop), (got := []).append)
    for payload in (b"1", b"2"):
        write(shop, Event("orders", payload))
        assert relay.drain() == DrainReport(delivered=1, dropped=0, dead=0, left=())
    assert ([event.payload for event in got], relay.pid) == ([b"1", b"2"], None)
    with pytest.raises(ValueError, match="positive"):
        relay.drain(0)


def test_a_cancelled_pass_finishes_the_call_on_the_callers_loop(shop, caplog):
    caplog.set_level(logging.INFO, "postrider.relay")
    ids, loops = write(shop, *(Event("orders", b"1", key="k") for _ in range(2))), []

    async def main():
        async def handle(event):
            loops.append(asyncio.get_running_loop())
            draining.cancel()
            while "stopping: waiting" not in caplog.text:
                await asyncio.sleep(0.01)

        draining = asyncio.create_task(Relay(url(shop), handle).adrain())
        with pytest.raises(asyncio.CancelledError):
            await draining
        assert (loops, shop.ids()) == ([asyncio.get_running_loop()], ids[1:])
        assert (await Relay(url(shop), lambda event: None).adrain()).delivered == 1

    asyncio.run(main())


def test_the_django_command_fails_if_an_event_is_left(databases, shop):
    def handle(event):
        if event.topic != "orders":
            raise NeverRetryError if event.topic == "never" else RetryLaterError(delay=3600)

    with override_settings(POSTRIDER={"relay": {"database": url(shop), "handler": handle}}):
        write(shop, Event("orders", b"1"), Event("never", b"1"))
        call_command("postrider_relay", "--once", stdout=(out := io.StringIO()))
        assert out.getvalue() == "delivered 1, dropped 0, dead 1\n"
        write(shop, Event("later", b"1"))
        with pytest.raises(CommandError, match="left "):
            call_command("postrider_relay", "--once", stdout=out)


def test_a_pass_gives_the_committed_tasks_to_a_test_worker(shop, tmp_path):
    with python(TESTS / "celery_test_worker.py", shop.url, cwd=tmp_path) as process:
        assert process.wait(PATIENCE) == 0
