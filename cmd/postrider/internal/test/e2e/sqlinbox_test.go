package e2e

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/postgres"
)

func TestSQLInbox(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartPostgres(t, testenv.PGConfig{})
	url := server.Database(t)
	server.Exec(t, url, migration(t, outbox.Postgres))
	server.Exec(t, url, `CREATE TABLE applied (n bigserial PRIMARY KEY, id text, key text, payload bytea);
		CREATE FUNCTION apply_event(topic text, key text, type text, payload bytea, headers jsonb, identity text) RETURNS void
		LANGUAGE sql AS 'INSERT INTO applied (id, key, payload) VALUES (identity, key, payload)'`)
	b, err := sqlinbox.New(sqlinbox.Config{URL: "sql+" + url})
	testutil.Must(t, err)
	db, err := sql.Open("pgx", url)
	testutil.Must(t, err)
	defer db.Close()
	far{
		broker:  b,
		restart: func() { server.Kill(); server.Start() },
		consume: func(ctx context.Context, got func(message)) { consumeSQLInbox(ctx, db, got) },
	}.run(t)
}

func TestSQLInbox_MariaDB(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMariaDB(t, testenv.MySQLConfig{Options: []string{"--innodb-flush-log-at-trx-commit=1"}})
	to := newMariaDB(t, server)
	if _, err := to.db.ExecContext(t.Context(), "CREATE TABLE applied (n SERIAL, id TEXT, `key` TEXT, payload BLOB);"+`
		CREATE FUNCTION apply_event(topic TEXT, k TEXT, type TEXT, body BLOB, headers TEXT, identity TEXT) RETURNS INT DETERMINISTIC
		BEGIN INSERT INTO applied VALUES (NULL, identity, k, body); RETURN 0; END`); err != nil {
		t.Fatal(err)
	}
	b, err := sqlinbox.New(sqlinbox.Config{URL: "sql+" + to.url})
	testutil.Must(t, err)
	far{
		broker:  b,
		few:     true,
		restart: func() { server.Kill(); server.Start() },
		consume: func(ctx context.Context, got func(message)) { consumeSQLInbox(ctx, to.db, got) },
	}.run(t)
}

// consumeSQLInbox hands on the table's rows and removes them: a sequence's numbers
// become visible out of order, so there is no place to go on from.
func consumeSQLInbox(ctx context.Context, db *sql.DB, got func(message)) {
	read := func() error {
		rows, err := db.QueryContext(ctx, `SELECT * FROM applied ORDER BY n`)
		if err != nil {
			return err
		}
		defer rows.Close()
		var numbers []string
		for rows.Next() {
			var n string
			var m message
			if err := rows.Scan(&n, &m.id, &m.key, &m.payload); err != nil {
				return err
			}
			got(m)
			numbers = append(numbers, n)
		}
		if err := rows.Err(); err != nil || len(numbers) == 0 {
			return err
		}
		_, err = db.ExecContext(ctx, "DELETE FROM applied WHERE n IN ("+strings.Join(numbers, ",")+")")
		return err
	}
	for ; ctx.Err() == nil; pause(ctx) {
		_ = read() // until the server is there again
	}
}

// TestSQLInbox_ShardsConserveMoney runs the script of docs/brokers/sqlinbox.md on
// two shards: one relay moves transfers between them, both ways, while their
// server is killed.
func TestSQLInbox_ShardsConserveMoney(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const accounts, start, transfers = 10, 1000, 400
	server := testenv.StartPostgres(t, testenv.PGConfig{})
	cfg := relay.Config{Brokers: map[string]relay.Broker{}}
	shards := bank{}
	for _, name := range []string{"a", "b"} {
		url := server.Database(t)
		server.Exec(t, url, migration(t, outbox.Postgres))
		server.Exec(t, url, bankScript(t)+fmt.Sprintf(`; INSERT INTO accounts SELECT '%s' || n, %d FROM generate_series(1, %d) n`, name, start, accounts))
		db, err := sql.Open("pgx", url)
		testutil.Must(t, err)
		t.Cleanup(func() { db.Close() })
		shards[name] = db
		store, err := postgres.New(postgres.Config{URL: url})
		testutil.Must(t, err)
		t.Cleanup(func() { store.Close() })
		b, err := sqlinbox.New(sqlinbox.Config{URL: "sql+" + url})
		testutil.Must(t, err)
		t.Cleanup(func() { _ = b.Close(t.Context()) })
		cfg.Databases = append(cfg.Databases, relay.Database{Name: name, Store: store})
		cfg.Brokers["shard-"+name] = b
		cfg.Routes = append(cfg.Routes, relay.Route{Topic: "shard." + name, Broker: "shard-" + name})
	}
	r, err := relay.New(cfg)
	testutil.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("relay: %v", err)
		}
	}()

	for i := range transfers {
		if i == transfers/2 {
			server.Kill()
			server.Start()
		}
		from, to := "a", "b"
		if i%3 == 0 {
			from, to = to, from
		}
		payee := fmt.Sprint(to, 1+i%accounts)
		if i%20 == 0 {
			payee = "nobody" // the money comes back
		}
		shards.book(t, from, fmt.Sprint(from, 1+i/2%accounts), to, payee)
	}
	shards.await(t, func() error {
		open, err := shards.sum(t, `SELECT (SELECT count(*) FROM outbox) + (SELECT count(*) FROM reservations)`)
		if err == nil && open > 0 {
			return fmt.Errorf("%d events and reservations are open", open)
		}
		return err
	})
	money, err := shards.sum(t, `SELECT sum(balance) FROM accounts`)
	testutil.Must(t, err)
	if want := len(shards) * accounts * start; money != want {
		t.Errorf("%d in all accounts after %d transfers, want %d", money, transfers, want)
	}
}

// bank is a number of shards by their names.
type bank map[string]*sql.DB

// book makes one transfer. A connection that the killed server has left behind
// fails before it has sent anything, or breaks with the fate unknown: money is
// conserved either way.
func (b bank) book(t *testing.T, from, payer, to, payee string) {
	t.Helper()
	b.await(t, func() error {
		_, err := b[from].ExecContext(t.Context(), `SELECT transfer($1, $2, $3, $4, 5)`, from, payer, to, payee)
		return err
	})
}

// sum adds up a number of all shards.
func (b bank) sum(t *testing.T, query string) (total int, err error) {
	for _, db := range b {
		var n int
		err = errors.Join(err, db.QueryRowContext(t.Context(), query).Scan(&n))
		total += n
	}
	return total, err
}

// await tries until there is no error.
func (bank) await(t *testing.T, try func() error) {
	t.Helper()
	for end := time.Now().Add(patience); ; pause(t.Context()) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("not within %s: %v", patience, err)
		}
	}
}

// bankScript is the SQL of the broker's page.
func bankScript(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../../../../docs/brokers/sqlinbox.md")
	testutil.Must(t, err)
	_, rest, found := strings.Cut(string(text), "```sql\n")
	script, _, closed := strings.Cut(rest, "```")
	if !found || !closed {
		t.Fatal("the page has no SQL")
	}
	return script
}
