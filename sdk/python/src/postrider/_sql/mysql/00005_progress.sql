-- The progress through an outbox table that Postrider reads and never writes.
-- A row's position is its number in the table's order, or its time in microseconds.

-- +goose Up

-- One row for each such table.
CREATE TABLE IF NOT EXISTS {{outbox_progress}} (
    source    VARBINARY(520) NOT NULL PRIMARY KEY, -- the table: schema.name
    ordering  VARBINARY(520) NOT NULL, -- a digest of the columns that the ids and the positions are of
    closed    BIGINT NOT NULL, -- an untracked row up to this position counts as sent
    watermark BIGINT NOT NULL, -- fetches look for untracked rows above this position
    proven    BIGINT NOT NULL, -- no open transaction has a row up to this position
    seen      BIGINT NOT NULL, -- the highest position at the time seen_at
    seen_at   BIGINT NOT NULL, -- microseconds since 1970
    writers   TEXT NOT NULL -- the transactions that were writing at that time
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The rows that were sent lately, and the unsent rows at or below the watermark.
CREATE TABLE IF NOT EXISTS {{outbox_tracked}} (
    source  VARBINARY(520) NOT NULL,
    id      VARBINARY(1024) NOT NULL,
    guard   VARBINARY(520) NOT NULL, -- the row's event id or time, because an id can come back
    place   BIGINT NOT NULL, -- the row's position
    sent_at BIGINT, -- microseconds since 1970; NULL while the row is unsent
    PRIMARY KEY (source, id, guard),
    INDEX {{name:outbox_tracked_place}} (source, place),
    INDEX {{name:outbox_tracked_unsent}} (source, sent_at, place)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Text ids and composite keys are longer than a uuid.
ALTER TABLE {{hold}} MODIFY id VARBINARY(1024) NOT NULL;

UPDATE {{version}} SET version = 3;

-- +goose Down
-- The longer id stays: a shorter one would cut the ids of held rows.
UPDATE {{version}} SET version = 2;
DROP TABLE IF EXISTS {{outbox_tracked}};
DROP TABLE IF EXISTS {{outbox_progress}};
