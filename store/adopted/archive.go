package adopted

import (
	"cmp"
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/store/internal/archive"
	"github.com/postrider/postrider/store/internal/limits"
)

// Archive implements storeapi.Archiver. The history is the sent rows of the table, or their copies if
// sent rows are deleted.
func (s *Store) Archive() storeapi.Archive {
	a := archive.Archive{
		Use: func(_ context.Context, f func(operate.Backend) error) error {
			o, err := s.Operate(false)
			if err != nil {
				return err
			}
			return f(o.Backend)
		},
		Lacks: sqlops.Database{Dialect: s.cfg.Dialect}.Lacks, Retention: archive.Forever, Null: limits.NullAsAbsent, Index: sentRows{s},
	}
	if s.replays != nil {
		a.Retention, _ = s.history.policy()
		a.Index = nil
	} else if s.cfg.Mapping.Sent.Prune != "" {
		a.Retention = s.cfg.Retention
	}
	return a
}

// sentRows finds the rows that were sent lately. An integer id serves as the position, because it
// has an index. Otherwise the time of creation does, unless the table says when a row was sent.
type sentRows struct{ s *Store }

func (r sentRows) timed() bool {
	m := r.s.table.Mapping
	return m.Sent.As.Timed() || m.SentAt != ""
}

func (r sentRows) Position(ref storeapi.Ref) int64 {
	sess, err := r.s.open()
	switch {
	case err != nil:
	case sess.table.ID.Integers():
		return cmp.Or(ref.ID.Int(), -1) // a filter takes 0 for no bound
	case !r.timed() && operate.Plausible(ref.Created):
		return ref.Created.UnixMicro()
	}
	return 0
}

func (r sentRows) Narrow(f *operate.Filter, lowest int64) (missing string) {
	sess, err := r.s.open()
	if err != nil {
		return "" // reading the table fails in the same way
	}
	if !r.timed() {
		*f = operate.Filter{}
	}
	switch {
	case sess.table.ID.Integers():
		f.FromRow = lowest
	case r.timed():
	case lowest == 0:
		return "the table has neither a time nor a number by which to find them"
	default:
		f.Since = time.UnixMicro(lowest)
	}
	return ""
}
