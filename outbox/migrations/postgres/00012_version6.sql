-- Schema version 6: the health view shows a branch's copies under the topic that was written,
-- and two tables record the gaps in the history and the lowest release that may serve the outbox.
-- Large payloads also cost less. No row is rewritten, and each statement can be repeated.

-- +goose Up
SET LOCAL lock_timeout = '3s';

-- Periods in which delivered events could not enter the history, in seconds since 1970. A fixed
-- number of slots is reused. They fit into one page, so that they can be written on a full disk.
-- The readers of the history may read the table, and the roles that deliver may write it.
-- +goose StatementBegin
DO $postrider$
DECLARE
    keeper regrole := (SELECT relowner FROM pg_class WHERE oid = to_regclass($name${{version}}$name$));
    holder text;
    rights text;
BEGIN
    CREATE TABLE IF NOT EXISTS {{outbox_history_gap}} (
        slot         integer PRIMARY KEY,
        first_second bigint  NOT NULL,
        last_second  bigint  NOT NULL,
        kept_until   bigint  NOT NULL
    );
    -- This row is no gap. It allocates the first pages of the table and its index.
    INSERT INTO {{outbox_history_gap}} (slot, first_second, last_second, kept_until) VALUES (0, 0, 0, 0) ON CONFLICT DO NOTHING;
    FOR holder, rights IN SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END,
            CASE a.privilege_type WHEN 'SELECT' THEN 'SELECT' ELSE 'SELECT, INSERT, UPDATE' END
        FROM pg_class c, aclexplode(c.relacl) a
        WHERE c.oid = to_regclass($name${{delivered}}$name$) AND a.privilege_type = 'SELECT'
           OR c.oid = to_regclass($name${{outbox}}$name$) AND a.privilege_type = 'DELETE'
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', rights, $name${{outbox_history_gap}}$name$, holder);
    END LOOP;
    BEGIN
        EXECUTE format('ALTER TABLE %s OWNER TO %s', $name${{outbox_history_gap}}$name$, keeper);
    EXCEPTION WHEN insufficient_privilege THEN
        EXECUTE format('GRANT SELECT, INSERT, UPDATE ON %s TO %s', $name${{outbox_history_gap}}$name$, keeper);
    END;
END $postrider$;
-- +goose StatementEnd

-- A feature that earlier relays would get wrong has a row here while it is in use. A relay
-- refuses the outbox if the number of its release is below the value of lowest in any row.
-- The table gets the owner and the readers of the version table, whichever login creates it.
-- +goose StatementBegin
DO $postrider$
DECLARE
    model  regclass := to_regclass($name${{version}}$name$);
    keeper regrole  := (SELECT relowner FROM pg_class WHERE oid = model);
    reader text;
BEGIN
    CREATE TABLE IF NOT EXISTS {{outbox_release}} (
        feature text    PRIMARY KEY,
        lowest  integer NOT NULL
    );
    PERFORM feature, lowest FROM {{outbox_release}}; -- This fails if the table is not ours.
    FOR reader IN SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_class c, aclexplode(c.relacl) a WHERE c.oid = model AND a.privilege_type = 'SELECT'
    LOOP
        EXECUTE format('GRANT SELECT ON %s TO %s', $name${{outbox_release}}$name$, reader);
    END LOOP;
    BEGIN
        EXECUTE format('ALTER TABLE %s OWNER TO %s', $name${{outbox_release}}$name$, keeper);
    EXCEPTION WHEN insufficient_privilege THEN
        EXECUTE format('GRANT SELECT ON %s TO %s', $name${{outbox_release}}$name$, keeper);
    END;
END $postrider$;
-- +goose StatementEnd

-- A compressed payload that fits a page stays in its row of the history. In a TOAST table it would
-- need several rows and index entries, and vacuum would write their pages to the log once more.
ALTER TABLE IF EXISTS {{delivered_0}} SET (toast_tuple_target = 8160);
ALTER TABLE IF EXISTS {{delivered_1}} SET (toast_tuple_target = 8160);
ALTER TABLE IF EXISTS {{delivered_2}} SET (toast_tuple_target = 8160);
ALTER TABLE IF EXISTS {{delivered_3}} SET (toast_tuple_target = 8160);
ALTER TABLE IF EXISTS {{delivered_4}} SET (toast_tuple_target = 8160);
ALTER TABLE IF EXISTS {{delivered_5}} SET (toast_tuple_target = 8160);
ALTER TABLE IF EXISTS {{delivered_6}} SET (toast_tuple_target = 8160);
ALTER TABLE IF EXISTS {{delivered_7}} SET (toast_tuple_target = 8160);

-- Replacing a view keeps its owner and its grants, but resets options such as security_invoker.
-- +goose StatementBegin
DO $postrider$ BEGIN
    PERFORM set_config('postrider.view_options', coalesce(
        (SELECT array_to_string(reloptions, ', ') FROM pg_class WHERE oid = to_regclass($name${{health}}$name$)), ''), false);
END $postrider$;
-- +goose StatementEnd
-- The stored topic of a copy ends with U+001F, an at sign and the name of its branch.
CREATE OR REPLACE VIEW {{health}} AS
SELECT split_part(coalesce(o.topic, d.topic), chr(31) || '@', 1) AS topic,
       coalesce(o.pending_events, 0)                             AS pending_events,
       coalesce(o.oldest_pending_seconds, 0)                     AS oldest_pending_seconds,
       coalesce(o.held_events, 0)                                AS held_events,
       coalesce(o.scheduled_events, 0)                           AS scheduled_events,
       coalesce(d.dead_events, 0)                                AS dead_events,
       split_part(coalesce(o.topic, d.topic), chr(31) || '@', 2) AS branch
FROM (
    SELECT topic,
           count(*) FILTER (WHERE available_at IS NULL OR available_at <= clock_timestamp()) AS pending_events,
           greatest(extract(epoch FROM clock_timestamp() - min(greatest(queued_at, available_at))
               FILTER (WHERE available_at IS NULL OR available_at <= clock_timestamp())), 0)::float8 AS oldest_pending_seconds,
           count(*) FILTER (WHERE held IS NOT NULL) AS held_events,
           count(*) FILTER (WHERE available_at > clock_timestamp()) AS scheduled_events
    FROM {{outbox}} GROUP BY topic
) o
FULL JOIN (SELECT topic, count(*) AS dead_events FROM {{dead}} GROUP BY topic) d ON d.topic = o.topic;
-- +goose StatementBegin
DO $postrider$ BEGIN
    IF current_setting('postrider.view_options') <> '' THEN
        EXECUTE format('ALTER VIEW %s SET (%s)', $name${{health}}$name$, current_setting('postrider.view_options'));
    END IF;
END $postrider$;
-- +goose StatementEnd

-- This step locks writers out until the commit, so it comes last. A running relay locks the two
-- tables in either order, which can cause a deadlock.
-- +goose StatementBegin
DO $postrider$ BEGIN
FOR attempt IN 1..3 LOOP
    BEGIN
        -- PostgreSQL compresses a row of more than 2 kB inside the transaction that writes it, and
        -- lz4 is faster than the default. A method that the owner has chosen stays.
        IF EXISTS (SELECT FROM pg_settings WHERE name = 'default_toast_compression' AND 'lz4' = ANY (enumvals))
           AND EXISTS (SELECT FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid
               WHERE c.oid = to_regclass($name${{outbox}}$name$) AND c.relkind = 'r' AND pg_has_role(c.relowner, 'USAGE')
                 AND a.attname = 'payload' AND a.attcompression = '') THEN
            ALTER TABLE {{outbox}} ALTER payload SET COMPRESSION lz4;
        END IF;
        -- The current schema of a relay that names none. Relays that differ in it belong to
        -- different applications.
        IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass($name${{relay}}$name$) AND attname = 'home_schema') THEN
            ALTER TABLE {{relay}} ADD COLUMN home_schema text;
        END IF;
        EXIT;
    EXCEPTION WHEN deadlock_detected THEN
        IF attempt = 3 THEN
            RAISE;
        END IF;
    END;
END LOOP;
END $postrider$;
-- +goose StatementEnd

UPDATE {{version}} SET version = 6 WHERE version < 6;
-- In an outbox with branches, the row 1000 has replaced the row 5. It stays, beside the new row.
INSERT INTO {{version}} (version)
SELECT 6 FROM (SELECT min(version) AS oldest FROM {{version}}) AS versions WHERE oldest = 1000;

-- +goose Down
-- The view, the column and the storage parameters suit every earlier version, so they stay.
SET LOCAL lock_timeout = '3s';
DROP TABLE IF EXISTS {{outbox_release}};
DROP TABLE IF EXISTS {{outbox_history_gap}};
DELETE FROM {{version}} WHERE version < 1000;
INSERT INTO {{version}} (version)
SELECT 5 FROM (SELECT count(*) AS n FROM {{version}}) AS versions WHERE n = 0;
