"""Migration tools leave alone every table that a command creates."""

import os
import re
import subprocess
from pathlib import Path

import pytest
import sqlalchemy
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext

import postrider.alembic
from conftest import missing
from postrider import Event, Names, Outbox
from postrider._names import bare
from postrider.migrations import tables
from test_vectors import load

ROOT = Path(__file__).parents[3]


@pytest.mark.filterwarnings("ignore::sqlalchemy.exc.SAWarning")
def test_alembic_drops_only_the_applications_tables(tmp_path):
    def migrate(*args):
        binary = os.getenv("POSTRIDER_PYTEST_COMMAND") or missing("postrider")
        subprocess.run([binary, "migrate", "up", "--database", f"sqlite:{file}", *args], check=True, env={})

    file, consumers = tmp_path / "app.db", ["billing", "Billing_dead"]
    own = {"consume_log", "consume_log_entry", "consumer_report", "outbox_mail"}
    with sqlalchemy.create_engine(f"sqlite:///{file}", poolclass=sqlalchemy.NullPool).connect() as conn:
        for name in own:
            conn.exec_driver_sql(f"CREATE TABLE {name} (n int)")
        conn.commit()
        migrate()
        for name in consumers:
            migrate("--consumer", name)
        made = set(sqlalchemy.inspect(conn).get_table_names()) - own
        assert "consume_billing_dead" in made
        assert made <= tables(consumers=consumers)

        migrate("--prefix", "postrider")  # as after adopt and import
        context = MigrationContext.configure(
            conn, opts={"include_object": postrider.alembic.include_object()}
        )
        assert {table.name for _, table in compare_metadata(context, sqlalchemy.MetaData())} == own


def test_the_list_has_the_tables_that_go_code_creates():
    folders = ("broker", "cmd", "consumer", "internal", "outbox", "store")
    files = [file for folder in folders for file in (ROOT / folder).rglob("*.go")]
    source = "".join(file.read_text("utf-8") for file in files if not file.name.endswith("_test.go"))
    tokens = set(re.findall(r"CREATE TABLE (?:IF NOT EXISTS )?\{\{(\w+)\}\}", source))
    assert {bare(Names(), token) for token in tokens} <= tables()


def test_the_vectors_of_consumers():
    include = postrider.alembic.include_object()
    for case in load("consumers"):
        assert tables(consumers=[case["consumer"]]) == tables() | tables(Names(prefix=case["prefix"]))
        dead = sqlalchemy.Table(case["prefix"] + "_dead", sqlalchemy.MetaData(), schema="events")
        assert not include(dead, dead.name, "table", True, None)
        assert include(dead, dead.name, "table", True, dead)
    with pytest.raises(TypeError, match="not a list"):
        tables(consumers="billing")


def test_the_steps_run_again_after_a_tool_dropped_the_tables(postgres):
    names = Names(schema="reset")
    with postgres.conn.transaction(force_rollback=True):
        postgres.migrate(names=names)
        postgres.sql("DROP TABLE IF EXISTS " + ", ".join(f"reset.{name}" for name in tables()) + " CASCADE")
        postgres.migrate(names=names)
        Outbox(names).write(postgres.conn, Event("t", None))
        assert postgres.column("SELECT reset.inbox_claim('c', '1')") == [True]
