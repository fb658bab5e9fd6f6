package relaytest

import (
	"database/sql"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

const serializableByDefault = `DO $$ BEGIN
	EXECUTE format('ALTER DATABASE %I SET default_transaction_isolation = serializable', current_database()); END $$`

func TestPostgres_ConnectionsRunAtReadCommitted(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, serializableByDefault+"; CREATE TABLE levels (level text)")
	pooler := testenv.PgBouncer(t, d.PG, testenv.PgBouncerConfig{PoolMode: "transaction", PoolSize: 1})
	for route, url := range map[string]string{"direct": d.URL, "pooler": pooler.URL(d.URL)} {
		pool, err := plugins.Postgres.Pool(func() (string, error) { return url, nil }, plugins.SilenceLimit)
		if err != nil {
			t.Fatal(err)
		}
		defer pool.Close()
		for _, db := range []*sql.DB{pool, clitest.Database{URL: url}.Connect(t)} {
			const record = "INSERT INTO levels VALUES (current_setting('transaction_isolation'))"
			if _, err := db.ExecContext(t.Context(), "SELECT 1/0"); err == nil {
				t.Errorf("%s: no error", route)
			}
			if err := db.QueryRowContext(t.Context(), "SELECT 1/(2-g) FROM generate_series(1, 2) g").Scan(new(int)); err == nil {
				t.Errorf("%s: no error in the second row", route)
			}
			clitest.ValueOf(t, db, record+" RETURNING level")
			if _, err := db.ExecContext(t.Context(), record); err != nil {
				t.Fatal(err)
			}
			tx, err := db.BeginTx(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := tx.ExecContext(t.Context(), record); err != nil {
				t.Fatal(err)
			}
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}
			if got := clitest.ValueOf(t, db, "SHOW default_transaction_isolation"); got != "serializable" {
				t.Errorf("%s: the session, which other clients of a pooler share, was changed to %s", route, got)
			}
		}
	}
	if got := d.PG.Query(t, d.URL, "SELECT level || ' ' || count(*) FROM levels GROUP BY level"); len(got) != 1 || got[0] != "read committed 12" {
		t.Errorf("committed levels: %v", got)
	}
}

// The writer reads a price that another transaction then changes. A serializable reader of the
// outbox would complete the pattern for which the server aborts the writer.
func TestAdopted_PollingAbortsNoSerializableWriter(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, `CREATE TABLE ev (id bigserial PRIMARY KEY, topic text, payload jsonb, published_at timestamptz);
		CREATE INDEX ON ev (id) WHERE published_at IS NULL; CREATE TABLE price (v int); INSERT INTO price VALUES (1);`+serializableByDefault)
	source := adoptEvents(t, d.URL)
	clitest.Must(t, nil, "migrate", "up", source)
	writer, err := d.Connect(t).BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelSerializable})
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Rollback()
	if _, err := writer.ExecContext(t.Context(), "SELECT v FROM price"); err != nil {
		t.Fatal(err)
	}
	d.PG.Exec(t, d.URL, "UPDATE price SET v = 2")
	clitest.Must(t, nil, "relay", "--once", source, "--broker=stdout:")
	if _, err := writer.ExecContext(t.Context(), "INSERT INTO ev (topic, payload) VALUES ('t', '{}')"); err != nil {
		t.Fatal(err)
	}
	if err := writer.Commit(); err != nil {
		t.Fatal(err)
	}
}
