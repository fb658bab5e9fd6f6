-- What the relay has to remember about rows of an outbox table that is not ours
-- and that has no columns for it.

-- +goose Up
SET LOCAL lock_timeout = '3s';
-- A row counts only while the row that it names exists and is unsent.
CREATE TABLE {{hold}} (
    source     text     NOT NULL, -- the table: schema.name
    id         text     NOT NULL, -- its row
    guard      text     NOT NULL, -- the row's event id or time, because an id can come back
    topic      text     NOT NULL,
    key        text     NOT NULL,
    lane       smallint NOT NULL,
    place      bigint   NOT NULL, -- the row's place in the order
    held       text CHECK (held IN ('retry', 'blocked', 'behind', 'sent')),
    retry_at   bigint, -- microseconds since 1970
    attempts   integer  NOT NULL DEFAULT 0,
    last_error text,
    generation integer  NOT NULL DEFAULT 0,
    PRIMARY KEY (source, id)
);

-- A closed key's rows, and whether a key is closed.
CREATE INDEX {{name:outbox_hold_key}} ON {{hold}} (source, topic, key, place)
    WHERE held IS NOT NULL;
-- The rows that are to be tried again.
CREATE INDEX {{name:outbox_hold_retry}} ON {{hold}} (source, retry_at)
    WHERE held = 'retry';

-- +goose Down
SET LOCAL lock_timeout = '3s';
DROP TABLE {{hold}};
