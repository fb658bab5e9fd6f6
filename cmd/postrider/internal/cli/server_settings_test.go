package cli

import (
	"crypto/sha256"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// Every command has connections of its own, so each meets the server's settings.
func TestCommands_UnusualServerSettings(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onMySQL := func(start func(testing.TB) *testenv.MySQLServer) func(*testing.T) database {
		return func(t *testing.T) database {
			my := start(t)
			return database{url: my.Database(t), my: my}
		}
	}
	for name, start := range map[string]func(*testing.T) database{
		"PostgreSQL": func(t *testing.T) database {
			pg := testenv.StartUnusualPostgres(t)
			return database{url: pg.Database(t), pg: pg}
		},
		"MariaDB": onMySQL(testenv.StartUnusualMariaDB), "MySQL": onMySQL(testenv.StartUnusualMySQL),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := start(t)
			ownTableStory(t, d)
			adoptedTableStory(t, d)
		})
	}
}

func ownTableStory(t *testing.T, d database) {
	out := filepath.Join(t.TempDir(), "events.jsonl")
	env := append(d.env(), "POSTRIDER_BROKER=file:"+out)
	must(t, env, "migrate", "up")
	contains(t, must(t, env, "migrate", "up"), "nothing to do")
	var id string
	for _, key := range []string{"a", `it's \ "ü"`, "b "} {
		id = strings.TrimSpace(must(t, env, "write", "--topic", "orders", "--key", key, "--payload", `{"path": "a\\b"}`))
	}
	contains(t, must(t, env, "status"), "pending 3")
	must(t, env, "pause", "--topic", "orders")
	must(t, env, "resume", "--topic", "orders")
	contains(t, program(t, env, "relay", "--once").errors, "delivered 3 events")
	contains(t, must(t, env, "why", id), "delivered")
	must(t, env, "replay", "--topic", "orders", "--since", "1h", "--yes")
	contains(t, program(t, env, "relay", "--once").errors, "delivered 3 events")
	if text, err := os.ReadFile(out); err != nil || strings.Count(string(text), `"key":"it's \\ \"ü\""`) != 2 {
		t.Errorf("want the key twice, got %v:\n%s", err, text)
	}
	if r := program(t, env, "doctor"); r.code > exitFailed || strings.Contains(r.out, "not checked") {
		t.Errorf("doctor: exit %d\n%s", r.code, r.shown())
	}
	must(t, env, "migrate", "down")
}

// adoptedTableStory adopts a table, and relays it while a transaction with an event is open.
func adoptedTableStory(t *testing.T, d database) {
	table, create := "public.ev", "CREATE TABLE public.ev (id bigserial PRIMARY KEY, topic text NOT NULL, payload bytea, published_at timestamptz)"
	if d.my != nil {
		table, create = "ev", "CREATE TABLE ev (id bigint AUTO_INCREMENT PRIMARY KEY, topic varchar(50) NOT NULL, payload json, published_at datetime(6)) ENGINE = InnoDB"
	}
	d.exec(t, create)
	d.exec(t, "INSERT INTO "+table+` (topic, payload) VALUES ('t', '{"n": 1}'), ('t', '{"n": 2}')`)
	file := putFile(t, t.TempDir(), "postrider.yaml", must(t, d.env(), "adopt", "--table", "ev"))
	must(t, d.env(), "migrate", "up", "--config", file)
	defer d.begin(t, "INSERT INTO "+table+` (topic, payload) VALUES ('uncommitted', '{}')`).Rollback()
	r := program(t, d.env(), "relay", "--once", "--config", file, "--broker", "stdout:")
	if r.code != exitFine || strings.Count(r.out, "\n") != 2 || strings.Contains(r.out, "uncommitted") {
		t.Errorf("want the two committed events: exit %d\n%s", r.code, r.shown())
	}
}

func TestMariaDB_DangerousSQLModes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	my := testenv.StartMariaDB(t, testenv.MySQLConfig{})
	d, other := database{url: my.Database(t), my: my}, database{url: my.Database(t), my: my}
	my.Exec(t, "SET GLOBAL sql_mode = 'EMPTY_STRING_IS_NULL'")
	must(t, d.env(), "migrate", "up")
	must(t, d.env(), "write", "--topic", "t", "--content-type", "text/plain", "--payload", "")
	if got := valueOf(t, d.connect(t), "SELECT payload IS NULL FROM outbox"); got != "0" {
		t.Error("an empty payload became a tombstone")
	}
	my.Exec(t, "SET GLOBAL enforce_storage_engine = Aria")
	contains(t, exits(t, exitFailed, other.env(), "migrate", "up").errors, "NO_ENGINE_SUBSTITUTION")
}

// The lock's name is the one that the first release computes on the server, so that both
// releases exclude each other.
func TestMigrate_WaitsForTheLockOfTheFirstRelease(t *testing.T) {
	t.Parallel()
	d := newMariaDB(t)
	holder := d.connect(t)
	holder.SetMaxOpenConns(1)
	sum := sha256.Sum256([]byte("postrider migrate\x00\x00outbox"))
	const name = "CONCAT('postrider_', SHA1(CONCAT(DATABASE(), '/', ?)))"
	key := int64(binary.BigEndian.Uint64(sum[:8]) >> 1)
	if _, err := holder.ExecContext(t.Context(), "DO GET_LOCK("+name+", 0)", key); err != nil {
		t.Fatal(err)
	}
	done := make(chan result, 1)
	go func() { done <- program(t, d.env(), "migrate", "up") }()
	for valueOf(t, holder, "SELECT count(*) FROM information_schema.PROCESSLIST WHERE DB = DATABASE() AND STATE = 'User lock'") == "0" {
		select {
		case r := <-done:
			t.Fatalf("migrate up did not wait for the lock:\n%s", r.shown())
		case <-time.After(20 * time.Millisecond):
		}
	}
	if err := holder.Close(); err != nil {
		t.Fatal(err)
	}
	contains(t, (<-done).out, "ran 00001_outbox.sql")
}

func TestMigrate_NamesAServerThatIsTooOld(t *testing.T) {
	t.Parallel()
	tier.Soak(t)
	r := exits(t, exitFailed, nil, "migrate", "up", "--database", testenv.StartUnsupportedMySQL(t).Database(t))
	contains(t, r.errors, "MySQL 5.7.", "older than 8.0.16", "upgrade the database server")
}
