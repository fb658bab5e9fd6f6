package mysql

import (
	"context"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/archive"
	"github.com/postrider/postrider/store/internal/limits"
)

// Archive implements storeapi.Archiver. Each call of the archive opens one connection, within the
// limit of the store.
func (s *Store) Archive() storeapi.Archive {
	return archive.Archive{
		Use: s.db.lendBackend, Lacks: sqlops.Database{Dialect: outbox.MySQL}.Lacks, Retention: s.db.cfg.Retention, Null: limits.NullAsWord,
	}
}

func (db *client) lendBackend(ctx context.Context, f func(operate.Backend) error) error {
	release, err := db.pool.Reserve(ctx)
	if err != nil {
		return err
	}
	defer release()
	conns := connector{cfg: db.cfg}.pool()
	defer conns.Close() //nolint:errcheck // its statements have been answered
	conns.SetMaxOpenConns(1)
	return f(sqlops.New(conns, outbox.MySQL, db.cfg.Names))
}
