"""The test databases. Package internal/test/sdkpython starts the servers and sets the variables."""

import os
import sqlite3
from functools import cached_property
from urllib.parse import unquote, urlsplit

import django
import psycopg
import pymysql
from django.conf import settings

from postrider import migrations


class Database:
    """A database, and a connection to it that sees only what others have committed."""

    def __init__(self, name, url):
        self.name, self.url = name, url
        self.dialect = "mysql" if name == "mariadb" else name
        parts = urlsplit(url)
        self.login = {
            "host": parts.hostname,
            "port": parts.port,
            "user": parts.username,
            "password": unquote(parts.password or ""),
            "database": parts.path[1:],
        }

    @cached_property
    def conn(self):
        if self.dialect == "postgres":
            return psycopg.connect(self.url, autocommit=True)
        if self.dialect == "mysql":
            return pymysql.connect(**self.login, autocommit=True)
        return sqlite3.connect(self.url, isolation_level=None)

    def sql(self, text):
        cursor = self.conn.cursor()
        cursor.execute(text)
        return [tuple(row) for row in cursor.fetchall()] if cursor.description else []

    def column(self, text):
        return [row[0] for row in self.sql(text)]

    def ids(self, table="outbox"):
        return [str(id) for id in self.column(f"SELECT event_id FROM {table} ORDER BY id")]

    def migrate(self, **options):
        steps = range(1, migrations.LATEST + 1)
        for step in reversed(steps) if options.get("down") else steps:
            for statement in migrations.statements(self.dialect, step, **options):
                self.sql(statement)

    def alchemy_url(self, driver="psycopg"):
        if self.dialect == "sqlite":
            return f"sqlite:///{self.url}"
        scheme = "mysql+pymysql" if self.dialect == "mysql" else f"postgresql+{driver}"
        return urlsplit(self.url)._replace(scheme=scheme, query="").geturl()

    def django(self):
        if self.dialect == "sqlite":
            return {"ENGINE": "django.db.backends.sqlite3", "NAME": self.url}
        backend = "postgresql" if self.dialect == "postgres" else "mysql"
        login = {name.upper(): value for name, value in self.login.items()}
        return {"ENGINE": f"django.db.backends.{backend}", "NAME": login.pop("DATABASE"), **login}


def configure(folder):
    """Return the databases by name, and make them known to Django. Each must be empty."""
    urls = {name: os.getenv(f"POSTRIDER_PYTEST_{name.upper()}") for name in ("postgres", "mariadb", "mysql")}
    urls["sqlite"] = f"{folder}/test.db"
    found = {name: Database(name, url) for name, url in urls.items() if url}
    aliases = {name: db.django() for name, db in found.items()}
    pymysql.install_as_MySQLdb()
    settings.configure(
        DATABASES={"default": found["sqlite"].django(), **aliases}, INSTALLED_APPS=["postrider.django"]
    )
    django.setup()
    return found
