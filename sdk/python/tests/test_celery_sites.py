"""Web applications by the Celery guide's recipes, with ten times as many requests as connections."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from functools import partial
from types import SimpleNamespace

import fastapi
import flask
import pytest
import sqlalchemy as sa
from asgiref.sync import sync_to_async
from django.core.handlers.asgi import ASGIHandler
from django.db import connections, transaction
from django.http import HttpResponse
from django.test import override_settings
from django.urls import path
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

from postrider import Relay
from postrider.celery import forward, install, using
from processes import PATIENCE, until
from test_celery import messages, new_app
from test_docs import GUIDES, run_snippets

pytestmark = pytest.mark.filterwarnings("error:postrider")

POOL = 2
DEFAULT_POOL = 15  # SQLAlchemy's. Ten times that is more than FastAPI has threads.
INSERT = sa.text("INSERT INTO changes VALUES (:n)")


@pytest.fixture
def app(postgres):
    return new_app()


@pytest.fixture
def guide(app):
    app.task = partial(app.task, shared=False)  # or every later application would get the guide's tasks
    return run_snippets(GUIDES / "celery.md", {"app": app})


@pytest.fixture
def engine(postgres):
    engine = sa.create_engine(postgres.alchemy_url(), pool_size=POOL, max_overflow=0)
    yield engine
    engine.dispose()


@pytest.fixture
def require_committed_tasks(app, postgres, command):
    """Each request with an even number has committed, and the broker gets exactly their tasks."""

    def require(statuses, tasks_each=1):
        committed = list(range(0, len(statuses), 2))
        assert statuses == [200, 402] * len(committed)
        assert (postgres.column("SELECT n FROM changes ORDER BY n"), messages(app)) == (committed, [])
        with Relay(postgres.url, forward(app)):
            until(lambda: not postgres.ids())
        assert sorted(message.decode()[0][0] for message in messages(app)) == sorted(committed * tasks_each)

    return require


async def get(site, url):
    requests, answers = asyncio.Queue(), asyncio.Queue()
    requests.put_nowait({"type": "http.request"})
    scope = {"type": "http", "method": "GET", "path": url, "query_string": b"", "headers": []}
    await site(scope, requests.get, answers.put)
    return answers.get_nowait()["status"]


async def burst(site, count):
    return await asyncio.gather(*(get(site, f"/{n}") for n in range(count)))


def test_django_under_asgi(app, postgres, monkeypatch, require_committed_tasks):
    def pay(n):
        with transaction.atomic("pooled"), connections["pooled"].cursor() as cursor:
            cursor.execute("INSERT INTO changes VALUES (%s)", [n])
            app.add.delay(n, 0)
            transaction.set_rollback(bool(n % 2), "pooled")

    async def view(_, n):
        await sync_to_async(pay)(n)  # the request keeps this connection until it ends
        holders.append(n)
        if len(holders) == POOL:
            exhausted.set()
        await exhausted.wait()
        if n % 2:
            return HttpResponse(status=402)
        app.add.delay(n, 1)
        await asyncio.to_thread(app.add.delay, n, 2)
        return HttpResponse()

    holders, exhausted = [], asyncio.Event()
    options = {"pool": {"min_size": POOL}}
    monkeypatch.setitem(
        connections.settings, "pooled", {**connections.settings["postgres"], "OPTIONS": options}
    )
    install(app, databases=["pooled"])
    try:
        with override_settings(ROOT_URLCONF=type("URLs", (), {"urlpatterns": [path("<int:n>", view)]})):
            statuses = asyncio.run(burst(ASGIHandler(), 10 * POOL))
        require_committed_tasks(statuses, tasks_each=3)
        app.add.delay(0, 0)  # with a connection that it borrows from the idle pool
        assert (len(postgres.ids()), connections["pooled"].pool.get_stats()["pool_available"]) == (1, POOL)
    finally:
        connections["pooled"].close_pool()
        del connections["pooled"]


def test_fastapi_with_a_session(app, guide, postgres, require_committed_tasks):
    site, engine = fastapi.FastAPI(), sa.create_engine(postgres.alchemy_url())
    guide["sessions"] = orm.sessionmaker(engine)

    @site.get("/{n}")
    def pay(n: int, session=guide["Transaction"]) -> int:  # checking the result takes another thread
        session.execute(INSERT, {"n": n})
        app.add.delay(n, 0)
        if n % 2:
            raise fastapi.HTTPException(402)
        return n

    statuses = asyncio.run(burst(site, 10 * DEFAULT_POOL))
    engine.dispose()
    require_committed_tasks(statuses)


def test_fastapi_with_an_asynchronous_session(app, guide, postgres, require_committed_tasks):
    site = fastapi.FastAPI()
    engine = create_async_engine(postgres.alchemy_url("asyncpg"), pool_size=POOL, max_overflow=0)
    guide["async_sessions"] = async_sessionmaker(engine)

    @site.get("/{n}")
    async def pay(n: int, session=guide["AsyncTransaction"]):
        await session.execute(INSERT, {"n": n})
        app.add.delay(n, 0)
        if n % 2:
            raise fastapi.HTTPException(402)

    async def main():
        try:
            return await burst(site, 10 * POOL)
        finally:
            await engine.dispose()

    require_committed_tasks(asyncio.run(main()))


@pytest.mark.parametrize("kind", ["Site", "AsyncSite"])
def test_flask(app, guide, postgres, engine, require_committed_tasks, kind):
    def send(n):
        app.add.delay(n, 0)
        return flask.abort(400) if n % 2 else ""

    def pay(n):
        flask.g.session.execute(INSERT, {"n": n})
        return send(n)

    async def apay(n):
        await flask.g.session.execute(INSERT, {"n": n})
        return send(n)

    def request(n):
        together.wait(PATIENCE)
        return site.test_client().get(f"/{n}").status_code

    async_engine = create_async_engine(postgres.alchemy_url("asyncpg"), pool_size=POOL, max_overflow=0)
    guide.update(sessions=orm.sessionmaker(engine), async_sessions=async_sessionmaker(async_engine))
    site, together = guide[kind](__name__), threading.Barrier(10 * POOL)
    site.get("/<int:n>")(pay if kind == "Site" else apay)
    site.register_error_handler(400, lambda _: ("", 402))
    with ThreadPoolExecutor(together.parties) as threads:
        statuses = list(threads.map(request, range(together.parties)))
    if kind == "AsyncSite":
        asyncio.run_coroutine_threadsafe(async_engine.dispose(), site.loop).result()
        site.loop.call_soon_threadsafe(site.loop.stop)
    require_committed_tasks(statuses)


@pytest.mark.parametrize(
    "begin",
    [
        pytest.param(lambda engine: engine.begin, id="engine"),
        pytest.param(lambda engine: orm.sessionmaker(engine).begin, id="sessionmaker"),
        pytest.param(
            lambda engine: lambda: engine.execution_options(logging_token="t").begin(), id="function"
        ),
    ],
)
def test_a_lone_call_does_not_wait_for_the_pool_that_its_callers_hold(app, postgres, engine, begin):
    opened = SimpleNamespace(now=0, most=0, lock=threading.Lock())

    def count(change):
        with opened.lock:
            opened.now += change
            opened.most = max(opened.most, opened.now)

    sa.event.listen(engine, "connect", lambda *_: count(1))
    sa.event.listen(engine, "close", lambda *_: count(-1))
    install(app, begin=begin(engine))
    with engine.connect(), engine.connect(), ThreadPoolExecutor(10 * POOL) as threads:
        list(threads.map(app.add.delay, range(10 * POOL), range(10 * POOL)))
    engine.dispose()
    assert (len(postgres.ids()), messages(app), opened.now) == (10 * POOL, [], 0)
    assert POOL < opened.most <= POOL + 2


def test_a_spare_connection_that_was_cut_is_replaced(app, postgres):
    engine = sa.create_engine(postgres.alchemy_url(), connect_args={"application_name": "spare"})
    install(app, begin=engine.begin)
    for _ in range(2):
        app.add.delay(1, 2)
        postgres.sql(
            "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = 'spare'"
        )
    engine.dispose()
    assert (len(postgres.ids()), messages(app)) == (2, [])


@pytest.mark.parametrize("named_again", [False, True])
def test_a_block_that_no_view_can_see_is_reported(app, engine, caplog, named_again):
    def dependency():
        with orm.Session(engine) as session, session.begin(), using(session):
            yield session

    site, in_transaction = fastapi.FastAPI(), fastapi.Depends(dependency)
    install(app, begin=engine.begin)

    @site.get("/0")
    def pay(session=in_transaction):
        with using(session) if named_again else nullcontext():
            app.add.delay(1, 2)

    with nullcontext() if named_again else pytest.warns(RuntimeWarning, match="async def"):
        assert asyncio.run(burst(site, 1)) == [200]
    assert ("different contexts" in caplog.text) != named_again
