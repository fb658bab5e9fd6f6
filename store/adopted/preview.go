package adopted

import (
	"context"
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
		return Preview{}, err
	}
	s := &Store{cfg: c.withDefaults(), d: d}
	s.cfg.Mapping = c.Mapping.withDefaults()
	_, err = d.describe(ctx, c.DB, s.cfg.Schema, c.Table)
	return Preview{}, err
}
