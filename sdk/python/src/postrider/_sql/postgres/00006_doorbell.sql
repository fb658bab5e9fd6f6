-- The doorbell never fails a writer, and vacuum of the history never stalls a standby.

-- +goose Up
SET LOCAL lock_timeout = '3s';

-- The sequence is looked up in the table's present schema, which may have been renamed.
-- Any error, such as a privilege that was lost when the tables changed owner, only
-- costs the wake-up: the relay's poll finds the event. The block writes nothing, so
-- it uses up no transaction id.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION {{ring}}() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $postrider$
BEGIN
    IF pg_sequence_last_value(to_regclass(quote_ident(TG_TABLE_SCHEMA) || $name$.{{name:bell}}$name$))
            - date_part('epoch', clock_timestamp()) * 1000 BETWEEN 0 AND 2000 THEN
        PERFORM pg_notify('postrider_' || TG_RELID::text, '');
    END IF;
    RETURN NULL;
EXCEPTION WHEN OTHERS THEN
    RETURN NULL;
END $postrider$;
-- +goose StatementEnd

-- Where there are standbys, expired history is removed with DELETE. Vacuum would then
-- shorten the files under an exclusive lock, which standbys have to replay.
ALTER TABLE IF EXISTS {{delivered_0}} SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE IF EXISTS {{delivered_1}} SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE IF EXISTS {{delivered_2}} SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE IF EXISTS {{delivered_3}} SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE IF EXISTS {{delivered_4}} SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE IF EXISTS {{delivered_5}} SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE IF EXISTS {{delivered_6}} SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE IF EXISTS {{delivered_7}} SET (vacuum_truncate = off, toast.vacuum_truncate = off);

-- +goose Down
-- Both changes suit every earlier version, so they stay.
SET LOCAL lock_timeout = '3s';
