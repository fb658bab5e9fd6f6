"""Blocks around code that commits its SQLAlchemy session itself."""

import asyncio
from contextlib import suppress

import pytest
from sqlalchemy import NullPool, create_engine, event, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, scoped_session, sessionmaker

from postrider.celery import ausing, using
from test_celery import messages, new_app

pytestmark = pytest.mark.filterwarnings("ignore:postrider")


class Base(DeclarativeBase):
    pass


class Change(Base):
    __tablename__ = "changes"
    n: Mapped[int] = mapped_column(primary_key=True)


def view(session, app, steps):
    for n, step in enumerate(steps.split(), 1):
        match step:
            case "add":
                session.add(Change(n=n))
            case "insert":
                session.execute(text(f"WITH one AS (SELECT {n}) INSERT INTO changes SELECT * FROM one"))
            case "read":
                session.execute(text("/* view */ WITH c AS (SELECT n FROM changes) SELECT * FROM c"))
            case "function":
                session.execute(text("SELECT lo_create(0)"))
            case "task":
                app.send_task("add")
            case "task_in_flush":
                event.listen(session, "after_flush", lambda *_: app.send_task("add"))
            case "undo":
                session.get_nested_transaction().rollback()
            case "raise":
                raise KeyError
            case _:
                getattr(session, step)()


def plain(db, opened, *args):
    sessions = sessionmaker(create_engine(db.alchemy_url(), poolclass=NullPool))
    with opened(sessions) as session, using(session):
        view(session, *args)


def asynchronous(db, opened, *args):
    async def main():
        sessions = async_sessionmaker(create_async_engine(db.alchemy_url("asyncpg"), poolclass=NullPool))
        async with opened(sessions) as session, ausing(session):
            await session.run_sync(view, *args)

    asyncio.run(main())


@pytest.mark.parametrize("serve", [plain, asynchronous])
@pytest.mark.parametrize(
    ("steps", "changes", "tasks", "reported"),
    [
        ("add task commit", 1, 1, False),
        ("add task commit add task commit", 2, 2, False),
        ("add task_in_flush commit raise", 1, 1, False),
        ("add task_in_flush task commit", 1, 2, False),
        ("add commit task", 1, 1, False),
        ("add commit read task task read", 1, 2, False),
        ("add commit read task close", 1, 1, False),
        ("add commit task insert commit", 2, 1, False),
        ("add commit task begin_nested task undo", 1, 1, False),
        ("insert task rollback add commit", 1, 0, False),
        ("add task commit insert task rollback", 1, 1, False),
        ("add commit add task rollback", 1, 0, False),
        ("add commit add task", 1, 0, True),
        ("add commit function task", 1, 0, True),
        ("add commit begin task", 1, 0, True),
        ("add commit read task raise", 1, 0, True),
        ("add commit begin_nested add flush undo task", 1, 1, False),
        ("add commit add begin_nested undo task", 1, 0, True),
        ("add commit insert task", 1, 0, True),
        ("add commit task insert rollback", 1, 0, True),
        ("add commit task add", 1, 0, True),
        ("add commit task add close", 1, 0, True),
        ("add commit task insert close", 1, 0, True),
        ("add commit task raise", 1, 0, True),
    ],
)
def test_a_task_shares_the_fate_of_its_change(postgres, caplog, serve, steps, changes, tasks, reported):
    app = new_app()
    with suppress(KeyError):
        serve(postgres, lambda sessions: sessions(), app, steps)
    assert len(postgres.column("SELECT n FROM changes")) == changes
    assert (len(postgres.ids()), messages(app)) == (tasks, [])
    assert ("discarded" in caplog.text) == reported


@pytest.mark.parametrize("serve", [plain, asynchronous])
def test_a_view_commits_the_transaction_of_its_dependency(postgres, serve):
    serve(postgres, lambda sessions: sessions.begin(), new_app(), "add commit task")
    assert len(postgres.ids()) == 1


def test_the_last_commit_needs_no_pooled_connection_and_expires_no_object(db):
    engine = create_engine(db.alchemy_url(), pool_size=1, max_overflow=0, pool_timeout=0)
    session, change = scoped_session(sessionmaker(engine)), Change(n=7)
    with using(session):
        view(session, new_app(), "add commit")
        with using(session):
            view(session, new_app(), "task")
        of_another_request = engine.connect()
    of_another_request.close()
    with using(session):
        session.add(change)
        session.commit()
        session.refresh(change)
        view(session, new_app(), "task")
    session.remove()
    engine.dispose()
    assert (change.n, len(db.ids())) == (7, 2)
