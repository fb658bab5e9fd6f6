-- What operators do to events, and who did it. No relay and no writer uses these
-- tables, so both go on while they are made, and without them.

-- +goose Up

-- One replay, retry, skip, discard or prune. Its counts change in the transaction
-- that changes the events.
CREATE TABLE IF NOT EXISTS {{outbox_operation}} (
    id         BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
    action     VARCHAR(20) NOT NULL,
    state      VARCHAR(20) NOT NULL,
    selection  TEXT        NOT NULL, -- the filter in words
    actor      TEXT        NOT NULL,
    reason     TEXT        NOT NULL,
    total      BIGINT      NOT NULL,
    done       BIGINT      NOT NULL DEFAULT 0,
    missed     BIGINT      NOT NULL DEFAULT 0,
    remainder  TEXT        NOT NULL, -- of a prune: its filter, and where it goes on
    planned_at DATETIME(6) NOT NULL,
    updated_at DATETIME(6) NOT NULL
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The frozen set of an operation, in the order in which it is worked off.
CREATE TABLE IF NOT EXISTS {{outbox_operation_item}} (
    operation BIGINT      NOT NULL,
    place     BIGINT      NOT NULL,
    identity  TEXT        NOT NULL, -- the event's id on the wire
    ref       TEXT        NOT NULL, -- its row as it was found
    missed    BOOLEAN     NOT NULL DEFAULT FALSE,
    PRIMARY KEY (operation, place)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Who did what. Rows are only ever added.
CREATE TABLE IF NOT EXISTS {{outbox_audit}} (
    id        BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
    acted_at  DATETIME(6) NOT NULL,
    actor     TEXT        NOT NULL, -- as the operator says
    db_user   TEXT        NOT NULL, -- as the database says
    action    VARCHAR(20) NOT NULL,
    operation BIGINT,
    detail    TEXT        NOT NULL,
    reason    TEXT        NOT NULL
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

UPDATE {{version}} SET version = 2;

-- +goose Down
UPDATE {{version}} SET version = 1;
DROP TABLE IF EXISTS {{outbox_audit}};
DROP TABLE IF EXISTS {{outbox_operation_item}};
DROP TABLE IF EXISTS {{outbox_operation}};
