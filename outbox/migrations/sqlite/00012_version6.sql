-- Schema version 6: the health view shows a branch's copies under the topic that was written,
-- and two tables record the gaps in the history and the lowest release that may serve the outbox.

-- +goose Up
-- The stored topic of a copy ends with U+001F, an at sign and the name of its branch.
DROP VIEW IF EXISTS {{health}};
CREATE VIEW {{health}} AS
SELECT CAST(substr(marked, 1, instr(marked || char(31, 64), char(31, 64)) - 1) AS TEXT) AS topic,
       sum(pending)                      AS pending_events,
       max(0.0, coalesce(max(age), 0.0)) AS oldest_pending_seconds,
       sum(held)                         AS held_events,
       sum(scheduled)                    AS scheduled_events,
       sum(dead)                         AS dead_events,
       CAST(substr(marked, instr(marked || char(31, 64), char(31, 64)) + 2) AS TEXT) AS branch
FROM (
    SELECT topic AS marked, is_due AS pending, CASE WHEN is_due THEN (moment - max(queued_at, coalesce(available_at, 0))) / 1000.0 END AS age,
           held IS NOT NULL AS held, NOT is_due AS scheduled, 0 AS dead
    FROM (SELECT *, available_at IS NULL OR available_at <= moment AS is_due
          FROM {{name:outbox}},
               (SELECT CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) AS moment))
    UNION ALL
    SELECT topic, 0, NULL, 0, 0, 1 FROM {{name:dead}}
)
GROUP BY marked;

-- Periods in which delivered events could not enter the history, in seconds since 1970. A fixed
-- number of slots is reused. They fit into one page, so that they can be written on a full disk.
CREATE TABLE {{outbox_history_gap}} (
    slot         INTEGER PRIMARY KEY,
    first_second INTEGER NOT NULL,
    last_second  INTEGER NOT NULL,
    kept_until   INTEGER NOT NULL
);

-- A feature that earlier relays would get wrong has a row here while it is in use. A relay
-- refuses the outbox if the number of its release is below the value of lowest in any row.
CREATE TABLE {{outbox_release}} (
    feature TEXT    NOT NULL PRIMARY KEY,
    lowest  INTEGER NOT NULL
);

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
