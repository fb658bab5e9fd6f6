-- Schema version 8: a lease has columns for its relay's protocol and report, and an event has one
-- for what relays remember of its failures. Run all statements in one session.
-- +goose NO TRANSACTION

-- +goose Up
-- Writers queue behind a statement that waits for the table, so it gives up soon.
-- MySQL before 8.0.24 takes the defaults of these tables for zero dates, which its usual mode refuses.
SET @postrider_lock_wait = @@session.lock_wait_timeout, @postrider_sql_mode = @@session.sql_mode;
SET SESSION lock_wait_timeout = 3,
    sql_mode = IF(VERSION() REGEXP '^8[.]0[.](1[6-9]|2[0-3])', 'STRICT_ALL_TABLES', @@session.sql_mode);

-- The origin is the random part of the ids of an adopted table's events. Tables that a relay has
-- used get none, so that their events keep their ids.
CREATE TABLE IF NOT EXISTS {{outbox_origin}} (
    origin VARCHAR(32) NOT NULL PRIMARY KEY
) ENGINE = InnoDB;
SET @postrider_origin = LEFT(SHA2(CONCAT(UUID(), RAND()), 256), 10);
INSERT INTO {{outbox_origin}} (origin) SELECT @postrider_origin FROM DUAL
WHERE NOT EXISTS (SELECT 1 FROM {{outbox_origin}}) AND NOT EXISTS (SELECT 1 FROM {{lane}} WHERE epoch > 0)
    AND NOT EXISTS (SELECT 1 FROM {{relay}}) AND NOT EXISTS (SELECT 1 FROM {{outbox_progress}})
    AND NOT EXISTS (SELECT 1 FROM {{delivered}}) AND NOT EXISTS (SELECT 1 FROM {{dead}});

-- MySQL has no ADD COLUMN IF NOT EXISTS, and an interrupted run must be repeatable.
SET @postrider_ddl = CONVERT(IF(
    EXISTS (SELECT 1 FROM information_schema.columns
        WHERE table_schema = {{text:schema}} AND table_name = {{text:outbox}} AND column_name = 'failures'),
    'DO 0',
    CONCAT('ALTER TABLE `', REPLACE({{text:schema}}, '`', '``'), '`.`', REPLACE({{text:outbox}}, '`', '``'),
        '` ADD COLUMN failures TEXT')
) USING utf8mb4);
PREPARE postrider_ddl FROM @postrider_ddl;
EXECUTE postrider_ddl;
DEALLOCATE PREPARE postrider_ddl;

SET @postrider_ddl = CONVERT(IF(
    EXISTS (SELECT 1 FROM information_schema.columns
        WHERE table_schema = {{text:schema}} AND table_name = {{text:hold}} AND column_name = 'failures'),
    'DO 0',
    CONCAT('ALTER TABLE `', REPLACE({{text:schema}}, '`', '``'), '`.`', REPLACE({{text:hold}}, '`', '``'),
        '` ADD COLUMN failures TEXT')
) USING utf8mb4);
PREPARE postrider_ddl FROM @postrider_ddl;
EXECUTE postrider_ddl;
DEALLOCATE PREPARE postrider_ddl;

SET @postrider_ddl = CONVERT(IF(
    EXISTS (SELECT 1 FROM information_schema.columns
        WHERE table_schema = {{text:schema}} AND table_name = {{text:relay}} AND column_name = 'protocol'),
    'DO 0',
    CONCAT('ALTER TABLE `', REPLACE({{text:schema}}, '`', '``'), '`.`', REPLACE({{text:relay}}, '`', '``'),
        '` ADD COLUMN protocol INT NOT NULL DEFAULT 0, ADD COLUMN report MEDIUMTEXT')
) USING utf8mb4);
PREPARE postrider_ddl FROM @postrider_ddl;
EXECUTE postrider_ddl;
DEALLOCATE PREPARE postrider_ddl;

-- One row says where the outbox delivers, so that a relay with another broker cannot consume its events.
CREATE TABLE IF NOT EXISTS {{outbox_place}} (
    id     INT NOT NULL PRIMARY KEY,
    places MEDIUMTEXT NOT NULL
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- An operation keeps its limit of events a second. NULL is unknown, and 0 is no limit.
-- Its turn counts how often it was started or continued, and so names its one runner.
SET @postrider_ddl = CONVERT(IF(
    EXISTS (SELECT 1 FROM information_schema.columns
        WHERE table_schema = {{text:schema}} AND table_name = {{text:outbox_operation}} AND column_name = 'rate'),
    'DO 0',
    CONCAT('ALTER TABLE `', REPLACE({{text:schema}}, '`', '``'), '`.`', REPLACE({{text:outbox_operation}}, '`', '``'),
        '` ADD COLUMN rate BIGINT, ADD COLUMN turn BIGINT NOT NULL DEFAULT 0')
) USING utf8mb4);
PREPARE postrider_ddl FROM @postrider_ddl;
EXECUTE postrider_ddl;
DEALLOCATE PREPARE postrider_ddl;

SET SESSION lock_wait_timeout = @postrider_lock_wait, sql_mode = @postrider_sql_mode;

UPDATE {{version}} SET version = 8 WHERE version < 8;

-- +goose Down
-- The columns suit every earlier version, so they stay.
DROP TABLE IF EXISTS {{outbox_origin}};
DROP TABLE IF EXISTS {{outbox_place}};
UPDATE {{version}} SET version = 7 WHERE version = 8;
