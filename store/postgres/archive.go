package postgres

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/postgres/pgtext"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/archive"
	"github.com/postrider/postrider/store/internal/limits"
)

// Archive implements storeapi.Archiver. Each call of the archive opens one connection, within the
// limit of the store.
func (s *Store) Archive() storeapi.Archive { return s.db.archive() }

// Archive implements storeapi.Archiver. The checkpoints are in the hub.
func (s *Schemas) Archive() storeapi.Archive {
	a := s.hub.db.archive()
	a.Schemas = func() ([]string, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.tenants == nil { // an empty list would pass for a history without events
			return nil, errNotOpen
		}
		return slices.Collect(maps.Keys(s.tenants)), nil
	}
	return a
}

func (db *client) archive() archive.Archive {
	return archive.Archive{
		Use: db.lendBackend, Lacks: sqlops.Database{Dialect: outbox.Postgres}.Lacks, Retention: db.cfg.Retention, Null: limits.NullAsEmpty,
	}
}

func (db *client) lendBackend(ctx context.Context, f func(operate.Backend) error) error {
	release, err := db.pool.Reserve(ctx)
	if err != nil {
		return err
	}
	defer release()
	cc, err := db.cfg.driverConfig(ctx, nil)
	if err != nil {
		return err
	}
	conns := stdlib.OpenDB(*cc, stdlib.OptionAfterConnect(func(ctx context.Context, conn *pgx.Conn) error {
		if err := pgtext.ReadEscapedBytes(ctx, conn); err != nil || db.cfg.AfterConnect == nil {
			return err
		}
		return db.cfg.AfterConnect(ctx, conn)
	}))
	defer conns.Close() //nolint:errcheck // its statements have been answered
	conns.SetMaxOpenConns(1)
	return f(sqlops.New(conns, outbox.Postgres, db.cfg.Names))
}
