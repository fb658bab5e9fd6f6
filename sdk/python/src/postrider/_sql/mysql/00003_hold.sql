-- What the relay has to remember about rows of an outbox table that is not ours
-- and that has no columns for it.

-- +goose Up
-- A row counts only while the row that it names exists and is unsent.
CREATE TABLE IF NOT EXISTS {{hold}} (
    source     VARBINARY(520)  NOT NULL, -- the table: schema.name
    id         VARBINARY(64)   NOT NULL, -- its row
    guard      VARBINARY(64)   NOT NULL, -- the row's event id or time, because an id can come back
    topic      VARBINARY(255)  NOT NULL,
    `key`      VARBINARY(1024) NOT NULL,
    lane       SMALLINT        NOT NULL,
    place      BIGINT          NOT NULL, -- the row's place in the order
    held       VARBINARY(7) CHECK (held IN ('retry', 'blocked', 'behind', 'sent')),
    retry_at   BIGINT, -- microseconds since 1970
    attempts   INT             NOT NULL DEFAULT 0,
    last_error TEXT,
    generation INT             NOT NULL DEFAULT 0,
    PRIMARY KEY (source, id),
    -- A closed key's rows, and whether a key is closed.
    INDEX {{name:outbox_hold_key}} (source, topic, `key`, place),
    -- The rows that are to be tried again.
    INDEX {{name:outbox_hold_retry}} (source, held, retry_at)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- +goose Down
DROP TABLE IF EXISTS {{hold}};
