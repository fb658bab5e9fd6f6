-- The inbox: what a consumer has applied, and what it gave up, written in the
-- consumer's own transactions.

-- +goose Up
SET LOCAL lock_timeout = '3s';

-- One row per applied event. No index but the key: each costs every consumer,
-- and housekeeping walks along the key. Its texts are compared byte by byte, which
-- is faster, and stays right when an update of the system sorts a language anew: in
-- an index that is out of order a repeat would not be found.
CREATE TABLE {{inbox}} (
    consumer   text COLLATE "C" NOT NULL,
    identity   text COLLATE "C" NOT NULL,
    applied_at timestamptz      NOT NULL DEFAULT clock_timestamp(),
    PRIMARY KEY (consumer, identity)
);

-- The last version of each subject that a consumer has applied, for those that
-- check versions.
CREATE TABLE {{inbox_version}} (
    consumer text COLLATE "C" NOT NULL,
    topic    text COLLATE "C" NOT NULL,
    key      text COLLATE "C" NOT NULL,
    version  bigint           NOT NULL,
    PRIMARY KEY (consumer, topic, key)
);

-- Tries that have begun and not returned, for consumers that count crashes.
CREATE TABLE {{inbox_crash}} (
    consumer text COLLATE "C" NOT NULL,
    identity text COLLATE "C" NOT NULL,
    crashes  integer          NOT NULL DEFAULT 1,
    PRIMARY KEY (consumer, identity)
);

-- Consumers' dead letters: the message whole, as it came, with its cause. A
-- payload that is NULL is a tombstone.
CREATE TABLE {{inbox_dead}} (
    consumer     text COLLATE "C" NOT NULL,
    identity     text COLLATE "C" NOT NULL,
    topic        text             NOT NULL,
    key          text             NOT NULL DEFAULT '',
    type         text,
    content_type text,
    headers      jsonb,
    payload      bytea,
    attempts     integer          NOT NULL DEFAULT 0,
    class        text             NOT NULL,
    cause        text             NOT NULL,
    died_at      timestamptz      NOT NULL DEFAULT clock_timestamp(),
    PRIMARY KEY (consumer, identity)
);

-- For consumers in any language: true says that the event is new to the consumer
-- and is to be applied in this transaction. It runs with the caller's rights, who
-- needs INSERT on the inbox and nothing else.
-- +goose StatementBegin
CREATE FUNCTION {{inbox_claim}}(consumer text, identity text) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog AS $postrider$
BEGIN
    IF $1 = '' OR $2 = '' THEN -- else every event would be a repeat of the first
        RAISE invalid_parameter_value USING MESSAGE = 'consumer and identity must not be empty';
    END IF;
    INSERT INTO {{inbox}} (consumer, identity) VALUES ($1, $2) ON CONFLICT DO NOTHING;
    RETURN FOUND;
END $postrider$;
-- +goose StatementEnd

-- +goose Down
SET LOCAL lock_timeout = '3s';
DROP FUNCTION {{inbox_claim}}(text, text);
DROP TABLE {{inbox_dead}};
DROP TABLE IF EXISTS {{inbox_crash}};
DROP TABLE {{inbox_version}};
DROP TABLE {{inbox}};
