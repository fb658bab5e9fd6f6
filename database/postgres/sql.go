package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/database/internal/sqldb"
	"github.com/postrider/postrider/internal/db/postgres/pgserver"
	"github.com/postrider/postrider/internal/db/postgres/pgtext"
	"github.com/postrider/postrider/outbox"
	store "github.com/postrider/postrider/store/postgres"
)

// SQL returns the database of a database/sql pool. dsn is the string that was given to
// sql.Open; database/sql has no way to read it back. The options are those of [Pool].
//
// With the driver of pgx v5, dsn may be empty. The relay then copies the settings from a
// connection of db. Hooks that were given to stdlib.OpenDB do not run on the relay's connections.
func SQL(db *sql.DB, dsn string, options ...func(*StoreConfig)) postrider.Database[*sql.Tx] {
	retention := func() time.Duration { return sqldb.With(StoreConfig{}, options).Retention }
	return sqldb.New(db, outbox.Postgres, retention, func(names outbox.Names) (postrider.Store, error) {
		cfg, complete := configure(names, options)
		// Importing the drivers to compare types would register them in every application.
		switch driver := fmt.Sprintf("%T", db.Driver()); {
		case complete:
		case dsn != "":
			cc, err := parseDSN(dsn, strings.HasSuffix(driver, "pq.Driver"))
			if err != nil {
				return nil, err
			}
			cfg.ConnConfigFunc = func(context.Context) (*pgconn.Config, error) { return cc, nil }
		case driver == "*stdlib.Driver":
			cfg.ConnConfigFunc = (&settingsOf{db: db}).read
		default:
			return nil, fmt.Errorf("the DSN is empty, and driver %s does not reveal its settings (hint: pass the string that was given to sql.Open)", driver)
		}
		return store.New(cfg)
	})
}

// parseDSN reads a connection string of pgx or of lib/pq.
func parseDSN(dsn string, libpq bool) (*pgconn.Config, error) {
	parsed, err := pgxpool.ParseConfig(dsn)
	if err != nil {
		return nil, fmt.Errorf("DSN: %w", pgtext.ParseCause(err))
	}
	pgserver.VerifyIfAsked(parsed.ConnConfig)
	cc := &parsed.ConnConfig.Config
	// These options belong to lib/pq. pgx would send them to the server, which refuses them.
	for _, option := range []string{"binary_parameters", "disable_prepared_binary_result", "fallback_application_name", "sslinline"} {
		delete(cc.RuntimeParams, option)
	}
	// lib/pq requires TLS by default, whereas pgx falls back to plain text.
	if libpq && cc.TLSConfig != nil && !strings.Contains(dsn, "sslmode") && os.Getenv("PGSSLMODE") == "" {
		cc.Fallbacks = slices.DeleteFunc(cc.Fallbacks, func(f *pgconn.FallbackConfig) bool { return f.TLSConfig == nil })
	}
	return cc, nil
}

// settingsOf reads the connection settings of a pool of pgx's database/sql driver.
type settingsOf struct {
	db   *sql.DB
	last atomic.Pointer[pgconn.Config]
}

// read asks the pool each time, so that a new password reaches the relay. If the pool has no
// free connection, it returns the previous settings.
func (s *settingsOf) read(ctx context.Context) (*pgconn.Config, error) {
	last, wait := s.last.Load(), 5*time.Second
	if last != nil {
		wait = 250 * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	conn, err := s.db.Conn(ctx)
	if err != nil {
		if last != nil {
			return last, nil
		}
		return nil, fmt.Errorf("get a connection of the application's pool: %w", err)
	}
	defer conn.Close() //nolint:errcheck // back to the pool
	err = conn.Raw(func(raw any) error {
		withPgx, ok := raw.(interface{ Conn() *pgx.Conn })
		if !ok {
			return fmt.Errorf("%T is not a connection of pgx v5 (hint: pass the DSN to postgres.SQL)", raw)
		}
		cc := withPgx.Conn().Config()
		pgserver.VerifyIfAsked(cc)
		s.last.Store(&cc.Config)
		return nil
	})
	return s.last.Load(), err
}
