"""A claim that has failed must not pass for a duplicate, which the caller would acknowledge."""

import pytest

from drivers import each
from postrider import Inbox, Names, Received, TransactionEndedError, ValidationError
from postrider.mongodb import Inbox as MongoInbox
from test_mongodb import MAJORITY, counts


async def unexpected(tx, event):
    pytest.fail("the handler ran")


@each("sqlite3", "asyncpg")
async def test_a_failed_statement_is_no_duplicate(client, db):
    with pytest.raises(Exception, match="nowhere"):
        async with client.transaction():
            await client.process(Inbox("c", Names(inbox="nowhere")), Received(id="1"), unexpected)


@each("pymysql-mariadb")
async def test_a_row_that_a_foreign_key_refuses_is_no_duplicate(client, db):
    """MariaDB reports a failed CHECK of a single row even under IGNORE, but not a failed foreign key."""
    db.sql("CREATE TABLE known (PRIMARY KEY (consumer)) SELECT consumer FROM inbox")
    db.sql("ALTER TABLE inbox ADD CONSTRAINT picky FOREIGN KEY (consumer) REFERENCES known (consumer)")
    try:
        with pytest.raises(Exception, match="picky"):
            async with client.transaction():
                await client.process(Inbox("c"), Received(id="1"), unexpected)
    finally:
        db.sql("ALTER TABLE inbox DROP FOREIGN KEY picky")
        db.sql("DROP TABLE known")


@each("pymysql-mariadb")
async def test_a_subject_that_the_server_would_cut_is_refused(client, db):
    for field, topic, key in (("topic", "t" * 2550, "k"), ("key", "t", "k" * 10240)):
        event = Received(id="1", topic=topic, key=key, subject_version=1)
        with pytest.raises(ValidationError, match=field):
            async with client.transaction():
                await client.process(Inbox("c", versions="skip_stale"), event, unexpected)


def test_a_claim_that_joins_the_next_transaction_prevents_its_commit(mongodb):
    database = mongodb.client[mongodb.name]

    def late(command, session, **options):
        if "update" in command:
            session.abort_transaction()
            session.start_transaction(write_concern=MAJORITY)
        return mongodb.command(command, session=session, **options)

    database.command = late
    with mongodb.client.start_session() as session:
        session.start_transaction(write_concern=MAJORITY)
        with pytest.raises(TransactionEndedError):
            MongoInbox(database, "c").process(session, Received(id="1"), unexpected)
        with pytest.raises(TransactionEndedError):
            session.commit_transaction()
    assert counts(mongodb) == [0, 0, 0]
