-- Schema version 6: the health view shows a branch's copies under the topic that was written,
-- and two tables record the gaps in the history and the lowest release that may serve the outbox.
-- Writers wait for no statement here, and each can be repeated. Run them in one session.
-- +goose NO TRANSACTION

-- +goose Up
-- A transaction that has read the view keeps it from being replaced.
SET @postrider_lock_wait = @@session.lock_wait_timeout;
SET SESSION lock_wait_timeout = 3;
-- The stored topic of a copy ends with U+001F, an at sign and the name of its branch.
-- The view runs as its definer, so that a monitoring user needs no privilege on the tables.
CREATE OR REPLACE VIEW {{health}} AS
SELECT CONVERT(written USING utf8mb4)     AS topic,
       CAST(SUM(pending) AS SIGNED)       AS pending_events,
       GREATEST(COALESCE(MAX(age), 0), 0) AS oldest_pending_seconds,
       CAST(SUM(held) AS SIGNED)          AS held_events,
       CAST(SUM(scheduled) AS SIGNED)     AS scheduled_events,
       CAST(SUM(dead) AS SIGNED)          AS dead_events,
       CONVERT(SUBSTRING(marked, LENGTH(written) + 3) USING utf8mb4) AS branch
FROM (
    SELECT topic AS marked, SUBSTRING_INDEX(topic, x'1f40', 1) AS written,
           COALESCE(available_at <= UTC_TIMESTAMP(6), TRUE) AS pending,
           CASE WHEN COALESCE(available_at <= UTC_TIMESTAMP(6), TRUE)
                THEN TIMESTAMPDIFF(MICROSECOND, GREATEST(queued_at, COALESCE(available_at, queued_at)), UTC_TIMESTAMP(6)) / 1000000 END AS age,
           held IS NOT NULL AS held, COALESCE(available_at > UTC_TIMESTAMP(6), FALSE) AS scheduled, 0 AS dead
    FROM {{outbox}}
    UNION ALL
    SELECT topic, SUBSTRING_INDEX(topic, x'1f40', 1) AS written, 0, NULL, 0, 0, 1 FROM {{dead}}
) AS events
GROUP BY marked, written;
SET SESSION lock_wait_timeout = @postrider_lock_wait;

-- Periods in which delivered events could not enter the history, in seconds since 1970. A fixed
-- number of slots is reused. They fit into one page, so that they can be written on a full disk.
CREATE TABLE IF NOT EXISTS {{outbox_history_gap}} (
    slot         INT    NOT NULL PRIMARY KEY,
    first_second BIGINT NOT NULL,
    last_second  BIGINT NOT NULL,
    kept_until   BIGINT NOT NULL
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- A feature that earlier relays would get wrong has a row here while it is in use. A relay
-- refuses the outbox if the number of its release is below the value of lowest in any row.
CREATE TABLE IF NOT EXISTS {{outbox_release}} (
    feature VARCHAR(64) NOT NULL PRIMARY KEY,
    lowest  INT NOT NULL
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

UPDATE {{version}} SET version = 6 WHERE version < 6;
-- In an outbox with branches, the row 1000 has replaced the row 5. It stays, beside the new row.
INSERT INTO {{version}} (version)
SELECT 6 FROM (SELECT min(version) AS oldest FROM {{version}}) AS versions WHERE oldest = 1000;

-- +goose Down
-- The view suits every earlier version, so it stays.
DROP TABLE IF EXISTS {{outbox_release}};
DROP TABLE IF EXISTS {{outbox_history_gap}};
DELETE FROM {{version}} WHERE version < 1000;
INSERT INTO {{version}} (version)
SELECT 5 FROM (SELECT count(*) AS n FROM {{version}}) AS versions WHERE n = 0;
