package sqlite

import (
	"cmp"
	"context"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/archive"
	"github.com/postrider/postrider/store/internal/limits"
)

// Archive implements [storeapi.Archiver].
func (s *Store) Archive() storeapi.Archive {
	return archive.Archive{
		Use: s.db.lendBackend, Lacks: sqlops.Database{Dialect: outbox.SQLite}.Lacks, Retention: s.db.cfg.Retention, Null: limits.NullAsWord,
	}
}

func (db *client) lendBackend(_ context.Context, f func(operate.Backend) error) error {
	p, err := db.connections()
	if err != nil {
		return err
	}
	b := sqlops.New(cmp.Or(db.cfg.DB, p.write), outbox.SQLite, db.cfg.Names)
	b.OldSQLite = db.cfg.DB != nil // the application has chosen the library
	return f(b)
}
