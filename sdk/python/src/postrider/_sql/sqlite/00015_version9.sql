-- Schema version 9: an event keeps its first delivery through a replay. A repeated ADD COLUMN would
-- fail, so a table holds what the other databases have in columns.

-- +goose Up
-- A rebuild of a read model has one record, and a list of the events that its handler has yet to apply again.
-- An erasure keeps a key's earlier events out of later rebuilds. The times are in microseconds since 1970.
CREATE TABLE {{outbox_rebuild}} (
    consumer    TEXT NOT NULL,
    handler     TEXT NOT NULL,
    branch      TEXT NOT NULL,
    concurrency INTEGER NOT NULL,
    started_at  INTEGER NOT NULL,
    phase       TEXT NOT NULL,
    total       INTEGER NOT NULL,
    done        INTEGER NOT NULL,
    stuck       TEXT NOT NULL,
    cause       TEXT NOT NULL,
    holder      TEXT NOT NULL,
    revision    INTEGER NOT NULL,
    signals     INTEGER NOT NULL,
    PRIMARY KEY (consumer)
);
CREATE TABLE {{outbox_rebuild_item}} (
    consumer TEXT NOT NULL,
    place    INTEGER NOT NULL,
    envelope TEXT NOT NULL,
    payload  BLOB,
    PRIMARY KEY (consumer, place)
);
CREATE TABLE {{outbox_erasure}} (
    key_hash  TEXT NOT NULL,
    topic     TEXT NOT NULL,
    erased_at INTEGER NOT NULL,
    PRIMARY KEY (key_hash, topic)
);

-- A replay adds a row for the event's next generation, with the time and the row of its first delivery.
CREATE TABLE {{outbox_first_delivery}} (
    of_event           TEXT    NOT NULL,
    of_generation      INTEGER NOT NULL,
    of_topic           TEXT    NOT NULL,
    first_delivered_at INTEGER,
    first_id           INTEGER NOT NULL,
    PRIMARY KEY (of_event, of_generation, of_topic)
) WITHOUT ROWID;

-- The history is in the order of first deliveries, except for the rows that it has already. The row
-- without an event has the time of their last one.
INSERT OR IGNORE INTO {{outbox_first_delivery}} (of_event, of_generation, of_topic, first_delivered_at, first_id)
SELECT '', 0, '', max(delivered_at), 0 FROM {{delivered}};

CREATE TRIGGER {{outbox_first_expiry}} AFTER DELETE ON {{name:delivered}} WHEN old.generation > 0
BEGIN DELETE FROM {{name:outbox_first_delivery}} WHERE of_event = old.event_id AND of_generation = old.generation AND of_topic = old.topic; END;
CREATE TRIGGER {{outbox_first_discard}} AFTER DELETE ON {{name:dead}} WHEN old.generation > 0
BEGIN DELETE FROM {{name:outbox_first_delivery}} WHERE of_event = old.event_id AND of_generation = old.generation AND of_topic = old.topic; END;

UPDATE {{version}} SET version = 9 WHERE version < 9;

-- +goose Down
-- A rebuild has the only list of the events that its read model lacks. The tables of rebuilds and erasures
-- stay until the outbox goes, so that an erased key is still known after the next upgrade.
CREATE TEMP TABLE IF NOT EXISTS postrider_rebuilding (
    n INTEGER CONSTRAINT "postrider: an unfinished rebuild would be lost. Finish it first." CHECK (n = 0));
INSERT INTO postrider_rebuilding SELECT count(*) FROM {{outbox_rebuild}};
DROP TABLE postrider_rebuilding;

DROP TRIGGER IF EXISTS {{outbox_first_discard}};
DROP TRIGGER IF EXISTS {{outbox_first_expiry}};
DROP TABLE IF EXISTS {{outbox_first_delivery}};
UPDATE {{version}} SET version = 8 WHERE version = 9;
