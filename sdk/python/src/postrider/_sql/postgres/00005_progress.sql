-- The progress through an outbox table that Postrider reads and never writes.
-- A row's position is its number in the table's order, or its time in microseconds.

-- +goose Up
SET LOCAL lock_timeout = '3s';

-- One row for each such table.
CREATE TABLE {{outbox_progress}} (
    source    text NOT NULL PRIMARY KEY, -- the table: schema.name
    ordering  text NOT NULL, -- a digest of the columns that the ids and the positions are of
    closed    bigint NOT NULL, -- an untracked row up to this position counts as sent
    watermark bigint NOT NULL, -- fetches look for untracked rows above this position
    proven    bigint NOT NULL, -- no open transaction has a row up to this position
    seen      bigint NOT NULL, -- the highest position at the time seen_at
    seen_at   bigint NOT NULL, -- microseconds since 1970
    writers   text NOT NULL -- the transactions that were writing at that time
);

-- The rows that were sent lately, and the unsent rows at or below the watermark.
CREATE TABLE {{outbox_tracked}} (
    source  text NOT NULL,
    id      text NOT NULL,
    guard   text NOT NULL, -- the row's event id or time, because an id can come back
    place   bigint NOT NULL, -- the row's position
    sent_at bigint, -- microseconds since 1970; NULL while the row is unsent
    PRIMARY KEY (source, id, guard)
);
CREATE INDEX {{name:outbox_tracked_place}} ON {{outbox_tracked}} (source, place);
CREATE INDEX {{name:outbox_tracked_unsent}} ON {{outbox_tracked}} (source, place, id) WHERE sent_at IS NULL;

-- Reads a JSON path of a text or bytea column. The result is NULL if the column holds
-- no JSON: a plain cast would let one such row fail every fetch.
-- +goose StatementBegin
CREATE FUNCTION {{outbox_json_text}}(document bytea, path text[]) RETURNS text
    LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog AS $postrider$
DECLARE result text;
BEGIN
    BEGIN
        RETURN convert_from(document, 'UTF8')::json #>> path;
    EXCEPTION WHEN data_exception THEN
        -- PostgreSQL cannot read the escape of NUL or of half a surrogate pair, not even
        -- in another member. They become U+E000, and a result that has one is NULL.
        result := regexp_replace(convert_from(document, 'UTF8'),
            E'\\\\u0000|\\\\ud[89ab]..(?!\\\\ud[c-f])|(?<!\\\\ud[89ab]..)\\\\ud[c-f]..', E'\\\\ue000', 'gi')::json #>> path;
        RETURN CASE WHEN strpos(result, chr(57344)) = 0 AND strpos(result, 'ue000') = 0 THEN result END;
    END;
EXCEPTION WHEN data_exception OR statement_too_complex OR feature_not_supported THEN
    RETURN NULL;
END $postrider$;
-- +goose StatementEnd

UPDATE {{version}} SET version = 3;

-- +goose Down
SET LOCAL lock_timeout = '3s';
UPDATE {{version}} SET version = 2;
DROP FUNCTION {{outbox_json_text}}(bytea, text[]);
DROP TABLE {{outbox_tracked}};
DROP TABLE {{outbox_progress}};
