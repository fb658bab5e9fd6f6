"""The values that applications put into payloads and keys."""

import asyncio
import enum
import json
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal
from ipaddress import ip_interface
from types import MappingProxyType
from uuid import UUID

import pydantic
import pytest
import sqlmodel
from bson import Binary, DatetimeMS, Decimal128, Int64, ObjectId, json_util
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from postrider import Event, Outbox, ValidationError
from postrider.testing import FakeTransaction

ID = "00000000-0000-0000-0000-000000000017"


@dataclass(slots=True)
class Line:
    price: Decimal


class Order(pydantic.BaseModel):
    id: UUID
    lines: list[Line]


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (Decimal("12345678901234567890.10"), '"12345678901234567890.10"'),
        (datetime(2030, 1, 2, 3, 4, 5, 6, UTC), '"2030-01-02T03:04:05.000006+00:00"'),
        ([date(2030, 1, 2), time(3, 4)], '["2030-01-02","03:04:00"]'),
        ([ObjectId("ab" * 12), Decimal128("12.50"), Int64(7)], f'["{"ab" * 12}","12.50",7]'),
        ([Binary.from_uuid(UUID(ID)), DatetimeMS(0)], f'["{ID}","1970-01-01T00:00:00"]'),
        (MappingProxyType({"a": ip_interface("192.0.2.1/24")}), '{"a":"192.0.2.1/24"}'),
        (UUID(ID), f'"{ID}"'),
        (enum.Enum("State", {"PAID": "paid"}).PAID, '"paid"'),
        ({"a": Line(Decimal("1.10"))}, '{"a":{"price":"1.10"}}'),
        (Order(id=ID, lines=[Line(Decimal(1))]), f'{{"id":"{ID}","lines":[{{"price":"1"}}]}}'),
    ],
)
def test_ordinary_values(value, text):
    assert Event.json("t", value).payload == text.encode()


@pytest.mark.parametrize("value", [object(), b"", {1}, Line, Order])
def test_other_values_need_a_default(value):
    with pytest.raises(TypeError, match="default="):
        Event.json("t", value)
    assert Event.json("t", [value, Decimal(1)], default=lambda _: "é").payload == '["é","1"]'.encode()


def test_a_default_can_give_a_drivers_type_another_form():
    assert Event.json("t", Decimal128("1"), default=json_util.default).payload == b'{"$numberDecimal":"1"}'
    assert Event.json("t", [{1}, Decimal128("1")], default=list).payload == b'[[1],"1"]'


def test_an_object_id_is_a_key():
    assert Event.json("t", 1, key=ObjectId("ab" * 12)).key == "ab" * 12


def test_a_decimal_must_be_finite():
    with pytest.raises(ValueError, match="JSON"):
        Event.json("t", Decimal("NaN"))


def test_numbers_and_uuids_are_keys():
    assert [Event.json("t", 1, key=key).key for key in (0, 17, UUID(ID))] == ["0", "17", ID]
    for key, reason in ((None, "flush"), (True, "bool"), (1.5, "float")):
        with pytest.raises(ValidationError, match=reason):
            Outbox().write(FakeTransaction(), Event.json("t", 1, key=key))


@pytest.mark.parametrize("key", ["None", "order-None", "order_None", "None:7"])
def test_a_key_made_from_none_is_written_with_a_warning(key, outbox_events):
    with pytest.warns(RuntimeWarning, match="flush") as caught:
        Outbox().write(tx := FakeTransaction(), Event("t", None, key=key))
    assert caught[0].filename == __file__
    outbox_events.written(tx).assert_one(key=key)


def test_other_keys_have_no_warning(recwarn):
    Outbox().write(FakeTransaction(), *(Event("t", None, key=key) for key in ("Nonesuch", "x7None", "none")))
    assert not recwarn


class Parcel(sqlmodel.SQLModel, table=True):
    id: int | None = sqlmodel.Field(default=None, primary_key=True)
    code: str


class Shipment(pydantic.BaseModel):
    parcels: dict[str, list[Parcel]]


@pytest.fixture
def session():
    engine = sqlmodel.create_engine("sqlite://")
    Parcel.metadata.create_all(engine)
    with sqlmodel.Session(engine) as session:
        yield session
    engine.dispose()


@pytest.fixture
def expired(session):
    session.add(parcel := Parcel(code="a"))
    session.commit()
    return parcel


def parsed(value):
    return json.loads(Event.json("t", value).payload)


def test_an_expired_row_has_all_its_columns(session, expired):
    assert parsed(expired) == {"id": 1, "code": "a"}
    session.commit()
    expired.code = "b"
    assert parsed([expired]) == [{"id": 1, "code": "b"}]


def test_a_row_within_a_model_has_all_its_columns(session, expired):
    shipment = Shipment(parcels={"today": [expired]})
    session.expire_all()
    assert parsed(shipment) == {"parcels": {"today": [{"id": 1, "code": "a"}]}}


def test_a_row_has_the_columns_that_its_query_left_out(session, expired):
    session.expunge_all()
    parcel = session.exec(sqlmodel.select(Parcel).options(orm.defer(Parcel.code))).one()
    assert parsed(parcel) == {"id": 1, "code": "a"}


def test_a_row_that_cannot_be_loaded_is_refused(session, expired):
    session.close()
    with pytest.raises(ValueError, match="refresh the row"):
        Event.json("t", expired)


def test_an_expired_row_of_an_asynchronous_session_is_refused(postgres):
    async def write():
        engine = create_async_engine(postgres.alchemy_url("asyncpg"))
        async with AsyncSession(engine) as session:
            await session.run_sync(lambda session: Parcel.metadata.create_all(session.connection()))
            session.add(parcel := Parcel(code="a"))
            await session.flush()
            session.expire_all()
            with pytest.raises(ValueError, match="refresh the row"):
                Event.json("t", parcel)
        await engine.dispose()

    asyncio.run(write())


def test_a_row_without_its_id_has_a_warning(session):
    session.add(parcel := Parcel(code="a"))
    with pytest.warns(RuntimeWarning, match="flush") as caught:
        Event.json("t", parcel)
    assert caught[0].filename == __file__
