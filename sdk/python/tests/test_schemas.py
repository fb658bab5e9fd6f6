"""Writers, migrations and relays mean the same outbox on PostgreSQL."""

import json
import uuid
from queue import SimpleQueue
from subprocess import PIPE, STDOUT
from urllib.parse import urlsplit

import pytest
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy import NullPool, create_engine, text

from databases import Database
from postrider import Event, Names, Outbox, Relay, RelayError, _schema
from postrider.alembic import upgrade
from postrider.celery import forward
from postrider.django._schema import _rival
from processes import PATIENCE, TESTS, python, until
from test_celery import new_app

CASES = json.loads((TESTS.parents[1] / "vectors" / "schemas.json").read_text("utf-8"))


@pytest.fixture(autouse=True)
def no_earlier_writers(monkeypatch):
    monkeypatch.setattr(_schema, "_writers", set())


@pytest.fixture
def empty(postgres):
    name = f"schemas_{uuid.uuid4().hex}"
    postgres.sql(f"CREATE DATABASE {name}")
    db = Database("postgres", urlsplit(postgres.url)._replace(path=f"/{name}", query="").geturl())
    db.sql("CREATE SCHEMA shop; CREATE SCHEMA billing")
    yield db
    db.conn.close()
    postgres.sql(f"DROP DATABASE {name} (FORCE)")


def test_the_vectors(empty, caplog):
    with create_engine(empty.alchemy_url(), poolclass=NullPool).begin() as conn:
        for case in CASES:
            caplog.clear()
            _schema._writers.clear()
            names = Names(schema=case.get("schema", ""))
            conn.execute(text(f"SET search_path = {case.get('search_path', 'public')}"))
            with Operations.context(MigrationContext.configure(conn)):
                upgrade(0, 1, names=names)
            assert ("warn" if "Names(schema=" in caplog.text else "accept") == case["migration"], case

            Outbox(names).write(conn, Event.json("t", 1, key=case["name"]))
            assert case["name"] in conn.scalars(text(f"SELECT key FROM {case['writes']}.outbox")).all()
            assert _schema.writer_arguments() == [f"--writer-schema={case['writes']}"]


def test_a_relay_gets_all_writers_or_none():
    for count in range(1, 1001):
        Outbox(Names(schema=f"tenant_{count}"))
        assert len(_schema.writer_arguments()) == (count if count <= 100 else 0)


@pytest.mark.full_tier
def test_a_schema_in_the_url_needs_a_writer(empty, command):
    names, events = Names(schema="shop"), SimpleQueue()
    empty.migrate()
    empty.migrate(names=names)
    relay = Relay(f"{empty.url}?schema=shop", events.put)
    with pytest.raises(RelayError, match="set the schema to"):
        relay.start()
    outbox = Outbox(names)
    with relay:
        with empty.conn.transaction():
            outbox.write(empty.conn, Event.json("orders", 1))
        assert events.get(timeout=PATIENCE).topic == "orders"


MIGRATE = """
import django, django.conf, django.core.management, django.db
from postrider import Names
django.conf.settings.configure(INSTALLED_APPS=["postrider.django"], DATABASES={0}, POSTRIDER={1})
django.setup()
django.db.connection.cursor().execute({2!r})
django.core.management.call_command("migrate")
"""
RELAY = {"relay": {"handler": "builtins.print"}}


@pytest.mark.full_tier
@pytest.mark.parametrize(
    ("path", "project", "first", "code", "message"),
    [
        pytest.param("shop", RELAY, "SELECT", 1, "each other's events", id="another service"),
        pytest.param("billing", RELAY, "SELECT", 0, "no schema is named", id="the same service"),
        pytest.param("billing", RELAY, "SET search_path = shop", 0, "no schema is named", id="a tenant"),
        pytest.param("shop", {}, "SELECT", 0, "no schema is named", id="only a writer"),
        pytest.param("shop", {**RELAY, "names": Names(schema="shop")}, "SELECT", 0, "", id="named"),
    ],
)
def test_django_migrates_beside_a_relay(empty, command, tmp_path, path, project, first, code, message):
    empty.migrate()
    database = {**empty.django(), "OPTIONS": {"options": f"-c search_path={path}"}}
    script = MIGRATE.format({"default": database}, project, first)
    with Relay(f"{empty.url}?search_path=billing", print):
        until(lambda: empty.sql("SELECT 1 FROM outbox_relay"))
        with python("-c", script, cwd=tmp_path, stdout=PIPE, stderr=STDOUT) as process:
            output = process.stdout.read()
            assert process.wait() == code, output
    assert message in output
    assert ('POSTRIDER["names"]' in output) == bool(message)


@pytest.mark.full_tier
@pytest.mark.parametrize(
    ("path", "project", "code"),
    [("shop", {}, 1), ("billing", {}, 0), ("shop", {"names": Names(schema="public")}, 0)],
)
def test_django_does_not_give_its_tasks_to_another_forwarder(empty, command, tmp_path, path, project, code):
    empty.migrate()
    database = {**empty.django(), "OPTIONS": {"options": f"-c search_path={path}"}}
    script = MIGRATE.format({"default": database}, project, "SELECT")
    with Relay(f"{empty.url}?search_path=billing", forward(new_app())):
        until(lambda: empty.sql("SELECT 1 FROM outbox_relay WHERE report LIKE '%fleet%'"))
        with python("-c", script, cwd=tmp_path, stdout=PIPE, stderr=STDOUT) as process:
            output = process.stdout.read()
            assert (process.wait(), "each other's events" in output) == (code, bool(code)), output


@pytest.mark.parametrize(("silence", "rival"), [(0, "billing"), (61, None)])
def test_django_ignores_a_relay_that_was_killed(empty, silence, rival):
    empty.migrate()
    empty.sql(f"""
        INSERT INTO outbox_relay (instance, epoch, beat, host, version, claim, started_at, home_schema)
        VALUES ('other', 1, (extract(epoch FROM now()) - {silence}) * 2000,
            '', '', 'lanes', 'epoch', 'billing')""")
    with empty.conn.cursor() as cursor:
        assert _rival(cursor, Names()) == rival
