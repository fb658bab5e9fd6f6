package relaytest

import (
	"context"
	"database/sql"
	"net/url"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// A pool's connection stays open and answers no more, during calls that have no deadline.
func TestPools_ReplaceASilentConnection(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	clitest.EachServer(t, func(t *testing.T, d clitest.Database) {
		server, err := url.Parse(d.URL)
		if err != nil {
			t.Fatal(err)
		}
		proxy := testenv.Proxy(t, server.Host)
		db, err := clitest.SQLDrivers[server.Scheme].Pool(func() (string, error) { return proxy.URL(t, d.URL), nil }, time.Second)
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
			clitest.Eventually(t, func() bool { tx, err = db.BeginTx(context.Background(), nil); return err == nil }, func() string { return err.Error() })
			proxy.Mute(func([]byte) bool { return false })
			if call(tx) == nil {
				t.Error("no error from a silent connection")
			}
		}
		clitest.Eventually(t, func() bool { err = db.Ping(); return err == nil }, func() string { return err.Error() })
		proxy.Cut() // pgx waits for the muted connections to end
	})
}
