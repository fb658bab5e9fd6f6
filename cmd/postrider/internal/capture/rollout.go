package capture

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// Rollout is an installation of triggers together with the record of the gaps that it ends.
type Rollout struct {
	// Statements are for [Database.Apply]. They are empty if the triggers need no change.
	Statements []string
	// Refusal says why this user must not apply the statements, or is nil.
	Refusal error
	// Tables are the tables that are captured afterwards.
	Tables []config.Capture
	// Skipped has an error for each table that a pattern or a parent selects, but that cannot be captured.
	// Such a table keeps the trigger that it has, and does not keep the others from theirs.
	Skipped []error
}

// Rollout plans the installation of the setting capture. prune is that of [Database.Installation].
func (d Coverage) Rollout(ctx context.Context, entries []config.Capture, prune bool) (r Rollout, _ error) {
	s, err := d.Select(ctx, entries)
	if err != nil {
		return r, err
	}
	active, err := d.active(ctx, s)
	if err != nil {
		return r, err
	}
	for _, table := range s.Unlisted {
		r.Skipped = append(r.Skipped, s.WhyUnlisted(table))
	}
	r.Tables = slices.Clone(s.Tables[:s.listed])
	d.Database = d.withColumns(ctx, s.schema, s.Tables)
	spared := map[TableName]bool{}
	for _, c := range s.Tables[s.listed:] {
		_, err := d.rowOf(ctx, s.schema, c)
		if _, unfit := errors.AsType[mismatch](err); unfit {
			r.Skipped, spared[s.Name(c)] = append(r.Skipped, unfitting(err)), true
		} else {
			r.Tables = append(r.Tables, c)
		}
	}
	begun, err := d.records(ctx, s, begunSource)
	if err != nil {
		return r, err
	}
	owed, err := d.owed(ctx, s, active, begun)
	if err != nil {
		return r, err
	}
	// A gap is recorded while the table's writers wait for its trigger, so no row falls in between.
	gaps := map[TableName][]string{}
	for _, table := range owed {
		gaps[table] = d.recordOwed(s.schema, table)
	}
	change, err := d.installation(ctx, r.Tables, prune, spared, gaps)
	if err != nil || len(change.Statements) == 0 {
		return r, err
	}
	ids := slices.Sorted(maps.Keys(s.patterns))
	for _, c := range r.Tables {
		ids = append(ids, s.Name(c).In(s.schema))
	}
	r.Refusal = change.Refusal
	r.Statements = slices.Concat(change.Statements, d.recordBegun(s, begun, ids))
	return r, nil
}
