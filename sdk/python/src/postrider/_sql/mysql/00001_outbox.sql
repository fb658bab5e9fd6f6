-- The outbox, its history, its dead letters and the relays' own tables, for
-- MySQL 8.0.16 and later and MariaDB 10.6 and later.
--
-- Topics, keys and ids are compared byte by byte: in a text column 'evt-A' is
-- 'evt-a' and 'x' is 'x '. Times are UTC, whatever the session's time zone is.
--
-- These servers commit each statement that makes or drops a table, so a run that
-- was cut off leaves a part of them. IF NOT EXISTS lets the next run finish it.

-- +goose Up

-- Only what is pending: settling moves a row to the history, so the table is
-- nearly empty in a healthy system and its indexes stay small.
--
-- topic and `key` have room for one byte more than they may hold: a session
-- without strict mode cuts what is too long, and the CHECK could not tell.
CREATE TABLE IF NOT EXISTS {{outbox}} (
    id              BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
    event_id        VARCHAR(36) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT (UUID()),
    generation      INT NOT NULL DEFAULT 0,
    topic           VARBINARY(256) NOT NULL,
    `key`           VARBINARY(1025) NOT NULL DEFAULT '',
    type            TEXT,
    schema_version  INT,
    subject_version BIGINT,
    payload         LONGBLOB,
    content_type    TEXT NOT NULL DEFAULT ('application/json'),
    headers         JSON,
    created_at      DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    queued_at       DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    available_at    DATETIME(6),
    held            VARCHAR(7) CHARACTER SET ascii COLLATE ascii_bin,
    retry_at        DATETIME(6),
    attempts        INT NOT NULL DEFAULT 0,
    last_error      TEXT,
    -- There are no partial indexes here. These columns say where a row stands,
    -- and keep what a row does not need out of the two indexes:
    -- state is 0 for a row that may be fetched, 1 for a scheduled one, 2 for a
    -- held one.
    state           TINYINT AS (CASE WHEN held IS NOT NULL THEN 2 WHEN available_at > queued_at THEN 1 ELSE 0 END) STORED,
    held_key        VARBINARY(1025) AS (CASE WHEN held IS NOT NULL THEN `key` ELSE '' END) STORED,
    due_at          DATETIME(6) AS (CASE WHEN held IS NOT NULL THEN retry_at WHEN available_at > queued_at THEN available_at END) STORED,
    -- The lane: the first byte of the SHA-256 of the key, or of the event id's 16
    -- bytes where the key is empty.
    lane            TINYINT UNSIGNED AS (ASCII(UNHEX(SHA2(CASE WHEN `key` = '' THEN UNHEX(REPLACE(event_id, '-', '')) ELSE `key` END, 256)))) STORED,
    -- The fetch, the lowest rows of a topic; and a closed key's rows.
    INDEX {{name:outbox_hot}} (topic, state, held_key, id, lane),
    -- What falls due: retries and scheduled events.
    INDEX {{name:outbox_retry}} (state, due_at),
    -- Lower case, because ids are compared as text.
    CONSTRAINT {{name:outbox_event_id_uuid}} CHECK ((event_id LIKE '________-____-____-____-____________'
        AND event_id = LOWER(event_id) AND LENGTH(UNHEX(REPLACE(event_id, '-', ''))) = 16) IS TRUE),
    CONSTRAINT {{name:outbox_topic_length}} CHECK (LENGTH(topic) BETWEEN 1 AND 255),
    CONSTRAINT {{name:outbox_key_length}} CHECK (LENGTH(`key`) <= 1024),
    -- UTF-8 without NUL, whatever the writer's character set was.
    CONSTRAINT {{name:outbox_topic_text}} CHECK ((CAST(CONVERT(topic USING utf8mb4) AS BINARY) = topic AND LOCATE(x'00', topic) = 0) IS TRUE),
    CONSTRAINT {{name:outbox_key_text}} CHECK ((CAST(CONVERT(`key` USING utf8mb4) AS BINARY) = `key` AND LOCATE(x'00', `key`) = 0) IS TRUE),
    CONSTRAINT {{name:outbox_headers_object}} CHECK (JSON_TYPE(headers) = 'OBJECT'),
    CONSTRAINT {{name:outbox_held_state}} CHECK (held IN ('retry', 'blocked', 'behind'))
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Delivered events for the retention, removed from the front of the primary key
-- in small batches.
CREATE TABLE IF NOT EXISTS {{delivered}} (
    delivered_at    DATETIME(6) NOT NULL,
    id              BIGINT NOT NULL,
    event_id        VARCHAR(36) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    generation      INT NOT NULL,
    topic           VARBINARY(256) NOT NULL,
    `key`           VARBINARY(1025) NOT NULL,
    type            TEXT,
    schema_version  INT,
    subject_version BIGINT,
    payload         LONGBLOB,
    content_type    TEXT NOT NULL,
    headers         JSON,
    created_at      DATETIME(6) NOT NULL,
    queued_at       DATETIME(6) NOT NULL,
    available_at    DATETIME(6),
    held            VARCHAR(7) CHARACTER SET ascii COLLATE ascii_bin,
    retry_at        DATETIME(6),
    attempts        INT NOT NULL,
    last_error      TEXT,
    PRIMARY KEY (delivered_at, id)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Dead letters keep the event whole, with its cause.
CREATE TABLE IF NOT EXISTS {{dead}} (
    id              BIGINT NOT NULL,
    event_id        VARCHAR(36) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    generation      INT NOT NULL,
    topic           VARBINARY(256) NOT NULL,
    `key`           VARBINARY(1025) NOT NULL,
    type            TEXT,
    schema_version  INT,
    subject_version BIGINT,
    payload         LONGBLOB,
    content_type    TEXT NOT NULL,
    headers         JSON,
    created_at      DATETIME(6) NOT NULL,
    queued_at       DATETIME(6) NOT NULL,
    available_at    DATETIME(6),
    held            VARCHAR(7) CHARACTER SET ascii COLLATE ascii_bin,
    retry_at        DATETIME(6),
    attempts        INT NOT NULL,
    last_error      TEXT,
    cause_class     TEXT NOT NULL,
    cause           TEXT NOT NULL,
    died_at         DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    PRIMARY KEY (id, event_id, generation),
    INDEX {{name:outbox_dead_died}} (died_at, id)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- One row per running relay: its lease is the counter beat.
CREATE TABLE IF NOT EXISTS {{relay}} (
    instance    VARCHAR(255) NOT NULL PRIMARY KEY,
    epoch       BIGINT NOT NULL,
    beat        BIGINT NOT NULL,
    host        TEXT NOT NULL,
    version     TEXT NOT NULL,
    claim       VARCHAR(20) NOT NULL DEFAULT 'lanes',
    -- Destinations that it cannot reach, hashed, one a line: another that can
    -- takes its lanes.
    unreachable TEXT NOT NULL DEFAULT (''),
    started_at  DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6))
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Changes only when a lane moves. The epoch of a lane only grows.
CREATE TABLE IF NOT EXISTS {{lane}} (
    lane  SMALLINT NOT NULL PRIMARY KEY,
    owner VARCHAR(255),
    epoch BIGINT NOT NULL DEFAULT 0
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
INSERT IGNORE INTO {{lane}} (lane)
WITH RECURSIVE n (lane) AS (SELECT 0 UNION ALL SELECT lane + 1 FROM n WHERE lane < 255) SELECT lane FROM n;

-- What operators paused.
CREATE TABLE IF NOT EXISTS {{control}} (
    kind   VARBINARY(64) NOT NULL,
    name   VARBINARY(1024) NOT NULL,
    `by`   TEXT NOT NULL DEFAULT (''),
    since  DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    reason TEXT NOT NULL DEFAULT (''),
    PRIMARY KEY (kind, name)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Monitoring with SQL alone, also when no relay runs.
CREATE OR REPLACE VIEW {{health}} AS
SELECT CONVERT(topic USING utf8mb4)       AS topic,
       CAST(SUM(pending) AS SIGNED)       AS pending_events,
       GREATEST(COALESCE(MAX(age), 0), 0) AS oldest_pending_seconds,
       CAST(SUM(held) AS SIGNED)          AS held_events,
       CAST(SUM(scheduled) AS SIGNED)     AS scheduled_events,
       CAST(SUM(dead) AS SIGNED)          AS dead_events
FROM (
    SELECT topic, COALESCE(available_at <= UTC_TIMESTAMP(6), TRUE) AS pending,
           CASE WHEN COALESCE(available_at <= UTC_TIMESTAMP(6), TRUE)
                THEN TIMESTAMPDIFF(MICROSECOND, GREATEST(queued_at, COALESCE(available_at, queued_at)), UTC_TIMESTAMP(6)) / 1000000 END AS age,
           held IS NOT NULL AS held, COALESCE(available_at > UTC_TIMESTAMP(6), FALSE) AS scheduled, 0 AS dead
    FROM {{outbox}}
    UNION ALL
    SELECT topic, 0, NULL, 0, 0, 1 FROM {{dead}}
) AS events
GROUP BY topic;

-- The version of these tables, whatever tool ran this file: every tool keeps
-- its own list elsewhere, and a relay has to know what it meets. The last one, so
-- that it is there only if all are.
CREATE TABLE IF NOT EXISTS {{version}} (
    version INT NOT NULL PRIMARY KEY
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
INSERT IGNORE INTO {{version}} (version) VALUES (1);

-- +goose Down
DROP VIEW IF EXISTS {{health}};
DROP TABLE IF EXISTS {{outbox}};
DROP TABLE IF EXISTS {{delivered}};
DROP TABLE IF EXISTS {{dead}};
DROP TABLE IF EXISTS {{relay}};
DROP TABLE IF EXISTS {{lane}};
DROP TABLE IF EXISTS {{control}};
DROP TABLE IF EXISTS {{version}};
