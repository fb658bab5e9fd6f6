package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/relay"
)

// Health says whether every row of the selected tables has reached the outbox.
type Health struct {
	// Uncaptured has a finding for each table whose new rows are missed.
	Uncaptured []relay.Finding
	// Missed has a finding for each other table with a gap on record.
	Missed []relay.Finding
	// Misfits are the actions of [Coverage.Definers], and the findings of [Database.Misfits].
	Misfits []relay.Finding
	// Unchecked says what this user cannot see, or is nil.
	Unchecked error

	// records are the statements of [Coverage.Record], and open the tables whose gaps they record.
	records []string
	open    []TableName
	schema  string
	// definers has all findings of [Coverage.Definers].
	definers doctor.Findings
}

// mostFindings keeps the report on hundreds of tenants readable.
const mostFindings = 10

// Losses returns the first findings of each kind, and a count of the others.
func (h Health) Losses() []relay.Finding {
	first := func(all []relay.Finding, others string) []relay.Finding {
		if len(all) <= mostFindings+1 {
			return all
		}
		rest := relay.Finding{Problem: fmt.Sprintf("%d more %s", len(all)-mostFindings, others), Hint: `"postrider doctor" names them`}
		return append(all[:mostFindings:mostFindings], rest)
	}
	return slices.Concat(first(h.Uncaptured, "tables are not captured"), first(h.Misfits, "problems are due to changed columns"), first(h.Missed, "tables have missed rows"))
}

// Health checks the setting capture against the database. It only reads. An error says that the check
// could not finish, and comes with the findings so far. A missing privilege is no error.
func (d Coverage) Health(ctx context.Context, entries []config.Capture) (h Health, err error) {
	unlessDenied := func(err error) error {
		if !d.lacksPrivilege(err) {
			return err
		}
		h.Unchecked = cmp.Or(h.Unchecked, err)
		return nil
	}
	defer func() { err = unlessDenied(err) }()
	s, err := d.Select(ctx, entries)
	if err != nil {
		return h, err
	}
	h.schema = s.schema
	// Losses may find a table in order that an installation has just changed. The gaps are read
	// after it, so the table is then reported for its gap.
	h.Uncaptured, err = d.Losses(ctx, s.Tables)
	if err = unlessDenied(err); err != nil {
		return h, err
	}
	h.Misfits, err = d.Misfits(ctx, s.Tables)
	if err = unlessDenied(err); err != nil {
		return h, err
	}
	h.definers, err = d.Definers(ctx)
	if err != nil {
		return h, err
	}
	for _, f := range h.definers {
		if f.Severity == doctor.Action {
			h.Misfits = slices.Insert(h.Misfits, 0, relay.Finding{Problem: f.Problem, Hint: f.Hint})
		}
	}
	for _, table := range s.Unlisted {
		h.Uncaptured = append(h.Uncaptured, finding(s.WhyUnlisted(table)))
	}
	if len(s.unmatched) > 0 && d.kind.visibility != "" {
		h.Unchecked = cmp.Or(h.Unchecked, fmt.Errorf("the pattern %.200q matches no table%s", s.unmatched[0], d.kind.visibility))
	}
	active, err := d.active(ctx, s)
	if err != nil {
		return h, err
	}
	gaps, err := d.records(ctx, s, gapSource)
	if err != nil {
		return h, fmt.Errorf("read the record of missed rows: %w", err)
	}
	begun, err := d.records(ctx, s, begunSource)
	if err != nil {
		return h, err
	}
	err = d.addGaps(ctx, &h, s, active, gaps, begun)
	return h, err
}

// addGaps reports the gaps that have ended, and notes what is not on record yet.
func (d Coverage) addGaps(ctx context.Context, h *Health, s *Selection, active map[TableName]bool, gaps, begun map[string]record) error {
	ids, without := slices.Sorted(maps.Keys(s.patterns)), slices.Clone(s.Unlisted)
	for _, c := range s.Tables {
		if table := s.Name(c); active[table] {
			ids = append(ids, table.In(s.schema))
		} else {
			without = append(without, table)
		}
	}
	if len(ids) > len(s.patterns) {
		h.records = d.recordBegun(s, begun, ids)
	}
	for _, table := range without {
		_, recorded := gaps[table.String()]
		visible := true
		if d.kind.seesTriggers != "" && h.Unchecked != nil {
			if err := d.db.QueryRowContext(ctx, d.kind.seesTriggers, table.Schema, table.String()).Scan(&visible); err != nil {
				return err
			}
		}
		if visible {
			delete(gaps, table.String()) // it is reported as not captured
			if !recorded && s.exists[table] {
				h.open = append(h.open, table)
			}
		}
	}
	for _, table := range slices.Sorted(maps.Keys(gaps)) {
		h.Missed = append(h.Missed, relay.Finding{
			Problem: fmt.Sprintf("table %s had no active trigger at %s, and the rows that it got without one were not sent",
				table, time.UnixMicro(gaps[table].first).UTC().Format(time.RFC3339)),
			Hint: `run "postrider capture backfill"`,
		})
	}
	return nil
}

// Record stores what a check has seen, so that a gap is still reported after its trigger is back.
func (d Coverage) Record(ctx context.Context, h Health) error {
	if len(h.records)+len(h.open) == 0 {
		return nil
	}
	conn, err := d.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // it only goes back to the pool
	var first error
	run := func(statement string) error {
		_, err := conn.ExecContext(ctx, statement)
		return err
	}
	if fresh := d.surveyor().freshStatistics; fresh != "" {
		first = run(fresh)
	}
	for _, table := range h.open {
		err := run(d.recordGap(h.schema, table, d.surveyor().written(table)))
		if d.sql.IsDenied(err) { // a relay need not be able to read the table
			err = run(d.recordGap(h.schema, table, "TRUE"))
		}
		first = cmp.Or(first, err)
	}
	for _, statement := range h.records {
		first = cmp.Or(first, run(statement))
	}
	return first
}

// Examine is [Database.Check] for a setting that may have patterns. It also reports missed rows.
func (d Coverage) Examine(ctx context.Context, entries []config.Capture) (doctor.Findings, error) {
	s, err := d.Select(ctx, entries)
	if err != nil {
		return nil, err
	}
	found, checkErr := d.Check(ctx, s.Tables)
	h, err := d.Health(ctx, entries)
	for _, f := range slices.Concat(h.Uncaptured, h.Missed) {
		if f := (doctor.Finding{Severity: doctor.Action, Problem: f.Problem, Hint: f.Hint}); !slices.Contains(found, f) {
			found = append(found, f)
		}
	}
	return append(found, h.definers...), cmp.Or(checkErr, err, h.Unchecked)
}

// WhyUnlisted explains a table of Unlisted.
func (s *Selection) WhyUnlisted(table TableName) error {
	if parent, ok := s.parents[table]; ok {
		return uncapturedChild(parent, table)
	}
	return relay.Hint(errors.New("table "+table.String()+" matches a pattern that names no columns, so its rows are not sent"),
		`import the connector again, or list the table under capture and `+install)
}

func unfitting(err error) error {
	return relay.Hint(err, "migrate the table, give it its own entry under capture, or leave it out with the pattern's setting except")
}

func finding(err error) relay.Finding {
	return relay.Finding{Problem: err.Error(), Hint: relay.HintOf(err)}
}
