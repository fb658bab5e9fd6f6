-- The progress through an outbox table that Postrider reads and never writes.
-- A row's position is its number in the table's order, or its time in microseconds.

-- +goose Up

-- One row for each such table.
CREATE TABLE {{outbox_progress}} (
    source    TEXT NOT NULL PRIMARY KEY, -- the table: schema.name
    ordering  TEXT NOT NULL, -- a digest of the columns that the ids and the positions are of
    closed    INTEGER NOT NULL, -- an untracked row up to this position counts as sent
    watermark INTEGER NOT NULL, -- fetches look for untracked rows above this position
    proven    INTEGER NOT NULL, -- no open transaction has a row up to this position
    seen      INTEGER NOT NULL, -- the highest position at the time seen_at
    seen_at   INTEGER NOT NULL, -- microseconds since 1970
    writers   TEXT NOT NULL -- the transactions that were writing at that time
);

-- The rows that were sent lately, and the unsent rows at or below the watermark.
CREATE TABLE {{outbox_tracked}} (
    source  TEXT NOT NULL,
    id      TEXT NOT NULL,
    guard   TEXT NOT NULL, -- the row's event id or time, because an id can come back
    place   INTEGER NOT NULL, -- the row's position
    sent_at INTEGER, -- microseconds since 1970; NULL while the row is unsent
    PRIMARY KEY (source, id, guard)
) WITHOUT ROWID;
CREATE INDEX {{outbox_tracked_place}} ON {{name:outbox_tracked}} (source, place);
CREATE INDEX {{outbox_tracked_unsent}} ON {{name:outbox_tracked}} (source, place) WHERE sent_at IS NULL;

UPDATE {{version}} SET version = 3;

-- +goose Down
UPDATE {{version}} SET version = 2;
DROP TABLE {{outbox_tracked}};
DROP TABLE {{outbox_progress}};
