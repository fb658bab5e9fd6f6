-- What the relay has to remember about rows of an outbox table that is not ours
-- and that has no columns for it.

-- +goose Up
-- A row counts only while the row that it names exists and is unsent.
CREATE TABLE {{hold}} (
    source     TEXT    NOT NULL, -- the table: schema.name
    id         TEXT    NOT NULL, -- its row
    guard      TEXT    NOT NULL, -- the row's event id or time, because an id can come back
    topic      TEXT    NOT NULL,
    key        TEXT    NOT NULL,
    lane       INTEGER NOT NULL,
    place      INTEGER NOT NULL, -- the row's place in the order
    held       TEXT CHECK (held IN ('retry', 'blocked', 'behind', 'sent')),
    retry_at   INTEGER, -- microseconds since 1970
    attempts   INTEGER NOT NULL DEFAULT 0,
    last_error TEXT,
    generation INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (source, id)
) WITHOUT ROWID;

-- A closed key's rows, and whether a key is closed.
CREATE INDEX {{outbox_hold_key}} ON {{name:hold}} (source, topic, key, place)
    WHERE held IS NOT NULL;
-- The rows that are to be tried again.
CREATE INDEX {{outbox_hold_retry}} ON {{name:hold}} (source, retry_at)
    WHERE held = 'retry';

-- +goose Down
DROP TABLE {{hold}};
