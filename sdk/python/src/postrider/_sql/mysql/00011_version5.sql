-- Schema version 5: an index that finds the rows of one key. A fetch that starts above
-- deleted rows uses it to prove that no earlier row of its keys lies below that start.
-- Writers continue while the index is built. Run all statements in one session.
-- +goose NO TRANSACTION

-- +goose Up
-- MySQL has no ADD INDEX IF NOT EXISTS, and an interrupted run must be repeatable.
SET @postrider_ddl = CONVERT(IF(
    EXISTS (SELECT 1 FROM information_schema.statistics
        WHERE table_schema = {{text:schema}} AND table_name = {{text:outbox}} AND index_name = {{text:outbox_key}}),
    'DO 0',
    CONCAT('ALTER TABLE `', REPLACE({{text:schema}}, '`', '``'), '`.`', REPLACE({{text:outbox}}, '`', '``'),
        '` ADD INDEX `', REPLACE({{text:outbox_key}}, '`', '``'), '` (`key`, topic, state), ALGORITHM = INPLACE, LOCK = NONE')
) USING utf8mb4);
PREPARE postrider_ddl FROM @postrider_ddl;

-- Writers queue behind a statement that waits for the table, so it gives up soon.
-- MySQL before 8.0.24 takes the defaults of this table for zero dates, which its usual mode refuses.
SET @postrider_lock_wait = @@session.lock_wait_timeout, @postrider_sql_mode = @@session.sql_mode;
SET SESSION lock_wait_timeout = 3,
    sql_mode = IF(VERSION() REGEXP '^8[.]0[.](1[6-9]|2[0-3])', 'STRICT_ALL_TABLES', @@session.sql_mode);
EXECUTE postrider_ddl;
SET SESSION lock_wait_timeout = @postrider_lock_wait, sql_mode = @postrider_sql_mode;
DEALLOCATE PREPARE postrider_ddl;

UPDATE {{version}} SET version = 5 WHERE version < 5;

-- +goose Down
-- The index suits every earlier version, and a running relay may use it, so it stays.
UPDATE {{version}} SET version = 4;
