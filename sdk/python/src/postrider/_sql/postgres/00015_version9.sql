-- Schema version 9: one deferred trigger rings the doorbell and checks the order of commits, and an
-- event keeps its first delivery through a replay. No row is rewritten, and each statement can be repeated.

-- +goose Up
SET LOCAL lock_timeout = '3s';

-- An event draws its id when it is written, which can be before its transaction gets a row's lock.
-- So at the commit, a transaction's events get new ids if a later event of their key has committed.
-- Transactions that take turns on a lock are thereby delivered in that order. If its trigger has an
-- argument, the function also rings the doorbell.
--
-- Every writer pays for this, so each step is reached only if the cheaper one before it cannot
-- tell. The setting postrider.checked_OID has the id up to which a transaction needs nothing more.
-- No error fails the writer.
--
-- The function runs as its owner but with the writer's search_path, because a SET clause would cost
-- each event. Every function, operator and type must therefore be named with its schema, which
-- rules out BETWEEN, IN and NULLIF. Only the last block sets a path of its own.
--
-- The name of the id sequence is filled in here, so that no commit has to look it up.
-- +goose StatementBegin
DO $postrider_create$ BEGIN EXECUTE replace($postrider_function$
CREATE OR REPLACE FUNCTION {{outbox_commit_order}}() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $postrider$
BEGIN
    IF NEW.id OPERATOR(pg_catalog.<=) pg_catalog.textcat('0', pg_catalog.current_setting(pg_catalog.concat('postrider.checked_', TG_RELID), true))::pg_catalog.int8 THEN
        RETURN NULL;
    END IF;

    -- This block keeps its plans, so it needs the schema's first name.
    <<usual>>
    BEGIN
        IF TG_TABLE_SCHEMA OPERATOR(pg_catalog.<>) (pg_catalog.parse_ident($name${{schema}}$name$))[1]::pg_catalog.name THEN
            IF TG_NARGS OPERATOR(pg_catalog.>) 0 AND pg_catalog.abs(pg_catalog.pg_sequence_last_value(pg_catalog.to_regclass(
                    pg_catalog.quote_ident(TG_TABLE_SCHEMA) OPERATOR(pg_catalog.||) $name$.{{name:bell}}$name$)) OPERATOR(pg_catalog.-) 1000
                OPERATOR(pg_catalog.-) (pg_catalog.date_part('epoch', pg_catalog.clock_timestamp()) OPERATOR(pg_catalog.*) 1000)) OPERATOR(pg_catalog.<=) 1000 THEN
                PERFORM pg_catalog.pg_notify(pg_catalog.concat('postrider_', TG_RELID), '');
            END IF;
            IF NEW.id OPERATOR(pg_catalog.=) pg_catalog.pg_sequence_last_value(pg_catalog.to_regclass(
                pg_catalog.format('%I.%I', TG_TABLE_SCHEMA, pg_catalog.concat(TG_TABLE_NAME, '_id_seq')))) THEN
                RETURN NULL;
            END IF;
            EXIT usual;
        END IF;
        -- A relay sleeps if the doorbell's time is 0 to 2 s ahead.
        IF TG_NARGS OPERATOR(pg_catalog.>) 0 AND pg_catalog.pg_sequence_last_value($name${{bell}}$name$::pg_catalog.regclass) OPERATOR(pg_catalog.>) 0 THEN
            IF pg_catalog.abs(pg_catalog.pg_sequence_last_value($name${{bell}}$name$::pg_catalog.regclass) OPERATOR(pg_catalog.-) 1000
                OPERATOR(pg_catalog.-) (pg_catalog.date_part('epoch', pg_catalog.clock_timestamp()) OPERATOR(pg_catalog.*) 1000)) OPERATOR(pg_catalog.<=) 1000 THEN
                PERFORM pg_catalog.pg_notify(pg_catalog.concat('postrider_', TG_RELID), '');
            END IF;
        END IF;
        IF pg_catalog.pg_sequence_last_value(/*ids*/) OPERATOR(pg_catalog.=) NEW.id THEN
            RETURN NULL;
        END IF;
        -- An older snapshot shows no later commit, and a serializable read could fail other writers.
        IF pg_catalog.pg_sequence_last_value(/*ids*/) OPERATOR(pg_catalog.-) NEW.id OPERATOR(pg_catalog.<) 100
            AND pg_catalog.current_setting('transaction_isolation') OPERATOR(pg_catalog.=) 'read committed' THEN
            -- A plan from when the table was small must not scan a later backlog. With generate_series, the
            -- planner expects far more rows than the limit, and so takes the primary key, which starts at once.
            -- The estimated cost also stays far below that at which the server compiles a query.
            --
            -- Usually, this is the transaction's last event, and no later one has its key.
            PERFORM pg_catalog.generate_series(1, 1000) FROM {{outbox}} WHERE id OPERATOR(pg_catalog.>) NEW.id
                AND (key OPERATOR(pg_catalog.=) NEW.key OR xmin OPERATOR(pg_catalog.=) pg_catalog.pg_current_xact_id()::pg_catalog.xid)
                ORDER BY id LIMIT 1;
            IF NOT FOUND THEN
                RETURN NULL;
            END IF;
            -- Nothing was overtaken unless a row from another transaction, or from a savepoint, follows one of its key.
            PERFORM pg_catalog.generate_series(1, 1000) FROM {{outbox}} later WHERE id OPERATOR(pg_catalog.>) NEW.id
                AND xmin OPERATOR(pg_catalog.<>) (SELECT pg_catalog.pg_current_xact_id()::pg_catalog.xid) AND key OPERATOR(pg_catalog.<>) ''
                AND (SELECT pg_catalog.generate_series(1, 1000) FROM {{outbox}} WHERE id OPERATOR(pg_catalog.>=) NEW.id
                    AND id OPERATOR(pg_catalog.<) later.id AND key OPERATOR(pg_catalog.=) later.key ORDER BY id LIMIT 1) IS NOT NULL
                ORDER BY id LIMIT 1;
            IF NOT FOUND THEN
                PERFORM pg_catalog.set_config(pg_catalog.concat('postrider.checked_', TG_RELID),
                    pg_catalog.pg_sequence_last_value(/*ids*/)::pg_catalog.text, true);
                RETURN NULL;
            END IF;
        END IF;
    EXCEPTION WHEN OTHERS THEN
        NULL; -- The rest needs neither the doorbell nor a first name.
    END;

    DECLARE
        writers   pg_catalog.text[];
        setting   pg_catalog.text;
        events    pg_catalog.regclass;
        overtaken pg_catalog.int8[];
        carried   pg_catalog.text;
        move      pg_catalog.text;
    BEGIN
        -- Operators' repeats, scheduled events and the copies for branches keep the place that they were given.
        IF NEW.key OPERATOR(pg_catalog.=) '' OR NEW.generation OPERATOR(pg_catalog.>) 0 OR NEW.available_at OPERATOR(pg_catalog.>) NEW.created_at
            OR pg_catalog.strpos(NEW.topic, pg_catalog.chr(31) OPERATOR(pg_catalog.||) '@') OPERATOR(pg_catalog.>) 0
            OR pg_catalog.current_setting('transaction_isolation') OPERATOR(pg_catalog.=) ANY ('{repeatable read,serializable}'::pg_catalog.text[]) THEN
            RETURN NULL;
        END IF;

        -- The rest runs once for all events that the transaction has written so far.
        writers := ARRAY[pg_catalog.current_setting('search_path'), pg_catalog.current_setting('enable_seqscan'), pg_catalog.current_setting('jit')];
        setting := pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
        setting := set_config('enable_seqscan', 'off', true) || set_config('jit', 'off', true);
        events := format('%I.%s', TG_TABLE_SCHEMA, $name${{name:outbox}}$name$);
        -- A visible row whose transaction is in progress is ours, perhaps from a savepoint.
        EXECUTE format($$
            SELECT array_agg(id) FROM (
                SELECT id, ours, min(id) FILTER (WHERE ours) OVER same_key < max(id) FILTER (WHERE NOT ours) OVER same_key AS passed
                FROM (SELECT id, topic, key, pg_xact_status(($2 - age(xmin))::text::xid8) = 'in progress' AS ours
                      FROM %s WHERE id >= $1 AND key <> '') AS newer
                WINDOW same_key AS (PARTITION BY topic, key)
            ) AS judged WHERE ours AND passed$$, events)
        INTO overtaken USING NEW.id, pg_current_xact_id()::text::bigint;
        IF overtaken IS NOT NULL THEN
            -- A row that a foreign key may refer to keeps its id. The log shows a relay only inserts, so no UPDATE will do.
            SELECT string_agg(quote_ident(attname), ', ') INTO carried FROM pg_attribute
            WHERE attrelid = events AND attnum > 0 AND NOT attisdropped AND attgenerated = '' AND attname <> 'id'
                AND NOT EXISTS (SELECT FROM pg_constraint WHERE confrelid = events);
        END IF;
        IF carried IS NOT NULL THEN
            move := format('WITH moved AS (DELETE FROM %1$s WHERE id OPERATOR(pg_catalog.=) ANY ($1) RETURNING *) '
                || 'INSERT INTO %1$s (%2$s) OVERRIDING SYSTEM VALUE SELECT %2$s FROM moved ORDER BY id', events, carried);
            -- The table's other triggers now fire as this function's owner, so the writer must not choose
            -- what they find. They get the schemas of the outbox and of their own functions.
            PERFORM set_config('search_path', format('pg_catalog, %I, %s, pg_temp', TG_TABLE_SCHEMA, string_agg(DISTINCT p.pronamespace::regnamespace::text, ', ')), true)
            FROM pg_trigger t JOIN pg_proc p ON p.oid = t.tgfoid WHERE t.tgrelid = TG_RELID;
            EXECUTE move USING overtaken;
            setting := pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
        END IF;
        setting := set_config('postrider.checked_' || TG_RELID, pg_sequence_last_value(pg_get_serial_sequence(events::text, 'id')::regclass)::text, true);
        setting := set_config('enable_seqscan', writers[2], true) || set_config('jit', writers[3], true);
        setting := pg_catalog.set_config('search_path', writers[1], true);
    EXCEPTION WHEN OTHERS THEN
        RAISE WARNING 'postrider: the order of event % and of the later events of its transaction was not checked (SQLSTATE %)', NEW.event_id, SQLSTATE
            USING HINT = 'Run "postrider doctor".';
        setting := pg_catalog.set_config(pg_catalog.concat('postrider.checked_', TG_RELID), '9223372036854775807', true);
    END;
    RETURN NULL;
END $postrider$
$postrider_function$, '/*ids*/', quote_nullable(pg_get_serial_sequence($name${{outbox}}$name$, 'id')) || '::pg_catalog.regclass');
END $postrider_create$;
-- +goose StatementEnd

-- A rebuild of a read model has one record, and a list of the events that its handler has yet to apply again.
-- An erasure keeps a key's earlier events out of later rebuilds. The times are in microseconds since 1970.
--
-- The new tables lose what default privileges give to PUBLIC, or to the roles of a database's HTTP API.
-- +goose StatementBegin
DO $postrider$
DECLARE
    relation regclass;
    grantee  text;
BEGIN
    IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass($name${{outbox_rebuild}}$name$) AND attname = 'signals') THEN
        RETURN;
    END IF;
    CREATE TABLE {{outbox_rebuild}} (
        consumer    text COLLATE "C" NOT NULL,
        handler     text NOT NULL,
        branch      text NOT NULL,
        concurrency bigint NOT NULL,
        started_at  bigint NOT NULL,
        phase       text NOT NULL,
        total       bigint NOT NULL,
        done        bigint NOT NULL,
        stuck       text NOT NULL,
        cause       text NOT NULL,
        holder      text NOT NULL,
        revision    bigint NOT NULL,
        signals     bigint NOT NULL,
        PRIMARY KEY (consumer)
    );
    CREATE TABLE {{outbox_rebuild_item}} (
        consumer text COLLATE "C" NOT NULL,
        place    bigint NOT NULL,
        envelope text NOT NULL,
        payload  bytea,
        PRIMARY KEY (consumer, place)
    );
    CREATE TABLE {{outbox_erasure}} (
        key_hash  text COLLATE "C" NOT NULL,
        topic     text COLLATE "C" NOT NULL,
        erased_at bigint NOT NULL,
        PRIMARY KEY (key_hash, topic)
    );
    FOR relation, grantee IN
        SELECT DISTINCT c.oid, coalesce(quote_ident(r.rolname), 'PUBLIC')
        FROM pg_class c CROSS JOIN aclexplode(c.relacl) a LEFT JOIN pg_roles r ON r.oid = a.grantee
        WHERE c.oid IN (to_regclass($name${{outbox_rebuild}}$name$), to_regclass($name${{outbox_rebuild_item}}$name$), to_regclass($name${{outbox_erasure}}$name$))
          AND a.grantee <> c.relowner AND (a.grantee = 0 OR r.rolname IN ('anon', 'anonymous', 'authenticated', 'web_anon'))
    LOOP
        EXECUTE format('REVOKE ALL ON %s FROM %s', relation, grantee);
    END LOOP;
END $postrider$;
-- +goose StatementEnd

-- This step locks writers out until the commit, so it comes last. A running relay locks these
-- tables in any order, which can cause a deadlock.
--
-- A replay gives an event the time and the row of its first delivery. The history is in the order of
-- those deliveries, except for the rows that it has already: they lack ordered_by_time.
--
-- The order trigger takes over the doorbell only if its function may read the sequence. An outbox
-- without that trigger, such as a consumer's, keeps the doorbell's own.
-- +goose StatementBegin
DO $postrider$
DECLARE
    events regclass := to_regclass($name${{outbox}}$name$);
    firing text[]   := ARRAY(SELECT tgname FROM pg_trigger WHERE tgrelid = events AND tgenabled = 'O');
    merges boolean  := firing @> (parse_ident($name${{name:outbox_bell}}$name$) || parse_ident($name${{name:outbox_commit_order}}$name$))
        AND (SELECT has_sequence_privilege(proowner, to_regclass($name${{bell}}$name$), 'SELECT, USAGE')
             FROM pg_proc WHERE oid = to_regproc($name${{outbox_commit_order}}$name$));
    adds   boolean  := NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass($name${{delivered}}$name$) AND attname = 'ordered_by_time');
BEGIN
    IF (adds OR merges) AND firing @> parse_ident($name${{name:outbox_commit_order}}$name$) THEN
        -- A table cannot be altered while its deferred trigger has yet to fire.
        SET CONSTRAINTS {{outbox_commit_order}} IMMEDIATE;
        SET CONSTRAINTS {{outbox_commit_order}} DEFERRED;
    END IF;
    FOR attempt IN 1..3 LOOP
        BEGIN
            IF adds THEN
                ALTER TABLE {{delivered}} ADD COLUMN first_delivered_at timestamptz, ADD COLUMN first_id bigint, ADD COLUMN ordered_by_time boolean;
                ALTER TABLE {{delivered}} ALTER COLUMN ordered_by_time SET DEFAULT true;
                ALTER TABLE {{dead}} ADD COLUMN first_delivered_at timestamptz, ADD COLUMN first_id bigint;
                ALTER TABLE {{outbox}} ADD COLUMN first_delivered_at timestamptz, ADD COLUMN first_id bigint;
            END IF;
            IF merges THEN
                DROP TRIGGER {{name:outbox_bell}} ON {{outbox}};
                DROP TRIGGER {{name:outbox_commit_order}} ON {{outbox}};
                CREATE CONSTRAINT TRIGGER {{name:outbox_commit_order}} AFTER INSERT ON {{outbox}}
                    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION {{outbox_commit_order}}('ring');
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

UPDATE {{version}} SET version = 9 WHERE version < 9;

-- +goose Down
SET LOCAL lock_timeout = '3s';

-- A rebuild has the only list of the events that its read model lacks. The tables of rebuilds and erasures
-- stay until the outbox goes, so that an erased key is still known after the next upgrade.
-- +goose StatementBegin
DO $postrider$ BEGIN
    IF EXISTS (SELECT FROM {{outbox_rebuild}}) THEN
        RAISE 'postrider: an unfinished rebuild would be lost. Finish it first.';
    END IF;
END $postrider$;
-- +goose StatementEnd

-- The function suits version 8, so it stays.
-- +goose StatementBegin
DO $postrider$ BEGIN
    BEGIN
        SET CONSTRAINTS {{outbox_commit_order}} IMMEDIATE;
    EXCEPTION WHEN undefined_object THEN
        NULL;
    END;
    IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass($name${{outbox}}$name$) AND tgnargs > 0
        AND tgname = (parse_ident($name${{name:outbox_commit_order}}$name$))[1]) THEN
        DROP TRIGGER {{name:outbox_commit_order}} ON {{outbox}};
        CREATE CONSTRAINT TRIGGER {{name:outbox_commit_order}} AFTER INSERT ON {{outbox}}
            DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION {{outbox_commit_order}}();
        CREATE OR REPLACE TRIGGER {{name:outbox_bell}} AFTER INSERT ON {{outbox}}
            FOR EACH STATEMENT EXECUTE FUNCTION {{ring}}();
    END IF;
END $postrider$;
-- +goose StatementEnd
ALTER TABLE {{outbox}} DROP COLUMN IF EXISTS first_delivered_at, DROP COLUMN IF EXISTS first_id;
ALTER TABLE {{dead}} DROP COLUMN IF EXISTS first_delivered_at, DROP COLUMN IF EXISTS first_id;
ALTER TABLE {{delivered}} DROP COLUMN IF EXISTS first_delivered_at, DROP COLUMN IF EXISTS first_id, DROP COLUMN IF EXISTS ordered_by_time;
UPDATE {{version}} SET version = 8 WHERE version = 9;
