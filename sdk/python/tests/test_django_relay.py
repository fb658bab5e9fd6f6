"""The management command, and the relay that a project's settings describe."""

import re
import signal
import socket
import sys
from contextlib import suppress
from queue import SimpleQueue
from subprocess import PIPE, STDOUT
from unittest.mock import Mock
from urllib.request import ProxyHandler, build_opener

import pytest
from asgiref.sync import sync_to_async
from django.core.checks.registry import registry
from django.core.management import CommandError, call_command
from django.db import connection, connections
from django.test import override_settings

from postrider import Event, Outbox
from postrider._handler_name import name_of
from postrider.celery import enqueue
from postrider.django._url import database_url
from postrider.django.relay import create_relay
from processes import PATIENCE, TESTS, lines, python, until
from test_celery import messages, new_app

GUIDES = TESTS.parents[2] / "docs" / "guides"


@pytest.fixture
def project(command, tmp_path):
    """A new project, with the two edits of the guide and its first command."""
    page = (GUIDES / "python.md").read_text("utf-8")
    with python("-m", "django", "startproject", "mysite", ".", cwd=tmp_path) as process:
        assert process.wait() == 0
    edits = dict(re.findall(r"(?s)```python\n# (mysite/\S+)\n(.*?)```", page))
    assert list(edits) == ["mysite/settings.py", "mysite/urls.py"]
    for name, text in edits.items():
        with open(tmp_path / name, "a") as file:
            file.write(text)
    first, second = (line.split() for line in re.findall(r"(?m)^python (manage\.py .*)", page))
    with python(*first, cwd=tmp_path) as process:
        assert process.wait() == 0
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with open(log := tmp_path / "log", "w") as out, python(*second, address, cwd=tmp_path, stdout=out):
        yield f"http://{address}/", log


def visit(url):
    with suppress(OSError), build_opener(ProxyHandler({})).open(url, timeout=PATIENCE) as response:
        return response.read()


@pytest.mark.full_tier
def test_a_new_project_handles_an_event_after_two_commands(project):
    url, log = project
    until(lambda: visit(url + "order"))
    until(lambda: "handled {'id': 17}" in lines(log))


@pytest.mark.full_tier
def test_the_reloader_replaces_the_handler_and_its_relay(project, tmp_path):
    (url, log), urls = project, tmp_path / "mysite" / "urls.py"
    until(lambda: visit(url + "order"))
    urls.write_text(urls.read_text().replace("handled", "shipped"))
    # The reloader misses a change before its first look.
    until(lambda: log.read_text().count("Quit the server") > 1 or urls.touch())
    until(lambda: visit(url + "order") and "shipped {'id': 17}" in lines(log))


@pytest.mark.full_tier
def test_the_command_runs_until_sigterm(shop, tmp_path):
    (tmp_path / "conf.py").write_text(
        f"INSTALLED_APPS = ['postrider.django']\nDATABASES = {{'default': {shop.django()}}}\n"
    )
    shop.sql("INSERT INTO outbox (topic, payload) VALUES ('orders', x'31')")
    args = "-m", "django", "postrider_relay", "builtins.print", "--settings=conf"
    with python(*args, cwd=tmp_path, stdout=PIPE, stderr=STDOUT) as process:
        assert any("topic='orders'" in line for line in process.stdout)
        process.send_signal(signal.SIGTERM)
        assert (process.wait(PATIENCE), shop.ids()) == (0, [])


def test_an_argument_replaces_the_target_in_the_settings(databases, shop, tmp_path):
    shop.sql("INSERT INTO outbox (topic, payload) VALUES ('orders', x'31')")
    options = {"database": f"sqlite:{shop.url}", "handler": "no.such.handler"}
    with override_settings(POSTRIDER={"relay": options}), create_relay(broker=f"file:{tmp_path}/out"):
        until(lambda: lines(tmp_path / "out"))


def test_an_alias_replaces_the_database_in_the_settings(databases, monkeypatch):
    monkeypatch.setattr("postrider.django.relay.Relay", dict)
    url = database_url(connection.vendor, connection.settings_dict)
    for options in ({"database": "sqlite:other.db"}, {"config": "postrider.yaml"}):
        with override_settings(POSTRIDER={"relay": options}):
            assert create_relay().get("database") == options.get("database")
            assert create_relay(using="default").get("database") == url
    with override_settings(POSTRIDER={"relay": {"config": "postrider.yaml", "using": "default"}}):
        assert create_relay().get("database") == url


def test_the_relay_is_named_after_the_handler_and_the_celery_application(databases, monkeypatch):
    monkeypatch.setattr("postrider.django.relay.Relay", dict)
    (app := new_app()).main = "shop"
    for options, name in (
        ({"handler": "asyncio.sleep"}, "asyncio.tasks.sleep"),
        ({"celery": app}, "postrider.celery.forward(shop)"),
        ({"celery": app, "handler": print}, "postrider.celery.forward(shop, builtins.print)"),
    ):
        assert name_of(create_relay(**options)["handler"]) == name


def test_the_command_explains_what_is_missing(databases):
    for args, cause in (((), "handler or a broker"), (("no.such.handler",), "No module named")):
        with pytest.raises(CommandError, match=cause):
            call_command("postrider_relay", *args)


def test_the_command_starts_whatever_the_projects_checks_do(databases, monkeypatch):
    def needs_the_broker(**_):
        raise ConnectionError

    needs_the_broker.tags = ()
    monkeypatch.setattr(registry, "registered_checks", {*registry.registered_checks, needs_the_broker})
    monkeypatch.setattr("postrider.Relay.run", run := Mock())
    call_command("postrider_relay", "builtins.print")
    run.assert_called_once_with()


@pytest.mark.parametrize(
    ("pool", "calls"),
    [(False, 8), (True, 3), ({"min_size": 1}, 1), ({"max_size": 6}, 5), ({"max_size": 80}, 8)],
)
def test_the_handler_leaves_a_connection_of_the_pool(databases, monkeypatch, pool, calls):
    monkeypatch.delitem(sys.modules, "psycopg_pool", raising=False)
    monkeypatch.setitem(connection.settings_dict, "OPTIONS", {"pool": pool})
    assert create_relay(database="sqlite:shop.db", handler=print)._places()[0] == calls
    assert create_relay(database="sqlite:shop.db", handler=print, concurrency=20)._places() == (20, 0)


def test_the_settings_combine_tasks_and_an_asynchronous_handler(databases, shop):
    def query():
        connection.cursor().execute("SELECT 1")
        return connections["default"]

    async def handle(event):
        used.put(await sync_to_async(query)())

    app, used = new_app(), SimpleQueue()
    with shop.conn:
        shop.sql("BEGIN IMMEDIATE")
        Outbox().write(shop.conn, Event("orders", b"1"))
        enqueue(Outbox(), shop.conn, app.add.s(1, 2))
    options = {"database": f"sqlite:{shop.url}", "handler": handle, "celery": app}
    with override_settings(POSTRIDER={"relay": options}), create_relay():
        assert "CREATE TABLE" in call_command("sqlmigrate", "postrider", "0002")
        until(lambda: not shop.ids())
    assert (used.get_nowait().connection, len(messages(app))) == (None, 1)  # closed, as after a request


@pytest.mark.full_tier
def test_the_django_url_reaches_the_database(db, command):
    db.sql("INSERT INTO outbox (topic, payload) VALUES ('orders', NULL)")
    with create_relay(using=db.name, handler=(got := SimpleQueue()).put):
        assert got.get(timeout=PATIENCE).topic == "orders"


@pytest.mark.parametrize(
    ("vendor", "settings", "url"),
    [
        ("postgresql", {}, "postgres:///shop?"),
        (
            "postgresql",
            {
                "USER": "a@b",
                "PASSWORD": "%/ ",
                "HOST": "/run",
                "OPTIONS": {"sslmode": "require", "pool": True},
            },
            "postgres://a%40b:%25%2F%20@/shop?host=%2Frun&sslmode=require",
        ),
        ("mysql", {"USER": "a", "HOST": "/my.sock"}, "mysql://a@/shop?socket=%2Fmy.sock"),
        (
            "mysql",
            {"HOST": "db", "PORT": 1, "OPTIONS": {"ssl": {"ca": "ca.pem"}, "charset": "utf8mb4"}},
            "mysql:///shop?port=1&host=db&ssl-ca=ca.pem&ssl-mode=VERIFY_CA",
        ),
    ],
)
def test_urls(vendor, settings, url):
    assert database_url(vendor, {"NAME": "shop", **settings}) == url
