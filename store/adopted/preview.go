package adopted

import (
	"context"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/sqldialect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Preview counts the rows of a table by what a relay would do with them.
type Preview struct {
	// Send are the rows that a relay would send, scheduled ones included.
	Send int64
	// Sent are the rows that count as sent, or that lie before Mapping.Start.
	Sent int64
	// Ignored are the rows that do not meet Config.Where, or whose status is one of
	// Status.Ignore and Status.Dead.
	Ignored int64
	// Processing are the rows that another relay has claimed and that are not taken over.
	Processing int64
	// LeftOut are the other unsent rows: their status is unknown to the mapping, or no
	// event can be made of them.
	LeftOut int64
	// Estimated says that a count stopped at its bound and is a lower bound.
	Estimated bool
}

// Check refuses what [Store.Open] would refuse about the table and the mapping, apart from
// missing privileges, and counts the rows. It only reads. It needs neither Config.Own nor
// Postrider's tables, and leaves Config.DB open.
func Check(ctx context.Context, c Config) (Preview, error) {
	d, err := dialectOf(c.Dialect)
	if err != nil {
		return Preview{}, relay.Misconfigured(err)
	}
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return Preview{}, err
	}
	c.Mapping = c.Mapping.withDefaults()
	if d.jsonPathFunction {
		d.tableSQL = beforeMigration{d.tableSQL}
	}
	s := &Store{cfg: c, d: d, source: c.source()}
	p, err := s.check(ctx)
	return p, s.wrap("check", err)
}

// beforeMigration is a database without Postrider's function for JSON paths. It takes
// every path into a text for present.
type beforeMigration struct{ tableSQL }

func (d beforeMigration) path(expr string, c column, steps []string, names outbox.Names) string {
	if c.typ == "jsonb" {
		return d.tableSQL.path(expr, c, steps, names)
	}
	return "'?'"
}

func (s *Store) check(ctx context.Context) (p Preview, err error) {
	t, err := s.d.describe(ctx, s.cfg.DB, s.cfg.Schema, s.cfg.Table)
	if err != nil {
		return p, err
	}
	sh, err := s.newShape(t)
	if err != nil {
		return p, err
	}
	if sent := s.cfg.Mapping.Sent; sent.As == SentDelete || sent.Prune == PruneRows {
		if err := sh.checkCascade(ctx, s.cfg.DB); err != nil {
			return p, err
		}
	}
	unsent, sent := sh.state.pending(), sh.state.delivered()
	if unreadable := sh.state.unreadable(); unreadable != "" {
		sent += " AND NOT (" + unreadable + ")"
	}
	if sh.cursor != nil {
		start, err := sh.cursor.findStart(ctx, s.cfg.DB)
		if err != nil {
			return p, err
		}
		unsent = sh.cursor.at.above(start)
		sent = "NOT (" + unsent + ")"
	}
	// Reading no row refuses a value that a column's type does not have.
	if _, err := s.cfg.DB.ExecContext(ctx, "SELECT "+sh.rowColumns("''", extent{most: inlineBytes})+" FROM "+sh.name+" t WHERE "+sh.state.ended()+" AND 1 = 0"); err != nil {
		return p, err
	}
	valid := "coalesce(" + strings.Join(append(sh.valid(), "1 = 1"), " AND ") + ", false)"
	var counts []previewCount
	add := func(into *int64, condition string) {
		if condition != "" {
			counts = append(counts, previewCount{into, condition})
		}
	}
	add(&p.Send, unsent+sh.andWhere()+" AND "+valid)
	add(&p.LeftOut, unsent+sh.andWhere()+" AND NOT "+valid)
	add(&p.Sent, sent+sh.andWhere())
	if claimed := sh.state.processing(); claimed != "" {
		add(&p.Processing, claimed+sh.andWhere())
	}
	if unknown := sh.state.unknown(); unknown != "" {
		add(&p.LeftOut, unknown+sh.andWhere())
	}
	if unreadable := sh.state.unreadable(); unreadable != "" {
		add(&p.LeftOut, unreadable+sh.andWhere())
	}
	if status := s.cfg.Mapping.Status; status.Dead != "" {
		add(&p.Ignored, sh.state.has(append([]string{status.Dead}, status.Ignore...)...)+" AND NOT coalesce("+sent+", false)"+sh.andWhere())
	} else if status.Ignore != nil {
		add(&p.Ignored, sh.state.has(status.Ignore...)+" AND NOT coalesce("+sent+", false)"+sh.andWhere())
	}
	if s.cfg.Where != "" {
		add(&p.Ignored, "NOT coalesce(1 = 1"+sh.andWhere()+", false)")
	}
	for _, c := range counts {
		n, complete, err := sh.countUpTo(ctx, c.condition)
		if err != nil {
			return p, err
		}
		*c.into += n
		p.Estimated = p.Estimated || !complete
	}
	return p, nil
}

type previewCount struct {
	into      *int64
	condition string
}

// previewRows bounds each count of a preview.
const previewRows = 1_000_000

// countUpTo counts rows within previewRows and longestCount.
func (sh *shape) countUpTo(ctx context.Context, condition string) (n int64, complete bool, err error) {
	bounded, cancel := context.WithTimeout(ctx, longestCount)
	defer cancel()
	counts, err := lookUp(bounded, sh.s, fmt.Sprintf("SELECT count(*) FROM (SELECT 1 FROM %s t WHERE %s LIMIT %d) o", sh.name, condition, previewRows), nil, sqldialect.Value[int64])
	switch {
	case err == nil:
		return counts[0], counts[0] < previewRows, nil
	case ctx.Err() == nil && bounded.Err() != nil:
		return 0, false, nil
	}
	return 0, false, err
}
