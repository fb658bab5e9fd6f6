-- Indexes that find a delivered event by its event id or by the number of its row.

-- +goose Up
SET LOCAL lock_timeout = '3s';

-- A search reads all rows that vacuum has not seen yet, by default up to a fifth of them.
ALTER TABLE IF EXISTS {{delivered_0}} SET (autovacuum_vacuum_insert_scale_factor = 0.02);
ALTER TABLE IF EXISTS {{delivered_1}} SET (autovacuum_vacuum_insert_scale_factor = 0.02);
ALTER TABLE IF EXISTS {{delivered_2}} SET (autovacuum_vacuum_insert_scale_factor = 0.02);
ALTER TABLE IF EXISTS {{delivered_3}} SET (autovacuum_vacuum_insert_scale_factor = 0.02);
ALTER TABLE IF EXISTS {{delivered_4}} SET (autovacuum_vacuum_insert_scale_factor = 0.02);
ALTER TABLE IF EXISTS {{delivered_5}} SET (autovacuum_vacuum_insert_scale_factor = 0.02);
ALTER TABLE IF EXISTS {{delivered_6}} SET (autovacuum_vacuum_insert_scale_factor = 0.02);
ALTER TABLE IF EXISTS {{delivered_7}} SET (autovacuum_vacuum_insert_scale_factor = 0.02);

-- A BRIN index keeps one summary for every 8 pages. Vacuum writes it once the pages
-- are full, so a settle writes nothing to the index. That holds only while the history
-- is emptied with TRUNCATE. Where there are standbys it is emptied with DELETE, its pages
-- are used again, and each new row would rewrite a summary: no index is made there.
--
-- Settles wait while an index is built, and one that waits 2 s keeps no history. So a
-- part is left out if it is locked, or if it has rows and 16 MiB or half a second are used
-- up. Nothing depends on these indexes, and "postrider doctor" prints the missing ones.
-- +goose StatementBegin
DO $postrider$
DECLARE
    part     record;
    size     bigint;
    budget   bigint := 16 * 1024 * 1024;
    deadline timestamptz := clock_timestamp() + interval '500 milliseconds';
BEGIN
    IF EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'physical')
       OR EXISTS (SELECT FROM pg_stat_replication r JOIN pg_stat_activity a USING (pid) WHERE a.datid IS NULL) THEN
        RETURN;
    END IF;
    PERFORM set_config('lock_timeout', '100ms', true);
    FOR part IN SELECT to_regclass(relation) AS relation, index FROM (VALUES
        ($name${{delivered_0}}$name$, $name${{name:outbox_lookup_0}}$name$),
        ($name${{delivered_1}}$name$, $name${{name:outbox_lookup_1}}$name$),
        ($name${{delivered_2}}$name$, $name${{name:outbox_lookup_2}}$name$),
        ($name${{delivered_3}}$name$, $name${{name:outbox_lookup_3}}$name$),
        ($name${{delivered_4}}$name$, $name${{name:outbox_lookup_4}}$name$),
        ($name${{delivered_5}}$name$, $name${{name:outbox_lookup_5}}$name$),
        ($name${{delivered_6}}$name$, $name${{name:outbox_lookup_6}}$name$),
        ($name${{delivered_7}}$name$, $name${{name:outbox_lookup_7}}$name$)
    ) AS parts (relation, index) LOOP
        BEGIN
            size := pg_relation_size(part.relation);
            IF size = 0 OR size <= budget AND clock_timestamp() < deadline THEN
                EXECUTE format('CREATE INDEX IF NOT EXISTS %s ON %s USING brin '
                    || '(event_id uuid_bloom_ops (n_distinct_per_range = 256, false_positive_rate = 0.02), id) '
                    || 'WITH (pages_per_range = 8)', part.index, part.relation);
                budget := budget - size;
            END IF;
        EXCEPTION WHEN lock_not_available THEN
            NULL;
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', '3s', true);
EXCEPTION WHEN insufficient_privilege THEN
    NULL; -- The provider hides its standbys, and a relay then assumes that there are some.
END $postrider$;
-- +goose StatementEnd

-- +goose Down
SET LOCAL lock_timeout = '3s';
DROP INDEX IF EXISTS {{outbox_lookup_0}}, {{outbox_lookup_1}}, {{outbox_lookup_2}}, {{outbox_lookup_3}},
    {{outbox_lookup_4}}, {{outbox_lookup_5}}, {{outbox_lookup_6}}, {{outbox_lookup_7}};
ALTER TABLE IF EXISTS {{delivered_0}} RESET (autovacuum_vacuum_insert_scale_factor);
ALTER TABLE IF EXISTS {{delivered_1}} RESET (autovacuum_vacuum_insert_scale_factor);
ALTER TABLE IF EXISTS {{delivered_2}} RESET (autovacuum_vacuum_insert_scale_factor);
ALTER TABLE IF EXISTS {{delivered_3}} RESET (autovacuum_vacuum_insert_scale_factor);
ALTER TABLE IF EXISTS {{delivered_4}} RESET (autovacuum_vacuum_insert_scale_factor);
ALTER TABLE IF EXISTS {{delivered_5}} RESET (autovacuum_vacuum_insert_scale_factor);
ALTER TABLE IF EXISTS {{delivered_6}} RESET (autovacuum_vacuum_insert_scale_factor);
ALTER TABLE IF EXISTS {{delivered_7}} RESET (autovacuum_vacuum_insert_scale_factor);
