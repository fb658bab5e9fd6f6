package plugins

import (
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// onTwoDatabases runs a test with the URLs of two empty databases of each kind.
func onTwoDatabases(t *testing.T, test func(t *testing.T, k SQLDriver, blue, green string)) {
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		test(t, Postgres, testenv.Postgres(t).Database(t), testenv.Postgres(t).Database(t))
	})
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		test(t, MySQL, testenv.MariaDB(t).Database(t), testenv.MariaDB(t).Database(t))
	})
}

func TestSwitchover_ACommandsPoolFollows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onTwoDatabases(t, func(t *testing.T, k SQLDriver, blue, green string) {
		var url atomic.Pointer[string]
		url.Store(&blue)
		db, err := k.Pool(func() (string, error) { return *url.Load(), nil }, SilenceLimit)
		testutil.Must(t, err)
		defer db.Close()
		testutil.Must(t, execute(t, db, "CREATE TABLE once (n int)"))
		url.Store(&green)
		testutil.Eventually(t, "the pool reaches the other database", func() bool { return execute(t, db, "CREATE TABLE once (n int)") == nil })
	})
}

func TestSwitchover_AnAdoptedTableFollows(t *testing.T) {
	t.Parallel()
	onTwoDatabases(t, func(t *testing.T, k SQLDriver, blue, green string) {
		d := config.Database{Name: "shop", URLFile: filepath.Join(t.TempDir(), "url"), Table: "ev", Prefix: "postrider", Columns: map[string]any{
			"id": "id", "topic": "=t", "payload": "payload", "sent": map[string]any{"column": "sent_at", "as": "time"},
		}}
		for url, rows := range map[string]string{blue: "('blue', NULL), ('blue', NULL), ('sent', now())", green: "('green', NULL)"} {
			conn, err := k.open(d, OpenOptions{URL: url, Names: NamesOf(d)})
			testutil.Must(t, err)
			_, err = conn.Migrator(dbapi.MigrateOptions{}).Up(t.Context())
			db := conn.(*sqlConn).db
			testutil.Must(t, errors.Join(err, execute(t, db, "CREATE TABLE ev (id serial PRIMARY KEY, payload text NOT NULL, sent_at timestamp(6) NULL)"),
				execute(t, db, "INSERT INTO ev (payload, sent_at) VALUES "+rows), conn.Close()))
		}
		testutil.Must(t, os.WriteFile(d.URLFile, []byte(blue), 0o600))
		store, err := k.newStore(d, StoreOptions{})
		testutil.Must(t, err)
		defer store.Close()
		_, err = store.Open(t.Context())
		testutil.Must(t, err)
		_, err = store.(relay.Follower).Follow(t.Context())
		testutil.Must(t, err)

		testutil.Must(t, os.WriteFile(d.URLFile, []byte(green), 0o600))
		if news, err := store.(relay.Follower).Follow(t.Context()); err != nil || !news.Moved || news.Left != 2 {
			t.Fatalf("%+v, %v; want a move that leaves 2 events", news, err)
		}
		_, err = store.Open(t.Context())
		testutil.Must(t, err)
		if f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10, Bytes: 1 << 20}); err != nil || len(f.Rows) != 1 || string(f.Rows[0].Payload) != "green" {
			t.Errorf("fetched %+v, %v", f.Rows, err)
		}
	})
}

func execute(t *testing.T, db *sql.DB, statement string) error {
	_, err := db.ExecContext(t.Context(), statement)
	return err
}
