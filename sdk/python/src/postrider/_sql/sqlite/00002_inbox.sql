-- The inbox: what a consumer has applied, and what it gave up, written in the
-- consumer's own transactions.

-- +goose Up
-- One row per applied event.
CREATE TABLE {{inbox}} (
    consumer   TEXT    NOT NULL,
    identity   TEXT    NOT NULL,
    applied_at INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)),
    PRIMARY KEY (consumer, identity)
) WITHOUT ROWID;

-- The last version of each subject that a consumer has applied, for those that
-- check versions.
CREATE TABLE {{inbox_version}} (
    consumer TEXT    NOT NULL,
    topic    TEXT    NOT NULL,
    key      TEXT    NOT NULL,
    version  INTEGER NOT NULL,
    PRIMARY KEY (consumer, topic, key)
) WITHOUT ROWID;

-- Tries that have begun and not returned, for consumers that count crashes.
CREATE TABLE {{inbox_crash}} (
    consumer TEXT    NOT NULL,
    identity TEXT    NOT NULL,
    crashes  INTEGER NOT NULL DEFAULT 1,
    PRIMARY KEY (consumer, identity)
) WITHOUT ROWID;

-- Consumers' dead letters: the message whole, as it came, with its cause. A
-- payload that is NULL is a tombstone.
CREATE TABLE {{inbox_dead}} (
    consumer     TEXT    NOT NULL,
    identity     TEXT    NOT NULL,
    topic        TEXT    NOT NULL,
    key          TEXT    NOT NULL DEFAULT '',
    type         TEXT,
    content_type TEXT,
    headers      TEXT,
    payload      BLOB,
    attempts     INTEGER NOT NULL DEFAULT 0,
    class        TEXT    NOT NULL,
    cause        TEXT    NOT NULL,
    died_at      INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)),
    PRIMARY KEY (consumer, identity)
);

-- +goose Down
DROP TABLE {{inbox_dead}};
DROP TABLE IF EXISTS {{inbox_crash}};
DROP TABLE {{inbox_version}};
DROP TABLE {{inbox}};
