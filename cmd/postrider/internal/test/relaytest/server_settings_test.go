package relaytest

import (
	"crypto/sha256"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// Every command has connections of its own, so each meets the server's settings.
func TestCommands_UnusualServerSettings(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onMySQL := func(start func(testing.TB) *testenv.MySQLServer) func(*testing.T) clitest.Database {
		return func(t *testing.T) clitest.Database {
			my := start(t)
			return clitest.Database{URL: my.Database(t), MySQL: my}
		}
	}
	for name, start := range map[string]func(*testing.T) clitest.Database{
		"PostgreSQL": func(t *testing.T) clitest.Database {
			pg := testenv.StartUnusualPostgres(t)
			return clitest.Database{URL: pg.Database(t), PG: pg}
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

func ownTableStory(t *testing.T, d clitest.Database) {
	out := filepath.Join(t.TempDir(), "events.jsonl")
	env := append(d.Env(), "POSTRIDER_BROKER=file:"+out)
	clitest.Must(t, env, "migrate", "up")
	clitest.Contains(t, clitest.Must(t, env, "migrate", "up"), "nothing to do")
	var id string
	for _, key := range []string{"a", `it's \ "ü"`, "b "} {
		id = strings.TrimSpace(clitest.Must(t, env, "write", "--topic", "orders", "--key", key, "--payload", `{"path": "a\\b"}`))
	}
	clitest.Contains(t, clitest.Must(t, env, "status"), "pending 3")
	clitest.Must(t, env, "pause", "--topic", "orders")
	clitest.Must(t, env, "resume", "--topic", "orders")
	clitest.Contains(t, clitest.Program(t, env, "relay", "--once").Errors, "delivered 3 events")
	clitest.Contains(t, clitest.Must(t, env, "why", id), "delivered")
	clitest.Must(t, env, "replay", "--topic", "orders", "--since", "1h", "--yes")
	clitest.Contains(t, clitest.Program(t, env, "relay", "--once").Errors, "delivered 3 events")
	if text, err := os.ReadFile(out); err != nil || strings.Count(string(text), `"key":"it's \\ \"ü\""`) != 2 {
		t.Errorf("want the key twice, got %v:\n%s", err, text)
	}
	if r := clitest.Program(t, env, "doctor"); r.Code > clitest.ExitFailed || strings.Contains(r.Out, "not checked") {
		t.Errorf("doctor: exit %d\n%s", r.Code, r.Shown())
	}
	clitest.Must(t, env, "migrate", "down")
}

// adoptedTableStory adopts a table, and relays it while a transaction with an event is open.
func adoptedTableStory(t *testing.T, d clitest.Database) {
	table, create := "public.ev", "CREATE TABLE public.ev (id bigserial PRIMARY KEY, topic text NOT NULL, payload bytea, published_at timestamptz)"
	if d.MySQL != nil {
		table, create = "ev", "CREATE TABLE ev (id bigint AUTO_INCREMENT PRIMARY KEY, topic varchar(50) NOT NULL, payload json, published_at datetime(6)) ENGINE = InnoDB"
	}
	d.Exec(t, create)
	d.Exec(t, "INSERT INTO "+table+` (topic, payload) VALUES ('t', '{"n": 1}'), ('t', '{"n": 2}')`)
	file := clitest.PutFile(t, t.TempDir(), "postrider.yaml", clitest.Must(t, d.Env(), "adopt", "--table", "ev"))
	clitest.Must(t, d.Env(), "migrate", "up", "--config", file)
	defer d.Begin(t, "INSERT INTO "+table+` (topic, payload) VALUES ('uncommitted', '{}')`).Rollback()
	r := clitest.Program(t, d.Env(), "relay", "--once", "--config", file, "--broker", "stdout:")
	if r.Code != clitest.ExitFine || strings.Count(r.Out, "\n") != 2 || strings.Contains(r.Out, "uncommitted") {
		t.Errorf("want the two committed events: exit %d\n%s", r.Code, r.Shown())
	}
}

func TestMariaDB_DangerousSQLModes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	my := testenv.StartMariaDB(t, testenv.MySQLConfig{})
	d, other := clitest.Database{URL: my.Database(t), MySQL: my}, clitest.Database{URL: my.Database(t), MySQL: my}
	my.Exec(t, "SET GLOBAL sql_mode = 'EMPTY_STRING_IS_NULL'")
	clitest.Must(t, d.Env(), "migrate", "up")
	clitest.Must(t, d.Env(), "write", "--topic", "t", "--content-type", "text/plain", "--payload", "")
	if got := clitest.ValueOf(t, d.Connect(t), "SELECT payload IS NULL FROM outbox"); got != "0" {
		t.Error("an empty payload became a tombstone")
	}
	my.Exec(t, "SET GLOBAL enforce_storage_engine = Aria")
	clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, other.Env(), "migrate", "up").Errors, "NO_ENGINE_SUBSTITUTION")
}

// The lock's name is the one that the first release computes on the server, so that both
// releases exclude each other.
func TestMigrate_WaitsForTheLockOfTheFirstRelease(t *testing.T) {
	t.Parallel()
	d := clitest.NewMariaDB(t)
	holder := d.Connect(t)
	holder.SetMaxOpenConns(1)
	sum := sha256.Sum256([]byte("postrider migrate\x00\x00outbox"))
	const name = "CONCAT('postrider_', SHA1(CONCAT(DATABASE(), '/', ?)))"
	key := int64(binary.BigEndian.Uint64(sum[:8]) >> 1)
	if _, err := holder.ExecContext(t.Context(), "DO GET_LOCK("+name+", 0)", key); err != nil {
		t.Fatal(err)
	}
	done := make(chan clitest.Result, 1)
	go func() { done <- clitest.Program(t, d.Env(), "migrate", "up") }()
	for clitest.ValueOf(t, holder, "SELECT count(*) FROM information_schema.PROCESSLIST WHERE DB = DATABASE() AND STATE = 'User lock'") == "0" {
		select {
		case r := <-done:
			t.Fatalf("migrate up did not wait for the lock:\n%s", r.Shown())
		case <-time.After(20 * time.Millisecond):
		}
	}
	if err := holder.Close(); err != nil {
		t.Fatal(err)
	}
	clitest.Contains(t, (<-done).Out, "ran 00001_outbox.sql")
}

func TestMigrate_NamesAServerThatIsTooOld(t *testing.T) {
	t.Parallel()
	tier.Soak(t)
	r := clitest.Exits(t, clitest.ExitFailed, nil, "migrate", "up", "--database", testenv.StartUnsupportedMySQL(t).Database(t))
	clitest.Contains(t, r.Errors, "MySQL 5.7.", "older than 8.0.16", "upgrade the database server")
}
