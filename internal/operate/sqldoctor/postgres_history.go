package sqldoctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
)

// largeHistory is the size in bytes from which a search of the whole history is worth a note.
const largeHistory = 16 << 20

// createLookup is the index of the migration 00007_lookup.sql, for the partition %d.
const createLookup = "CREATE INDEX CONCURRENTLY {{name:outbox_lookup_%[1]d}} ON {{delivered_%[1]d}} USING brin " +
	"(event_id uuid_bloom_ops (n_distinct_per_range = 256, false_positive_rate = 0.02), id) WITH (pages_per_range = 8);"

const queryStandbys = `
SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'physical')
	OR EXISTS (SELECT FROM pg_stat_replication r JOIN pg_stat_activity a USING (pid) WHERE a.datid IS NULL)`

// postgresLookups finds the partitions of the history that the migration did not index. It
// recommends no index where the relay deletes the rows, because there it would slow the relay.
func (e *exam) postgresLookups(ctx context.Context) error {
	// The sizes are as of the last vacuum, which needs no lock.
	const query = postgresFamily + `
SELECT right(c.relname, 1)::int, c.relpages * current_setting('block_size')::bigint, count(i.indrelid) > 0, coalesce(bool_or(i.indisvalid), false)
FROM family JOIN pg_class c USING (oid) JOIN pg_attribute a ON a.attrelid = c.oid AND a.attname = 'event_id'
	LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indkey[0] = a.attnum AND i.indpred IS NULL
WHERE c.relkind = 'r' AND c.relname ~ '_[0-7]$' GROUP BY 1, 2 ORDER BY 1`
	var slot int
	var size, total int64
	var exists, valid bool
	var statements []string
	err := e.each(ctx, query, []any{e.Names.Schema, e.Names.Prefix + "_delivered"}, []any{&slot, &size, &exists, &valid}, func() {
		total += size
		switch {
		case !exists:
			statements = append(statements, fmt.Sprintf(createLookup, slot))
		case !valid:
			statements = append(statements, fmt.Sprintf("REINDEX INDEX CONCURRENTLY {{outbox_lookup_%d}};", slot))
		}
	})
	if err != nil || !e.History || len(statements) == 0 || total < largeHistory {
		return err
	}
	var standbys bool
	if err := e.DB.QueryRowContext(ctx, queryStandbys).Scan(&standbys); err != nil || standbys && !e.TruncateWithReplicas {
		return err
	}
	e.find(doctor.Note, "run each by itself, as the owner of the tables: "+e.Names.Expand(outbox.Postgres, strings.Join(statements, " ")),
		"%d of the history's partitions have no usable index on the event id: a search by id may read all of its %s", len(statements), bytes(total))
	return nil
}

// postgresTruncation says what either way of emptying the history costs beside a standby.
func (e *exam) postgresTruncation(ctx context.Context) error {
	const querySize = postgresFamily + `
SELECT coalesce(sum(greatest(c.relpages, 0)), 0) * current_setting('block_size')::bigint FROM family JOIN pg_class c USING (oid)`
	if !e.History {
		return nil
	}
	var standbys bool
	err := e.DB.QueryRowContext(ctx, queryStandbys).Scan(&standbys)
	if sqlcode.Postgres(err) == sqlcode.Denied { // the relay then always deletes, so there is no choice
		return nil
	}
	if err != nil || !standbys {
		return err
	}
	if e.TruncateWithReplicas {
		e.find(doctor.Note, "set hot_standby_feedback = on there, so that the relay waits for a dump that is under way",
			"truncate_with_replicas is set: a replica can fall behind, and then cancel a transaction that has read the history")
		return nil
	}
	var size int64
	err = e.DB.QueryRowContext(ctx, querySize, e.Names.Schema, e.Names.Prefix+"_delivered").Scan(&size)
	if err == nil && size >= largeHistory {
		e.find(doctor.Note, `if nothing reads or dumps the history on a replica, set truncate_with_replicas: true; "postrider size --wal" estimates the saving`,
			"the server has a replica, so expired history is deleted row by row, which adds about half to the WAL of each event")
	}
	return err
}
