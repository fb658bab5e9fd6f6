-- Schema version 8: a lease has columns for its relay's protocol and report, and an event has one
-- for what relays remember of its failures. No row is rewritten, and each statement can be repeated.

-- +goose Up
SET LOCAL lock_timeout = '3s';

-- The first relay of a protocol converts what earlier ones have stored. The roles that may end a
-- lease get the privileges for that.
-- +goose StatementBegin
DO $postrider$
DECLARE holder text;
BEGIN
    FOR holder IN SELECT a.grantee::regrole::text FROM pg_class c, aclexplode(c.relacl) a
        WHERE c.oid = to_regclass($name${{relay}}$name$) AND a.privilege_type = 'DELETE' AND a.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT SELECT, INSERT ON %s TO %s', $name${{outbox_release}}$name$, holder);
        EXECUTE format('GRANT DELETE ON %s TO %s', $name${{version}}$name$, holder);
        EXECUTE format('GRANT SELECT, UPDATE ON %s TO %s', $name${{hold}}$name$, holder);
    END LOOP;
END $postrider$;
-- +goose StatementEnd

-- The origin is the random part of the ids of an adopted table's events. Tables that a relay has
-- used get none, so that their events keep their ids.
-- The table gets the owner and the readers of the version table, whichever login creates it.
-- +goose StatementBegin
DO $postrider$
DECLARE
    model  regclass := to_regclass($name${{version}}$name$);
    keeper regrole  := (SELECT relowner FROM pg_class WHERE oid = model);
    reader text;
BEGIN
    CREATE TABLE IF NOT EXISTS {{outbox_origin}} (
        origin text PRIMARY KEY
    );
    INSERT INTO {{outbox_origin}} (origin) SELECT right(gen_random_uuid()::text, 10)
    WHERE NOT EXISTS (SELECT 1 FROM {{outbox_origin}}) AND NOT EXISTS (SELECT 1 FROM {{lane}} WHERE epoch > 0)
        AND NOT EXISTS (SELECT 1 FROM {{relay}}) AND NOT EXISTS (SELECT 1 FROM {{outbox_progress}})
        AND NOT EXISTS (SELECT 1 FROM {{delivered}}) AND NOT EXISTS (SELECT 1 FROM {{dead}});
    FOR reader IN SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_class c, aclexplode(c.relacl) a WHERE c.oid = model AND a.privilege_type = 'SELECT'
    LOOP
        EXECUTE format('GRANT SELECT ON %s TO %s', $name${{outbox_origin}}$name$, reader);
    END LOOP;
    BEGIN
        EXECUTE format('ALTER TABLE %s OWNER TO %s', $name${{outbox_origin}}$name$, keeper);
    EXCEPTION WHEN insufficient_privilege THEN
        EXECUTE format('GRANT SELECT, INSERT ON %s TO %s', $name${{outbox_origin}}$name$, keeper);
    END;
END $postrider$;
-- +goose StatementEnd

-- One row says where the outbox delivers, so that a relay with another broker cannot consume its events.
-- The table gets the owner and the privileges of the leases, whichever login creates it.
-- +goose StatementBegin
DO $postrider$
DECLARE
    model  regclass := to_regclass($name${{relay}}$name$);
    keeper regrole  := (SELECT relowner FROM pg_class WHERE oid = model);
    holder text;
    rights text;
BEGIN
    CREATE TABLE IF NOT EXISTS {{outbox_place}} (
        id     integer PRIMARY KEY,
        places text    NOT NULL
    );
    PERFORM id, places FROM {{outbox_place}}; -- This fails if the table is not ours.
    FOR holder, rights IN SELECT a.grantee::regrole::text, a.privilege_type FROM pg_class c, aclexplode(c.relacl) a
        WHERE c.oid = model AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE') AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', rights, $name${{outbox_place}}$name$, holder);
    END LOOP;
    BEGIN
        EXECUTE format('ALTER TABLE %s OWNER TO %s', $name${{outbox_place}}$name$, keeper);
    EXCEPTION WHEN insufficient_privilege THEN
        EXECUTE format('GRANT SELECT, INSERT, UPDATE ON %s TO %s', $name${{outbox_place}}$name$, keeper);
    END;
END $postrider$;
-- +goose StatementEnd

-- An event draws its id when it is written, which can be before its transaction gets a row's lock.
-- So at the commit, a transaction's events get new ids if a later event of their key has committed.
-- Transactions that take turns on a lock are thereby delivered in that order.
--
-- Every writer pays for this, so each step is reached only if the cheaper one before it cannot
-- tell. Any error only costs that order.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION {{outbox_commit_order}}() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $postrider$
DECLARE
    later_ids bigint;
    events    regclass;
    id_source regclass;
    checked   text;
    carried   text;
    overtaken bigint[];
BEGIN
    later_ids := pg_sequence_last_value(to_regclass(quote_ident(TG_TABLE_SCHEMA) || '.' || quote_ident(TG_TABLE_NAME || '_id_seq'))) - NEW.id;
    IF later_ids = 0 THEN
        RETURN NULL;
    END IF;
    -- An older snapshot shows no later commit, and a serializable read could fail other writers.
    IF NEW.key = '' OR current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RETURN NULL;
    END IF;
    -- This statement keeps its plan, but it is repeated for each event and needs the schema's first name.
    IF later_ids < 100 AND TG_TABLE_SCHEMA = (parse_ident($name${{schema}}$name$))[1] THEN
        PERFORM FROM {{outbox}} WHERE id > NEW.id AND key = NEW.key AND topic = NEW.topic AND xmin <> pg_current_xact_id()::xid;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    -- Operators' repeats, scheduled events and the copies for branches keep the place that they were given.
    IF NEW.generation > 0 OR NEW.available_at > NEW.created_at OR strpos(NEW.topic, chr(31) || '@') > 0 THEN
        RETURN NULL;
    END IF;

    -- The rest runs once for all events that the transaction has written so far.
    events := format('%I.%s', TG_TABLE_SCHEMA, $name${{name:outbox}}$name$);
    checked := 'postrider.checked_' || events::oid;
    IF NEW.id <= nullif(current_setting(checked, true), '')::bigint THEN
        RETURN NULL;
    END IF;
    -- A visible row whose transaction is in progress is ours, perhaps from a savepoint.
    EXECUTE format($$
        SELECT array_agg(id) FROM (
            SELECT id, ours, min(id) FILTER (WHERE ours) OVER same_key < max(id) FILTER (WHERE NOT ours) OVER same_key AS passed
            FROM (SELECT id, topic, key, pg_xact_status(($2 - age(xmin))::text::xid8) = 'in progress' AS ours
                  FROM %s WHERE id >= $1 AND key <> '') AS newer
            WINDOW same_key AS (PARTITION BY topic, key)
        ) AS judged WHERE ours AND passed$$, events)
    INTO overtaken USING NEW.id, pg_current_xact_id()::text::bigint;
    -- A row that a foreign key may refer to keeps its id. The log shows a relay only inserts, so no UPDATE will do.
    IF overtaken IS NOT NULL AND NOT EXISTS (SELECT FROM pg_constraint WHERE confrelid = events) THEN
        SELECT string_agg(quote_ident(attname), ', ') INTO carried FROM pg_attribute
        WHERE attrelid = events AND attnum > 0 AND NOT attisdropped AND attgenerated = '' AND attname <> 'id';
        EXECUTE format('WITH moved AS (DELETE FROM %1$s WHERE id = ANY ($1) RETURNING *) '
            || 'INSERT INTO %1$s (%2$s) OVERRIDING SYSTEM VALUE SELECT %2$s FROM moved ORDER BY id', events, carried)
        USING overtaken;
    END IF;
    id_source := pg_get_serial_sequence(events::text, 'id');
    PERFORM set_config(checked, pg_sequence_last_value(id_source)::text, true);
    RETURN NULL;
EXCEPTION WHEN OTHERS THEN
    RAISE WARNING 'postrider: the order of event % was not checked (SQLSTATE %)', NEW.event_id, SQLSTATE;
    RETURN NULL;
END $postrider$;
-- +goose StatementEnd
-- A writer fires the trigger without this privilege. With it, a role could attach the function to
-- a table of its own, and so have its own views read by the function's owner.
REVOKE ALL ON FUNCTION {{outbox_commit_order}}() FROM PUBLIC;

-- An operation keeps its limit of events a second. NULL is unknown, and 0 is no limit.
-- Its turn counts how often it was started or continued, and so names its one runner.
ALTER TABLE {{outbox_operation}} ADD COLUMN IF NOT EXISTS rate bigint, ADD COLUMN IF NOT EXISTS turn bigint NOT NULL DEFAULT 0;

-- This step locks writers out until the commit, so it comes last. A running relay locks these
-- tables in any order, which can cause a deadlock.
-- +goose StatementBegin
DO $postrider$ BEGIN
IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass($name${{relay}}$name$) AND attname = 'protocol') THEN
    FOR attempt IN 1..3 LOOP
        BEGIN
            ALTER TABLE {{outbox}} ADD COLUMN failures text;
            ALTER TABLE {{hold}} ADD COLUMN failures text;
            ALTER TABLE {{relay}} ADD COLUMN protocol integer NOT NULL DEFAULT 0, ADD COLUMN report text;
            EXIT;
        EXCEPTION WHEN deadlock_detected THEN
            IF attempt = 3 THEN
                RAISE;
            END IF;
        END;
    END LOOP;
END IF;
END $postrider$;
-- +goose StatementEnd

-- An outbox whose triggers were removed gets none. Nor does a consumer's, whose order is the broker's.
-- +goose StatementBegin
DO $postrider$
DECLARE
    events   regclass := to_regclass($name${{outbox}}$name$);
    triggers text[]   := ARRAY(SELECT tgname FROM pg_trigger WHERE tgrelid = events);
BEGIN
    BEGIN -- The function should outlast the login that migrates.
        EXECUTE format('ALTER FUNCTION %s() OWNER TO %s', $name${{outbox_commit_order}}$name$, (SELECT relowner::regrole FROM pg_class WHERE oid = events));
    EXCEPTION WHEN insufficient_privilege THEN
        NULL;
    END;
    IF triggers @> parse_ident($name${{name:outbox_check}}$name$) AND NOT triggers @> parse_ident($name${{name:outbox_commit_order}}$name$)
       AND NOT starts_with($name${{name:outbox_check}}$name$, '"consume_') THEN
        CREATE CONSTRAINT TRIGGER {{name:outbox_commit_order}} AFTER INSERT ON {{outbox}}
            DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION {{outbox_commit_order}}();
    END IF;
END $postrider$;
-- +goose StatementEnd

-- Default privileges can give every new table to PUBLIC, or to the roles of a database's HTTP API.
-- They lose what those privileges grant. An outbox or an inbox that has been written keeps INSERT,
-- because the application may rely on it. This step follows all that create a table.
-- +goose StatementBegin
DO $postrider$
DECLARE
    named regclass[] := ARRAY(SELECT to_regclass(name) FROM unnest(ARRAY[
        $name${{outbox}}$name$, $name${{delivered}}$name$, $name${{dead}}$name$, $name${{relay}}$name$,
        $name${{lane}}$name$, $name${{control}}$name$, $name${{version}}$name$, $name${{health}}$name$,
        $name${{bell}}$name$, $name${{hold}}$name$, $name${{delivered_0}}$name$, $name${{delivered_1}}$name$,
        $name${{delivered_2}}$name$, $name${{delivered_3}}$name$, $name${{delivered_4}}$name$, $name${{delivered_5}}$name$,
        $name${{delivered_6}}$name$, $name${{delivered_7}}$name$, $name${{outbox_operation}}$name$, $name${{outbox_operation_item}}$name$,
        $name${{outbox_audit}}$name$, $name${{outbox_progress}}$name$, $name${{outbox_tracked}}$name$, $name${{outbox_release}}$name$,
        $name${{outbox_history_gap}}$name$, $name${{outbox_condition}}$name$, $name${{outbox_note}}$name$, $name${{outbox_schema}}$name$,
        $name${{inbox}}$name$, $name${{inbox_version}}$name$, $name${{inbox_crash}}$name$, $name${{inbox_dead}}$name$,
        $name${{outbox_origin}}$name$, $name${{outbox_place}}$name$]) AS name);
    written  regclass[];
    relation regclass;
    holder   text;
    rights   text;
BEGIN
    IF pg_sequence_last_value(pg_get_serial_sequence($name${{outbox}}$name$, 'id')::regclass) IS NOT NULL THEN
        written := ARRAY[to_regclass($name${{outbox}}$name$)];
    END IF;
    IF pg_relation_size(to_regclass($name${{inbox}}$name$)) > 0 THEN
        written := written || to_regclass($name${{inbox}}$name$);
    END IF;
    FOR relation, holder, rights IN
        SELECT c.oid, coalesce(quote_ident(r.rolname), 'PUBLIC'), string_agg(DISTINCT a.privilege_type, ', ')
        FROM pg_class c CROSS JOIN aclexplode(c.relacl) a LEFT JOIN pg_roles r ON r.oid = a.grantee
        WHERE (c.oid = ANY (named) OR c.relkind = 'S' AND c.oid IN (SELECT objid FROM pg_depend WHERE refobjid = ANY (named) AND deptype = 'i'))
          AND pg_has_role(c.relowner, 'USAGE') AND a.grantee <> c.relowner
          AND (a.grantee = 0 OR r.rolname IN ('anon', 'anonymous', 'authenticated', 'web_anon'))
          AND (a.privilege_type = 'INSERT' AND c.oid = ANY (written)) IS NOT TRUE
          AND EXISTS (SELECT FROM pg_default_acl d, aclexplode(d.defaclacl) e
              WHERE d.defaclnamespace IN (0, c.relnamespace) AND d.defaclobjtype = CASE c.relkind WHEN 'S' THEN 'S' ELSE 'r' END
                AND e.grantee = a.grantee AND e.privilege_type = a.privilege_type)
        GROUP BY 1, 2
    LOOP
        EXECUTE format('REVOKE %s ON %s FROM %s CASCADE', rights, relation, holder);
    END LOOP;
END $postrider$;
-- +goose StatementEnd

UPDATE {{version}} SET version = 8 WHERE version < 8;

-- +goose Down
SET LOCAL lock_timeout = '3s';
-- A table cannot be altered while its deferred trigger has yet to fire.
-- +goose StatementBegin
DO $postrider$ BEGIN
    SET CONSTRAINTS {{outbox_commit_order}} IMMEDIATE;
EXCEPTION WHEN undefined_object THEN
    NULL;
END $postrider$;
-- +goose StatementEnd
DROP FUNCTION IF EXISTS {{outbox_commit_order}}() CASCADE;
ALTER TABLE {{outbox}} DROP COLUMN IF EXISTS failures;
ALTER TABLE {{outbox_operation}} DROP COLUMN IF EXISTS rate, DROP COLUMN IF EXISTS turn;
ALTER TABLE {{hold}} DROP COLUMN IF EXISTS failures;
ALTER TABLE {{relay}} DROP COLUMN IF EXISTS protocol, DROP COLUMN IF EXISTS report;
DROP TABLE IF EXISTS {{outbox_origin}};
DROP TABLE IF EXISTS {{outbox_place}};
UPDATE {{version}} SET version = 7 WHERE version = 8;
