"""The pytest fixture."""

import asyncio
from contextlib import suppress

import pytest

import drivers
from postrider import Event, Outbox
from postrider.testing import AsyncFakeTransaction, FakeTransaction


@pytest.mark.parametrize("driver", drivers.DRIVERS)
def test_only_this_tests_events_that_were_not_rolled_back_are_found(driver, request, outbox_events):
    async def test(client, db):
        db.sql("INSERT INTO outbox (topic) VALUES ('earlier')")
        with suppress(ZeroDivisionError):
            async with client.transaction():
                await client.write(Outbox(), Event("undone", None))
                raise ZeroDivisionError
        async with client.transaction():
            ids = await client.write(Outbox(), Event("a", None), Event("b", None))
        read = outbox_events.awritten if client.asynchronous else outbox_events.written
        events = await drivers.result(read(client.tx))
        assert [(e.id, e.topic) for e in events] == [(ids[0], "a"), (ids[1], "b")]

    database, loop, connect = drivers.DRIVERS[driver]
    drivers.run(test, request.getfixturevalue(database), loop, connect)


def test_assert_one(outbox_events):
    tx = FakeTransaction()
    Outbox().write(tx, Event("t", None), Event("t", b"\xff"), Event.json("t", {"a": 1, "b": 2}, key="k"))
    events = outbox_events.written(tx)
    assert events.assert_one(json={"b": 2, "a": 1}).key == "k"
    assert events.matching(json=None) == outbox_events.written(FakeTransaction()) == []
    with pytest.raises(AssertionError, match="3 of 3 written events"):
        events.assert_one(topic="t")
    with pytest.raises(AssertionError, match=r"(?s)0 of 3 .*key='k'"):
        events.assert_one(key="other")


def test_an_asynchronous_fake(outbox_events):
    tx = AsyncFakeTransaction()
    asyncio.run(Outbox().awrite(tx, Event("t", None)))
    asyncio.run(outbox_events.awritten(tx)).assert_one(topic="t")
