-- Schema version 5. It changes a table only on MySQL and MariaDB.

-- +goose Up
UPDATE {{version}} SET version = 5 WHERE version < 5;

-- +goose Down
UPDATE {{version}} SET version = 4;
