-- The doorbell costs a writer less. Only a function is replaced, so no table is locked.

-- +goose Up
SET LOCAL lock_timeout = '3s';

-- PostgreSQL prepares an expression in each transaction that reaches it, so the usual
-- path has few and small ones: the sequence's name is a constant unless the schema was
-- renamed, and the clock is read only if a relay has asked for the bell.
--
-- The function runs as its owner but with the writer's search_path, because a SET clause
-- would cost a quarter of it. Every function, operator and type must therefore be named
-- with its schema. Any error only costs the wake-up.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION {{ring}}() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER AS $postrider$
DECLARE
    asleep_until pg_catalog.int8;
    ahead        pg_catalog.float8;
BEGIN
    IF TG_TABLE_SCHEMA OPERATOR(pg_catalog.=) (pg_catalog.parse_ident($name${{schema}}$name$))[1]::pg_catalog.name THEN
        asleep_until := pg_catalog.pg_sequence_last_value($name${{bell}}$name$::pg_catalog.regclass);
    ELSE
        asleep_until := pg_catalog.pg_sequence_last_value(pg_catalog.to_regclass(
            pg_catalog.quote_ident(TG_TABLE_SCHEMA) OPERATOR(pg_catalog.||) $name$.{{name:bell}}$name$));
    END IF;
    IF asleep_until OPERATOR(pg_catalog.>) 0 THEN
        ahead := asleep_until OPERATOR(pg_catalog.-)
            (pg_catalog.date_part('epoch', pg_catalog.clock_timestamp()) OPERATOR(pg_catalog.*) 1000);
        IF ahead OPERATOR(pg_catalog.>=) 0 AND ahead OPERATOR(pg_catalog.<=) 2000 THEN
            PERFORM pg_catalog.pg_notify(pg_catalog.concat('postrider_', TG_RELID), '');
        END IF;
    END IF;
    RETURN NULL;
EXCEPTION WHEN OTHERS THEN
    RETURN NULL;
END $postrider$;
-- +goose StatementEnd

-- +goose Down
-- The function suits every earlier version, so it stays.
SET LOCAL lock_timeout = '3s';
