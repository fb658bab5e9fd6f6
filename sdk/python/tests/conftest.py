import os

import pytest

from databases import configure


@pytest.fixture(scope="session")
def databases(tmp_path_factory):
    found = configure(tmp_path_factory.mktemp("databases"))
    found["sqlite"].sql("PRAGMA journal_mode = WAL")
    for db in found.values():
        db.migrate()
        db.sql("CREATE TABLE changes (n integer PRIMARY KEY)")
    return found


def database(name):
    @pytest.fixture(name=name)
    def emptied(databases):
        if name not in databases:
            stop = pytest.fail if os.getenv("POSTRIDER_TEST_REQUIRE") == "all" else pytest.skip
            stop(f'no {name} server: run "go test ./internal/test/sdkpython"')
        for table in ("outbox", "inbox", "inbox_version", "changes"):
            databases[name].sql(f"DELETE FROM {table}")
        return databases[name]

    return emptied


postgres, mariadb, mysql, sqlite = map(database, ("postgres", "mariadb", "mysql", "sqlite"))


@pytest.fixture(params=["postgres", "mariadb", "mysql", "sqlite"])
def db(request):
    return request.getfixturevalue(request.param)
