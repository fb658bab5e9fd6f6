"""Checked by mypy and never run. Each "type: ignore" is a mistake that the types must catch."""

import sqlite3
from typing import Any

import psycopg
from pymongo import AsyncMongoClient, MongoClient
from sqlalchemy import Engine
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession
from sqlalchemy.orm import Session

from postrider import Event, Inbox, Outbox, Received, mongodb


def handle(session: Session, event: Received) -> None: ...


def write(conn: psycopg.Connection[Any], lite: sqlite3.Connection, session: Session, engine: Engine) -> None:
    Outbox().write(conn, Event("t", b""))
    Outbox().write(lite)
    Outbox().write(session)
    Outbox().write(engine)  # type: ignore[arg-type]
    Inbox("c").process(session, Received(id="1"), handle)
    Inbox("c").process(conn, Received(id="1"), handle)  # type: ignore[arg-type]


async def awrite(conn: psycopg.AsyncConnection[Any], session: AsyncSession, engine: AsyncEngine) -> None:
    await Outbox().awrite(conn)
    await Outbox().awrite(session)
    await Outbox().awrite(engine)  # type: ignore[arg-type]
    Outbox().write(session)  # type: ignore[arg-type]
    Outbox().awrite(session)  # type: ignore[unused-coroutine]


async def mongo(client: MongoClient[Any], aclient: AsyncMongoClient[Any]) -> None:
    mongodb.Outbox(client.shop).write(client.start_session())
    mongodb.Outbox(client.shop).write(client)  # type: ignore[arg-type]
    mongodb.Outbox(client)  # type: ignore[arg-type]
    await mongodb.Outbox(aclient.shop).awrite(aclient.start_session())
    mongodb.Outbox(aclient.shop).write(aclient.start_session())  # type: ignore[arg-type]
    mongodb.Inbox(client.shop, "c").process_and_commit(Received(id="1"), handle)  # type: ignore[arg-type]
