package pool

import (
	"database/sql"
	"testing"

	_ "modernc.org/sqlite"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
)

func TestReconnect_DropsAConnectionThatIsInUse(t *testing.T) {
	db, err := sql.Open("sqlite", ":memory:") // each connection has a database of its own
	testutil.Must(t, err)
	defer db.Close()
	db.SetMaxOpenConns(Size)
	d, err := dialect.Of(outbox.SQLite)
	testutil.Must(t, err)
	p := New(db, d, "events", "SELECT")
	for range 2 {
		testutil.Must(t, p.Write(t.Context(), func(tx *sql.Tx) error {
			p.Reconnect()
			_, err := tx.ExecContext(t.Context(), "CREATE TABLE once (n)")
			return err
		}))
	}
}
