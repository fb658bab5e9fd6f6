-- Schema version 7: a table has the conditions of each topic's branches, so that a relay whose
-- routes lack a branch can still make its copies. It also lists the branches that an operator
-- has retired against the routes. No existing table is changed.
-- +goose NO TRANSACTION

-- +goose Up
CREATE TABLE IF NOT EXISTS {{outbox_condition}} (
    topic    VARBINARY(1024) NOT NULL PRIMARY KEY,
    branches MEDIUMBLOB NOT NULL,
    retired  BLOB NOT NULL
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

UPDATE {{version}} SET version = 7 WHERE version < 7;

-- +goose Down
DROP TABLE IF EXISTS {{outbox_condition}};
UPDATE {{version}} SET version = 6 WHERE version = 7;
