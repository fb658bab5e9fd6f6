-- Schema version 9: an event keeps its first delivery through a replay. Run all statements in one session.
-- +goose NO TRANSACTION

-- +goose Up
-- A rebuild of a read model has one record, and a list of the events that its handler has yet to apply again.
-- An erasure keeps a key's earlier events out of later rebuilds. The times are in microseconds since 1970.
CREATE TABLE IF NOT EXISTS {{outbox_rebuild}} (
    consumer    VARBINARY(255) NOT NULL,
    handler     TEXT NOT NULL,
    branch      TEXT NOT NULL,
    concurrency BIGINT NOT NULL,
    started_at  BIGINT NOT NULL,
    phase       TEXT NOT NULL,
    total       BIGINT NOT NULL,
    done        BIGINT NOT NULL,
    stuck       TEXT NOT NULL,
    cause       TEXT NOT NULL,
    holder      TEXT NOT NULL,
    revision    BIGINT NOT NULL,
    signals     BIGINT NOT NULL,
    PRIMARY KEY (consumer)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
CREATE TABLE IF NOT EXISTS {{outbox_rebuild_item}} (
    consumer VARBINARY(255) NOT NULL,
    place    BIGINT NOT NULL,
    envelope LONGTEXT NOT NULL,
    payload  LONGBLOB,
    PRIMARY KEY (consumer, place)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
CREATE TABLE IF NOT EXISTS {{outbox_erasure}} (
    key_hash  VARBINARY(64) NOT NULL,
    topic     VARBINARY(2048) NOT NULL,
    erased_at BIGINT NOT NULL,
    PRIMARY KEY (key_hash, topic)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Writers queue behind a statement that waits for the table, so it gives up soon.
-- MySQL before 8.0.24 takes the defaults of these tables for zero dates, which its usual mode refuses.
SET @postrider_lock_wait = @@session.lock_wait_timeout, @postrider_sql_mode = @@session.sql_mode;
SET SESSION lock_wait_timeout = 3,
    sql_mode = IF(VERSION() REGEXP '^8[.]0[.](1[6-9]|2[0-3])', 'STRICT_ALL_TABLES', @@session.sql_mode);

-- A replay gives an event the time and the row of its first delivery. The history is in the order of
-- those deliveries, except for the rows that it has already: they lack ordered_by_time.
-- MySQL has no ADD COLUMN IF NOT EXISTS, and an interrupted run must be repeatable.
SET @postrider_ddl = CONVERT(IF(
    EXISTS (SELECT 1 FROM information_schema.columns
        WHERE table_schema = {{text:schema}} AND table_name = {{text:delivered}} AND column_name = 'first_id'),
    'DO 0',
    CONCAT('ALTER TABLE `', REPLACE({{text:schema}}, '`', '``'), '`.`', REPLACE({{text:delivered}}, '`', '``'),
        '` ADD COLUMN first_delivered_at DATETIME(6), ADD COLUMN first_id BIGINT, ADD COLUMN ordered_by_time BOOLEAN')
) USING utf8mb4);
PREPARE postrider_ddl FROM @postrider_ddl;
EXECUTE postrider_ddl;
DEALLOCATE PREPARE postrider_ddl;
ALTER TABLE {{delivered}} ALTER COLUMN ordered_by_time SET DEFAULT 1;

SET @postrider_ddl = CONVERT(IF(
    EXISTS (SELECT 1 FROM information_schema.columns
        WHERE table_schema = {{text:schema}} AND table_name = {{text:dead}} AND column_name = 'first_id'),
    'DO 0',
    CONCAT('ALTER TABLE `', REPLACE({{text:schema}}, '`', '``'), '`.`', REPLACE({{text:dead}}, '`', '``'),
        '` ADD COLUMN first_delivered_at DATETIME(6), ADD COLUMN first_id BIGINT')
) USING utf8mb4);
PREPARE postrider_ddl FROM @postrider_ddl;
EXECUTE postrider_ddl;
DEALLOCATE PREPARE postrider_ddl;

SET @postrider_ddl = CONVERT(IF(
    EXISTS (SELECT 1 FROM information_schema.columns
        WHERE table_schema = {{text:schema}} AND table_name = {{text:outbox}} AND column_name = 'first_id'),
    'DO 0',
    CONCAT('ALTER TABLE `', REPLACE({{text:schema}}, '`', '``'), '`.`', REPLACE({{text:outbox}}, '`', '``'),
        '` ADD COLUMN first_delivered_at DATETIME(6), ADD COLUMN first_id BIGINT')
) USING utf8mb4);
PREPARE postrider_ddl FROM @postrider_ddl;
EXECUTE postrider_ddl;
DEALLOCATE PREPARE postrider_ddl;

SET SESSION lock_wait_timeout = @postrider_lock_wait, sql_mode = @postrider_sql_mode;

UPDATE {{version}} SET version = 9 WHERE version < 9;

-- +goose Down
-- A rebuild has the only list of the events that its read model lacks. The tables of rebuilds and erasures
-- stay until the outbox goes, so that an erased key is still known after the next upgrade.
SET @postrider_mode = IF(EXISTS (SELECT 1 FROM {{outbox_rebuild}}),
    'postrider: an unfinished rebuild would be lost. Finish it first.', @@session.sql_mode);
SET SESSION sql_mode = @postrider_mode;

-- The columns suit every earlier version, so they stay.
UPDATE {{version}} SET version = 8 WHERE version = 9;
