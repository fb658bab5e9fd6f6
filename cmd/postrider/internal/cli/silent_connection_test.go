package cli

import (
	"context"
	"database/sql"
	"net/url"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// A pool's connection stays open and answers no more, during calls that have no deadline.
func TestPools_ReplaceASilentConnection(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachServer(t, func(t *testing.T, d database) {
		server, err := url.Parse(d.url)
		if err != nil {
			t.Fatal(err)
		}
		proxy := testenv.Proxy(t, server.Host)
		db, err := sqlDrivers[server.Scheme].Pool(func() (string, error) { return proxy.URL(t, d.url), nil }, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		db.SetMaxOpenConns(1)
		for _, call := range []func(*sql.Tx) error{
			(*sql.Tx).Commit,
			func(tx *sql.Tx) error { defer tx.Rollback(); return tx.QueryRow("SELECT 1").Scan(new(int)) },
		} {
			var tx *sql.Tx
			eventually(t, func() bool { tx, err = db.BeginTx(context.Background(), nil); return err == nil }, func() string { return err.Error() })
			proxy.Mute(func([]byte) bool { return false })
			if call(tx) == nil {
				t.Error("no error from a silent connection")
			}
		}
		eventually(t, func() bool { err = db.Ping(); return err == nil }, func() string { return err.Error() })
		proxy.Cut() // pgx waits for the muted connections to end
	})
}
