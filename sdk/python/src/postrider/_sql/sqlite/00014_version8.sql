-- Schema version 8: a lease has columns for its relay's protocol and report, and a table has what
-- relays remember of an event's failures. A repeated ADD COLUMN would fail, so the outbox gets no
-- column, and three small tables are made anew with their rows.

-- +goose Up
-- A row counts only while the outbox has a row of that id with a last error.
CREATE TABLE {{outbox_failure}} (
    failed_id INTEGER PRIMARY KEY,
    failures  TEXT NOT NULL
);

CREATE TEMP TABLE postrider_rows AS SELECT * FROM {{relay}};
DROP TABLE {{relay}};
CREATE TABLE {{relay}} (
    instance   TEXT    PRIMARY KEY,
    epoch      INTEGER NOT NULL,
    beat       INTEGER NOT NULL,
    host       TEXT    NOT NULL,
    version    TEXT    NOT NULL,
    claim      TEXT    NOT NULL DEFAULT 'lanes',
    unreachable TEXT   NOT NULL DEFAULT '',
    started_at INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)),
    protocol   INTEGER NOT NULL DEFAULT 0,
    report     TEXT
);
-- In a repeated run, the old rows have the new columns too. Otherwise the join supplies them.
INSERT INTO {{relay}} (instance, epoch, beat, host, version, claim, unreachable, started_at, protocol, report)
SELECT instance, epoch, beat, host, version, claim, unreachable, started_at, protocol, report
FROM postrider_rows NATURAL LEFT JOIN (SELECT 0 AS protocol, NULL AS report);
DROP TABLE postrider_rows;

CREATE TEMP TABLE postrider_rows AS SELECT * FROM {{hold}};
DROP TABLE {{hold}};
CREATE TABLE {{hold}} (
    source     TEXT    NOT NULL,
    id         TEXT    NOT NULL,
    guard      TEXT    NOT NULL,
    topic      TEXT    NOT NULL,
    key        TEXT    NOT NULL,
    lane       INTEGER NOT NULL,
    place      INTEGER NOT NULL,
    held       TEXT CHECK (held IN ('retry', 'blocked', 'behind', 'sent')),
    retry_at   INTEGER,
    attempts   INTEGER NOT NULL DEFAULT 0,
    last_error TEXT,
    generation INTEGER NOT NULL DEFAULT 0,
    failures   TEXT,
    PRIMARY KEY (source, id)
) WITHOUT ROWID;
CREATE INDEX {{outbox_hold_key}} ON {{name:hold}} (source, topic, key, place)
    WHERE held IS NOT NULL;
CREATE INDEX {{outbox_hold_retry}} ON {{name:hold}} (source, retry_at)
    WHERE held = 'retry';
INSERT INTO {{hold}} (source, id, guard, topic, key, lane, place, held, retry_at, attempts, last_error, generation, failures)
SELECT source, id, guard, topic, key, lane, place, held, retry_at, attempts, last_error, generation, failures
FROM postrider_rows NATURAL LEFT JOIN (SELECT NULL AS failures);
DROP TABLE postrider_rows;

-- The origin is the random part of the ids of an adopted table's events. Tables that a relay has
-- used get none, so that their events keep their ids.
CREATE TABLE {{outbox_origin}} (
    origin TEXT NOT NULL PRIMARY KEY
);
INSERT INTO {{outbox_origin}} (origin) SELECT lower(hex(randomblob(5)))
WHERE NOT EXISTS (SELECT 1 FROM {{outbox_origin}}) AND NOT EXISTS (SELECT 1 FROM {{lane}} WHERE epoch > 0)
    AND NOT EXISTS (SELECT 1 FROM {{relay}}) AND NOT EXISTS (SELECT 1 FROM {{outbox_progress}})
    AND NOT EXISTS (SELECT 1 FROM {{delivered}}) AND NOT EXISTS (SELECT 1 FROM {{dead}});

-- One row says where the outbox delivers, so that a relay with another broker cannot consume its events.
CREATE TABLE {{outbox_place}} (
    id     INTEGER PRIMARY KEY,
    places TEXT NOT NULL
);

-- An operation keeps its limit of events a second. NULL is unknown, and 0 is no limit.
-- Its turn counts how often it was started or continued, and so names its one runner.
CREATE TEMP TABLE postrider_rows AS SELECT * FROM {{outbox_operation}};
DROP TABLE {{outbox_operation}};
CREATE TABLE {{outbox_operation}} (
    id         INTEGER PRIMARY KEY AUTOINCREMENT,
    action     TEXT    NOT NULL,
    state      TEXT    NOT NULL,
    selection  TEXT    NOT NULL,
    actor      TEXT    NOT NULL,
    reason     TEXT    NOT NULL,
    total      INTEGER NOT NULL,
    done       INTEGER NOT NULL DEFAULT 0,
    missed     INTEGER NOT NULL DEFAULT 0,
    remainder  TEXT    NOT NULL,
    planned_at INTEGER NOT NULL,
    updated_at INTEGER NOT NULL,
    rate       INTEGER,
    turn       INTEGER NOT NULL DEFAULT 0
);
INSERT INTO {{outbox_operation}} (id, action, state, selection, actor, reason, total, done, missed, remainder, planned_at, updated_at, rate, turn)
SELECT id, action, state, selection, actor, reason, total, done, missed, remainder, planned_at, updated_at, rate, coalesce(turn, 0)
FROM postrider_rows NATURAL LEFT JOIN (SELECT NULL AS rate, NULL AS turn);
DROP TABLE postrider_rows;

UPDATE {{version}} SET version = 8 WHERE version < 8;

-- +goose Down
-- The columns suit every earlier version, so they stay.
DROP TABLE IF EXISTS {{outbox_failure}};
DROP TABLE IF EXISTS {{outbox_origin}};
DROP TABLE IF EXISTS {{outbox_place}};
UPDATE {{version}} SET version = 7 WHERE version = 8;
