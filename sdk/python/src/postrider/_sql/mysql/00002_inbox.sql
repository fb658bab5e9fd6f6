-- The inbox: what a consumer has applied, and what it gave up, written in the
-- consumer's own transactions.

-- +goose Up

-- One row per applied event. No index but the key: each costs every consumer,
-- and housekeeping walks along the key.
CREATE TABLE IF NOT EXISTS {{inbox}} (
    consumer   VARBINARY(255)  NOT NULL,
    identity   VARBINARY(1024) NOT NULL,
    applied_at DATETIME(6)     NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    PRIMARY KEY (consumer, identity)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The last version of each subject that a consumer has applied, for those that
-- check versions.
CREATE TABLE IF NOT EXISTS {{inbox_version}} (
    consumer VARBINARY(255)  NOT NULL,
    topic    VARBINARY(255)  NOT NULL,
    `key`    VARBINARY(1024) NOT NULL,
    version  BIGINT          NOT NULL,
    PRIMARY KEY (consumer, topic, `key`)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Tries that have begun and not returned, for consumers that count crashes.
CREATE TABLE IF NOT EXISTS {{inbox_crash}} (
    consumer VARBINARY(255)  NOT NULL,
    identity VARBINARY(1024) NOT NULL,
    crashes  INT             NOT NULL DEFAULT 1,
    PRIMARY KEY (consumer, identity)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Consumers' dead letters: the message whole, as it came, with its cause. A
-- payload that is NULL is a tombstone.
CREATE TABLE IF NOT EXISTS {{inbox_dead}} (
    consumer     VARBINARY(255)  NOT NULL,
    identity     VARBINARY(1024) NOT NULL,
    topic        TEXT            NOT NULL,
    `key`        TEXT            NOT NULL DEFAULT (''),
    type         TEXT,
    content_type TEXT,
    headers      JSON,
    payload      LONGBLOB,
    attempts     INT             NOT NULL DEFAULT 0,
    class        TEXT            NOT NULL,
    cause        TEXT            NOT NULL,
    died_at      DATETIME(6)     NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    PRIMARY KEY (consumer, identity)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- +goose Down
DROP TABLE IF EXISTS {{inbox_dead}};
DROP TABLE IF EXISTS {{inbox_crash}};
DROP TABLE IF EXISTS {{inbox_version}};
DROP TABLE IF EXISTS {{inbox}};
