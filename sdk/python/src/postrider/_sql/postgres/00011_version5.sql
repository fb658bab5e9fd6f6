-- Schema version 5. It changes a table only on MySQL and MariaDB.

-- +goose Up
SET LOCAL lock_timeout = '3s';
UPDATE {{version}} SET version = 5 WHERE version < 5;

-- +goose Down
SET LOCAL lock_timeout = '3s';
UPDATE {{version}} SET version = 4;
