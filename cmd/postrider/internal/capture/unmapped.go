package capture

// A migration can rename or drop a captured column, or change it between text and bytes. The
// trigger's mapping then no longer fits the table. The insert still succeeds, and leaves an
// unmapped row in the outbox, which has the reason and the values that the trigger could read.
// No relay sends such a row.
//
// [Database.Installation] picks the columns of the corrected mapping from these values. It does so
// while the table's writers wait for the new trigger, so that later events cannot overtake. A relay
// could not do it instead: the topic and the key decide which relay reads a row, and in which order.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay"
)

// unmappedHeader marks an unmapped row, and has the reason.
const unmappedHeader = "postrider-unmapped"

func isMissing(c *Column) string { return fmt.Sprintf("column %q was renamed or dropped", c.Name) }

func isRetyped(c *Column) string { return fmt.Sprintf("column %q has another type", c.Name) }

func outdated(table TableName) string {
	return fmt.Sprintf("the trigger on table %s does not match the configuration or the table's columns", table)
}

// Unmapped reports the unmapped rows, by their table and their reason.
func (d *Database) Unmapped(ctx context.Context) ([]relay.Finding, error) {
	schema, err := d.Schema(ctx)
	if err != nil {
		return nil, err
	}
	var exists bool
	if err := d.db.QueryRowContext(ctx, d.kind.exists, schema, d.names.Table).Scan(&exists); err != nil || !exists {
		return nil, err
	}
	return sqldialect.Collect(ctx, d.db, d.names.Expand(d.dialect, d.kind.unmapped), nil, func(scan sqldialect.Scan) (relay.Finding, error) {
		var table, reason string
		var rows int
		err := scan(&table, &reason, &rows)
		return relay.Finding{
			Problem: fmt.Sprintf("%s of table %s cannot be sent, because %s", english.Plural(rows, "row", ""), table, reason),
			Hint:    d.kind.remedy,
		}, err
	})
}

// Misses returns the ids of the unmapped rows that only a backfill can replace, by their [SourceHeader].
// Call it before the backfill reads a table, and give the ids to [Database.ForgetMisses] in its transaction.
func (d *Database) Misses(ctx context.Context) (map[string][]string, error) {
	misses := map[string][]string{}
	if d.kind.misses == "" {
		return misses, nil
	}
	var source, id string
	return misses, sqldialect.ForEachRow(ctx, d.db, d.names.Expand(d.dialect, d.kind.misses), nil, []any{&source, &id}, func() {
		misses[source] = append(misses[source], id)
	})
}

// ForgetMisses deletes rows that [Database.Misses] has returned.
func (d *Database) ForgetMisses(ctx context.Context, q sqldialect.Querier, ids []string) error {
	for chunk := range slices.Chunk(ids, 1000) {
		if _, err := q.ExecContext(ctx, d.names.Expand(d.dialect, "DELETE FROM {{outbox}} WHERE id IN (")+strings.Join(chunk, ", ")+")"); err != nil {
			return err
		}
	}
	return nil
}

// Misfits reports the unmapped rows, and the active triggers that do not fit their table or the configuration.
func (d *Database) Misfits(ctx context.Context, tables []config.Capture) ([]relay.Finding, error) {
	found, unread := d.Unmapped(ctx) // a user who may not read the outbox still gets the rest
	if unread != nil && !d.lacksPrivilege(unread) {
		return found, unread
	}
	diff, err := d.compare(ctx, nil)
	if err != nil {
		return found, err
	}
	d = d.withColumns(ctx, diff.schema, tables)
	enabled := map[TableName][]trigger{}
	for _, t := range diff.surplus {
		if t.enabled {
			enabled[t.table] = append(enabled[t.table], t)
		}
	}
	for _, c := range tables {
		table := tableOf(c, diff.schema)
		own := enabled[table]
		if len(own) == 0 {
			continue
		}
		if len(own) > 1 {
			found = append(found, relay.Finding{Problem: fmt.Sprintf("table %s has %d triggers, so each row is sent more than once", table, len(own)), Hint: install})
			continue
		}
		r, err := d.rowOf(ctx, diff.schema, c)
		switch _, wrong := errors.AsType[mismatch](err); {
		case wrong:
			found = append(found, relay.Finding{Problem: err.Error(), Hint: correct})
		case d.lacksPrivilege(err):
			unread = err
		case err != nil:
			return found, err
		case !own[0].fits(d.wanted(diff.schema, r)):
			found = append(found, relay.Finding{Problem: outdated(table), Hint: install})
		}
	}
	return found, unread
}
