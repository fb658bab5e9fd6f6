-- Schema version 7: a table has the conditions of each topic's branches, so that a relay whose
-- routes lack a branch can still make its copies. It also lists the branches that an operator
-- has retired against the routes. No existing table is changed.

-- +goose Up
CREATE TABLE {{outbox_condition}} (
    topic    TEXT NOT NULL PRIMARY KEY,
    branches TEXT NOT NULL,
    retired  TEXT NOT NULL
);

UPDATE {{version}} SET version = 7 WHERE version < 7;

-- +goose Down
DROP TABLE IF EXISTS {{outbox_condition}};
UPDATE {{version}} SET version = 6 WHERE version = 7;
