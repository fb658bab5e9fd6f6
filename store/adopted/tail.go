package adopted

import (
	"context"
	"errors"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// tableTailer is an [Own] that can follow the log of another table.
type tableTailer interface {
	TailTable(ctx context.Context, t relay.Tail, p outbox.Publication) error
}

// Tail implements relay.Tailer, in PostgreSQL, MySQL and MariaDB. The log is the wake-up and
// a fetch brings the rows: the mapping and Config.Where are SQL, which only the server can
// evaluate, and the table's programs may change a row after they inserted it.
func (s *Store) Tail(ctx context.Context, t relay.Tail) error {
	own, ok := s.cfg.Own.(tableTailer)
	if !ok {
		return relay.Trouble(relay.Hint(errors.New("this kind of database has no log to tail"), "say read: poll"), "no log")
	}
	p := s.cfg.Names.Publication(s.cfg.Table)
	p.Schema = s.cfg.Schema
	return own.TailTable(ctx, t, p)
}
