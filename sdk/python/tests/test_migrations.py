"""The generated migrations, in Alembic and in Django."""

import io
import os
import runpy
import shutil
import sqlite3
import subprocess
from functools import partial
from pathlib import Path

import pytest
import sqlalchemy
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from alembic.operations import Operations
from django.core.management import call_command
from django.db import connections
from django.test import override_settings

import postrider.alembic
from conftest import missing
from postrider import Event, Names, Outbox
from postrider.migrations import LATEST, statements, tables

TOOL = runpy.run_path(str(Path(__file__).parents[1] / "tools" / "generate.py"))
ODD = Names(prefix="a%s :b", inbox="in%:c")


def test_the_generated_files_are_current():
    package = TOOL["PACKAGE"]
    found = [*package.glob("_sql/**/*.*"), *package.glob("django/migrations/0*.py"), package / "_tails.py"]
    have = {path.relative_to(package).as_posix(): path.read_text("utf-8") for path in found}
    assert have == TOOL["generate"](TOOL["SOURCE"], package), 'run "scripts/sdk-python.sh generate"'


@pytest.fixture
def sqlite_files(tmp_path, monkeypatch):
    """The SQLite migrations in a copy of the package, which the library then reads."""
    shutil.copytree(TOOL["PACKAGE"] / "_sql", tmp_path / "_sql")
    monkeypatch.setattr("postrider.migrations.files", lambda _: tmp_path)
    return sorted(tmp_path.glob("_sql/sqlite/*.sql"))


def test_the_line_ends_of_windows_change_no_statement(sqlite_files):
    before = [statements("sqlite", step) for step in range(1, LATEST + 1)]
    for file in sqlite_files:
        file.write_bytes(file.read_bytes().replace(b"\n", b"\r\n"))
    assert [statements("sqlite", step) for step in range(1, LATEST + 1)] == before


@pytest.mark.parametrize(
    ("marker", "replacement", "error"),
    [
        ("-- +goose Up\n", "", "00001_outbox.sql: want the line"),
        ("-- +goose Down\n", "", "00001_outbox.sql: want the line"),
        ("-- +goose Down\n", "-- +goose StatementBegin\nSELECT 1;\n-- +goose Down\n", "no end: SELECT 1"),
    ],
)
def test_a_missing_marker_is_an_error(sqlite_files, marker, replacement, error):
    sqlite_files[0].write_text(sqlite_files[0].read_text("utf-8").replace(marker, replacement), "utf-8")
    with pytest.raises(ValueError, match=error):
        statements("sqlite", 1)


def test_a_late_migration_of_one_dialect_becomes_a_new_step(tmp_path):
    source = shutil.copytree(TOOL["SOURCE"], tmp_path / "migrations")
    shutil.copy(TOOL["SOURCE"].parent / "names_rules.go", tmp_path)
    before = TOOL["generate"](source, TOOL["PACKAGE"])
    (source / "sqlite" / "00006_doorbell.sql").touch()
    after = TOOL["generate"](source, TOOL["PACKAGE"])
    assert after.pop("_sql/steps.txt") == before.pop("_sql/steps.txt") + "00006_doorbell.sql sqlite\n"
    assert before.items() < after.items()
    assert f"django/migrations/{LATEST + 1:04}_doorbell.py" in after


def test_options():
    with pytest.raises(ValueError, match="has the steps 1 to"):
        statements("postgres", LATEST + 1)
    assert "'off' = 'on'" in "".join(statements("postgres", 1, doorbell="off"))
    assert statements("sqlite", 1, inbox_only=True) == []
    assert statements("sqlite", 2, inbox_only=True)
    assert statements("mysql", 11, inbox_only=True) == []
    assert statements("postgres", 10) == statements("postgres", 10, inbox_only=True)


@pytest.fixture
def conn(db):
    engine = sqlalchemy.create_engine(db.alchemy_url())
    with engine.connect() as conn:
        yield conn
    engine.dispose()


def table_names(conn):
    names = set(sqlalchemy.inspect(conn).get_table_names())
    conn.commit()
    return {name for name in names if not name.startswith("django_")}


@pytest.mark.filterwarnings("ignore::sqlalchemy.exc.SAWarning")
def test_alembic(conn):
    def proposals(**options):
        context = MigrationContext.configure(conn, opts=options)
        changes = compare_metadata(context, sqlalchemy.MetaData())
        return {(kind, item.name) for kind, item in changes if item.name != "django_migrations"}

    before = table_names(conn)
    with Operations.context(MigrationContext.configure(conn)):
        postrider.alembic.upgrade(0, 2, names=ODD)
        postrider.alembic.upgrade(2, LATEST, names=ODD)
        if conn.dialect.name == "postgresql":
            assert conn.exec_driver_sql("SHOW lock_timeout").scalar() == "0"
        elif conn.dialect.name != "sqlite":
            indexes = "SELECT index_name FROM information_schema.statistics WHERE table_schema = DATABASE()"
            assert f"{ODD.prefix}_key" in conn.exec_driver_sql(indexes).scalars().all()
        Outbox(ODD).write(conn, Event("t", None))
        assert {ODD.table, ODD.inbox} < table_names(conn) - before <= tables(ODD)

        both = postrider.alembic.include_object(then=postrider.alembic.include_object(ODD))
        assert proposals(include_object=both) == {("remove_table", "changes")}
        postrider.alembic.downgrade(LATEST, 0, names=ODD, drop_events=True)
    assert table_names(conn) == before


def test_alembic_offline_script_runs(postgres):
    script, names = io.StringIO(), Names(schema="offline")
    context = MigrationContext.configure(
        dialect_name="postgresql",
        dialect_opts={"paramstyle": "named"},
        opts={"as_sql": True, "output_buffer": script},
    )
    with Operations.context(context):
        postrider.alembic.upgrade(0, LATEST, names=names)
    with postgres.conn.transaction(force_rollback=True):
        postgres.sql("CREATE SCHEMA offline;" + script.getvalue())
        Outbox(names).write(postgres.conn, Event("t", None))


def test_django(db, conn):
    def manage(*args, **options):
        out = io.StringIO()
        call_command(*args, **options, stdout=out, skip_checks=True)
        return out.getvalue()

    before = table_names(conn)
    with override_settings(POSTRIDER={"names": ODD}):
        manage("migrate", database=db.name)
        assert {ODD.table, ODD.inbox} < table_names(conn) - before <= tables(ODD)
        assert "No changes" in manage("makemigrations", "postrider", check=True, dry_run=True)
        assert ODD.inbox in manage("sqlmigrate", "postrider", "0002", database=db.name)
        manage("migrate", "postrider", "zero", database=db.name)
    assert table_names(conn) == before


@pytest.mark.parametrize("tool", ["django", "alembic"])
def test_a_tool_and_the_command_take_turns(db, conn, tool):
    def command(*args):
        binary = os.getenv("POSTRIDER_PYTEST_COMMAND") or missing("postrider")
        url = f"sqlite:{db.url}" if db.dialect == "sqlite" else db.url
        subprocess.run([binary, *args, "--database", url, "--prefix", "turns"], check=True, env={})

    def move(start, end):
        if tool == "django":
            with override_settings(POSTRIDER={"names": names, "drop_events": True}):
                call_command("migrate", "postrider", f"{end:04}" if end else "zero", database=db.name)
        else:
            down = partial(postrider.alembic.downgrade, drop_events=True)
            change = postrider.alembic.upgrade if start < end else down
            with conn.begin(), Operations.context(MigrationContext.configure(conn)):
                change(start, end, names=names)

    def assert_current():
        command("migrate", "status")
        assert db.sql("SELECT * FROM turns_version") == db.sql("SELECT * FROM outbox_version")
        assert len(db.ids("turns")) == 1

    names, before = Names(prefix="turns", inbox="turns_inbox"), table_names(conn)
    command("migrate", "up")
    command("write", "--topic", "t", "--payload", "x")
    for start, end in ((0, 4), (4, LATEST)):  # the first release had four steps
        move(start, end)
        assert_current()
    move(LATEST, 4)  # this leaves that release's tables, and no record of the command
    command("migrate", "up")
    assert_current()
    move(4, LATEST)
    assert_current()
    move(LATEST, 11)
    db.sql("UPDATE turns_version SET version = 1000")  # as a relay with branches leaves schema 5
    move(11, LATEST)
    current = db.column("SELECT version FROM outbox_version")
    assert db.column("SELECT version FROM turns_version ORDER BY 1") == [*current, 1000]
    move(LATEST, 0)
    assert table_names(conn) == before


def test_an_existing_inbox_is_kept(db):
    db.sql("INSERT INTO inbox (consumer, identity) VALUES ('c', '1')")
    db.migrate(inbox_only=True)
    assert db.column("SELECT count(*) FROM inbox") == [1]


def test_an_applications_table_is_not_taken_for_the_inbox(sqlite):
    sqlite.sql("BEGIN")
    with pytest.raises(sqlite3.OperationalError, match="no such column"), sqlite.conn:
        sqlite.migrate(names=Names(inbox="changes"), inbox_only=True)


@pytest.mark.parametrize("inbox_only", [False, True])
def test_a_missing_schema_is_created(postgres, inbox_only):
    with postgres.conn.transaction(force_rollback=True):
        postgres.migrate(names=Names(schema="New one"), inbox_only=inbox_only)
        assert postgres.sql('SELECT * FROM "New one".inbox') == []


def test_django_skips_a_database_of_another_kind(sqlite, monkeypatch):
    monkeypatch.setattr(connections["sqlite"], "vendor", "oracle")
    assert "CREATE" not in call_command("sqlmigrate", "postrider", "0001", database="sqlite")


def test_an_applications_table_does_not_skip_a_step(postgres):
    with postgres.conn.transaction(force_rollback=True):
        postgres.sql("CREATE TABLE mine_audit (id integer)")
        with pytest.raises(Exception, match='"mine_audit" already exists'):
            postgres.migrate(names=Names(prefix="mine"))


@pytest.mark.parametrize("table", ["outbox", "dead"])
def test_no_step_down_loses_an_event(db, table):
    names = Names(prefix="kept", inbox="kept_inbox")
    db.migrate(names=names)
    db.sql("INSERT INTO kept (topic) VALUES ('t')")
    if table == "dead":
        key = "`key`" if db.dialect == "mysql" else "key"
        columns = f"id, event_id, generation, topic, {key}, content_type, created_at, queued_at, attempts"
        db.sql(f"INSERT INTO kept_dead ({columns}, cause_class, cause) SELECT {columns}, 'c', 'c' FROM kept")
        db.sql("DELETE FROM kept")

    def undo(step):
        for statement in statements(db.dialect, step, down=True, names=names):
            db.sql(statement)

    for step in range(LATEST, 1, -1):
        undo(step)
    with pytest.raises(Exception, match="would be lost"):
        undo(1)
    topic = b"t" if db.dialect == "mysql" else "t"
    assert db.column("SELECT topic FROM kept UNION ALL SELECT topic FROM kept_dead") == [topic]
    for statement in statements(db.dialect, 1, down=True, names=names, drop_events=True):
        db.sql(statement)


@pytest.mark.parametrize("tool", ["django", "alembic"])
def test_only_a_run_that_drops_events_is_refused_and_at_its_start(db, conn, tool):
    def move(start, end, **options):
        if tool == "django":
            with override_settings(POSTRIDER={"names": names, **options}):
                call_command("migrate", "postrider", f"{end:04}" if end else "zero", database=db.name)
        else:
            change = postrider.alembic.upgrade if start < end else postrider.alembic.downgrade
            with conn.begin(), Operations.context(MigrationContext.configure(conn)):
                change(start, end, names=names, **options)

    names = Names(prefix="whole", inbox="whole_inbox")
    move(0, LATEST)
    db.sql("INSERT INTO whole (topic) VALUES ('t')")
    move(LATEST, LATEST - 1)
    before = table_names(conn)
    with pytest.raises(Exception, match="would be lost"):
        move(LATEST - 1, 0)
    assert table_names(conn) == before
    move(LATEST - 1, 0, drop_events=True)
