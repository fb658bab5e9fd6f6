-- Schema version 7: a table has the conditions of each topic's branches, so that a relay whose
-- routes lack a branch can still make its copies. It also lists the branches that an operator
-- has retired against the routes. No existing table is changed.

-- +goose Up
SET LOCAL lock_timeout = '3s';

-- The table gets the owner and the privileges of the control table, whichever login creates it.
-- +goose StatementBegin
DO $postrider$
DECLARE
    model  regclass := to_regclass($name${{control}}$name$);
    keeper regrole  := (SELECT relowner FROM pg_class WHERE oid = model);
    holder text;
    rights text;
BEGIN
    CREATE TABLE IF NOT EXISTS {{outbox_condition}} (
        topic    text PRIMARY KEY,
        branches text NOT NULL,
        retired  text NOT NULL
    );
    PERFORM topic, branches, retired FROM {{outbox_condition}}; -- This fails if the table is not ours.
    FOR holder, rights IN SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END, a.privilege_type
        FROM pg_class c, aclexplode(c.relacl) a
        WHERE c.oid = model AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', rights, $name${{outbox_condition}}$name$, holder);
    END LOOP;
    BEGIN
        EXECUTE format('ALTER TABLE %s OWNER TO %s', $name${{outbox_condition}}$name$, keeper);
    EXCEPTION WHEN insufficient_privilege THEN
        EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO %s', $name${{outbox_condition}}$name$, keeper);
    END;
END $postrider$;
-- +goose StatementEnd

UPDATE {{version}} SET version = 7 WHERE version < 7;

-- +goose Down
SET LOCAL lock_timeout = '3s';
DROP TABLE IF EXISTS {{outbox_condition}};
UPDATE {{version}} SET version = 6 WHERE version = 7;
