package sqlinbox_test

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// The function does its work first and fails then, in the way that the event's type names.
const mysqlShard = `
CREATE TABLE applied (n SERIAL, payload LONGBLOB, headers LONGTEXT, identity TEXT, CHECK (identity <> 'secret-check')) CHARACTER SET utf8mb4;
CREATE PROCEDURE own_transaction() START TRANSACTION;
CREATE FUNCTION apply_event(topic TEXT, event_key TEXT, type VARCHAR(20), body LONGBLOB, attributes LONGTEXT CHARACTER SET utf8mb4, id TEXT CHARACTER SET utf8mb4)
RETURNS INT DETERMINISTIC MODIFIES SQL DATA
BEGIN
    INSERT INTO applied (payload, headers, identity) VALUES (body, attributes, id);
    CASE type
    WHEN 'refuse' THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = id;
    WHEN 'later' THEN SIGNAL SQLSTATE '57000' SET MESSAGE_TEXT = id;
    WHEN 'deadlock' THEN SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213, MESSAGE_TEXT = id;
    WHEN 'lock' THEN SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = id;
    WHEN 'duplicate' THEN INSERT INTO applied (n) VALUES (1000000), (1000000);
    WHEN 'commit' THEN CALL own_transaction();
    ELSE BEGIN END;
    END CASE;
    RETURN 0;
END;`

// newMySQLShard makes a database with an inbox and what a script adds, and a user who has
// the least rights.
func newMySQLShard(t testing.TB, server *testenv.MySQLServer, script string) *shard {
	t.Helper()
	admin, user := server.Database(t), server.User(t)
	name := path.Base(admin)
	server.Exec(t, fmt.Sprintf("USE %[1]s;\n%[3]s\n%[4]s\nGRANT INSERT ON inbox TO %[2]s; GRANT EXECUTE ON FUNCTION apply_event TO %[2]s",
		name, user, inbox(t, outbox.MySQL, ""), script))
	cfg, err := mysqlurl.Parse(admin)
	testutil.Must(t, err)
	return &shard{db: open(t, "mysql", cfg.FormatDSN()), schema: name, relay: server.URL(user, name) + "?" + slowLogin}
}

// onBoth runs a test on MariaDB and on MySQL.
func onBoth(t *testing.T, test func(*testing.T, *testenv.MySQLServer)) {
	for name, server := range map[string]func(testing.TB) *testenv.MySQLServer{"MariaDB": testenv.MariaDB, "MySQL": testenv.MySQL} {
		t.Run(name, func(t *testing.T) {
			if name == "MySQL" {
				tier.Full(t)
			}
			t.Parallel()
			test(t, server(t))
		})
	}
}

// TestMySQL_Failures: each has its class, repeats nothing that the function said, and
// leaves neither its work nor its inbox row for the next transaction to commit.
func TestMySQL_Failures(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, server *testenv.MySQLServer) {
		s := newMySQLShard(t, server, mysqlShard)
		b := newBroker(t, s.config(sqlinbox.Config{MaxConns: 1}))
		classes := map[string]func(error) bool{
			"refuse": relay.IsRejected, "duplicate": relay.IsRejected, "check": relay.IsRejected, "longer than its parameter": relay.IsRejected,
			"later": relay.IsUnavailable, "commit": relay.IsUnavailable, "deadlock": unknown, "lock": unknown,
		}
		for typ, class := range classes {
			e := event("secret-" + typ)
			e.Type = typ
			if err := publishOne(t, b, e); err == nil || !class(err) || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v is of another class, or quotes the event", typ, err)
			}
			if err := publishOne(t, b, event("after "+typ)); err != nil {
				t.Error(err)
			}
		}
		var rows int
		testutil.Must(t, s.db.QueryRowContext(t.Context(), "SELECT count(*) FROM inbox").Scan(&rows))
		if applied := len(s.read(t)); rows != len(classes) || applied != rows {
			t.Errorf("%d rows in the inbox and %d events applied, want %d", rows, applied, len(classes))
		}
	})
}

func TestMySQL_ARefusedInboxRowIsNoRepeat(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, server *testenv.MySQLServer) {
		s := newMySQLShard(t, server, mysqlShard+`
CREATE TABLE known (identity VARBINARY(1024) PRIMARY KEY);
INSERT INTO known VALUES ('good'), ('checked');
SET sql_mode = 'STRICT_ALL_TABLES'; -- MySQL before 8.0.24 cannot alter the inbox in its default mode
ALTER TABLE inbox ADD CHECK (identity <> 'checked'), ADD FOREIGN KEY (identity) REFERENCES known (identity);`)
		for _, recordOnly := range []bool{false, true} {
			b := newBroker(t, s.config(sqlinbox.Config{MaxConns: 1, RecordOnly: recordOnly}))
			for _, id := range []string{"checked", "unknown"} {
				if err := publishOne(t, b, event(id)); !relay.IsRejected(err) {
					t.Errorf("%s: %v, want a rejection", id, err)
				}
				testutil.Must(t, publishOne(t, b, event("good")))
			}
		}
		s.wantApplied(t, "good")
	})
}

// TestMySQL_TheFunctionOfTheDocs runs the script of docs/brokers/sqlinbox.md.
func TestMySQL_TheFunctionOfTheDocs(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/brokers/sqlinbox.md")
	testutil.Must(t, err)
	_, script, _ := strings.Cut(string(page), "DELIMITER //\n")
	script, _, _ = strings.Cut(script, "DELIMITER ;")
	onBoth(t, func(t *testing.T, server *testenv.MySQLServer) {
		s := newMySQLShard(t, server, strings.ReplaceAll(script, "//", ";")+"INSERT INTO accounts VALUES ('späti 🚲', 0);")
		b := newBroker(t, sqlinbox.Config{URL: "sql+" + s.relay})
		credit := func(id, account string) error {
			e := event(id)
			e.Key, e.Payload = account, []byte(`{"amount": 5}`)
			return publishOne(t, b, e)
		}
		for _, id := range []string{"a", "A", "a ", "a"} { // three events, whatever a collation holds for equal
			if err := credit(id, "späti 🚲"); err != nil {
				t.Error(err)
			}
		}
		if err := credit("b", "nobody"); !relay.IsRejected(err) {
			t.Errorf("an account that is not there: %v, want it rejected", err)
		}
		var balance int
		if err := s.db.QueryRowContext(t.Context(), "SELECT balance FROM accounts").Scan(&balance); err != nil || balance != 15 {
			t.Errorf("balance %d, %v, want 15", balance, err)
		}
	})
}

// TestS75_MySQL_ServerIsChanged: over TLS, events wait for a login, a function and a
// primary, and no cure needs a restart.
func TestS75_MySQL_ServerIsChanged(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMariaDB(t, testenv.MySQLConfig{TLS: true, Options: []string{"--max-allowed-packet=1M"}})
	s := newMySQLShard(t, server, mysqlShard)
	file := filepath.Join(t.TempDir(), "url")
	adaptertest.WriteFile(t, file, "sql+"+strings.Replace(s.relay, testenv.Password, "old-s3cret", 1)+"\n")
	d := s.target(t, sqlinbox.Config{URLFile: file, TLS: sqlinbox.TLS{CAFile: server.CAFile()}})
	b := d.Broker.(*sqlinbox.Broker)
	waits := func(b *sqlinbox.Broker, hint string) {
		t.Helper()
		if err := publishOne(t, b, event("1")); !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), hint) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%v (hint %q), want unavailable, a hint with %q and no password", err, relay.HintOf(err), hint)
		}
	}
	waits(b, "password")
	brokertest.Outage(t, d, func() { adaptertest.WriteFile(t, file, "sql+"+s.relay+"\n") })

	waits(newBroker(t, sqlinbox.Config{URL: "sql+" + s.relay + "&ssl-mode=VERIFY_IDENTITY"}), "ssl-mode")
	waits(newBroker(t, s.config(sqlinbox.Config{Apply: "credit"})), "option apply")
	server.Exec(t, "SET GLOBAL read_only = ON")
	waits(b, "primary")
	if got := problems(t, s.config(sqlinbox.Config{})); !strings.Contains(got, "read-only") {
		t.Errorf("check of a read-only server: %q", got)
	}
	server.Exec(t, "SET GLOBAL read_only = OFF")

	big := event("big")
	big.Payload = make([]byte, 1<<20)
	b = newBroker(t, s.config(sqlinbox.Config{}))
	if errs := b.Publish(t.Context(), []relay.Event{big}); !relay.IsPermanent(errs[0]) {
		t.Errorf("above max_allowed_packet: %v, want it permanent", errs[0])
	}
	server.Exec(t, "SET GLOBAL max_allowed_packet = 4194304, GLOBAL innodb_flush_log_at_trx_commit = 1, GLOBAL sync_binlog = 1")
	if err := publishOne(t, b, big); err != nil {
		t.Errorf("with a higher limit: %v", err)
	}
	if found, err := b.Check(t.Context()); err != nil || len(found) > 0 {
		t.Errorf("check of a good server: %v, %v", found, err)
	}
}

func TestCheck_MySQL(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, server *testenv.MySQLServer) {
		s := newMySQLShard(t, server, mysqlShard)
		if got := problems(t, s.config(sqlinbox.Config{})); strings.Contains(got, "cannot") || strings.Contains(got, "engine") {
			t.Errorf("a good shard: %s", got)
		}
		server.Exec(t, "ALTER TABLE "+s.schema+".inbox DROP PRIMARY KEY, ENGINE = MyISAM")
		for want, cfg := range map[string]sqlinbox.Config{
			"cannot be written": {Inbox: "seen"}, "cannot be called": {Apply: "credit"}, "MyISAM": {}, "innodb_flush_log_at_trx_commit": {}, "sync_binlog": {},
		} {
			if got := problems(t, s.config(cfg)); !strings.Contains(got, want) {
				t.Errorf("%q does not say %q", got, want)
			}
		}
		if n := len(s.read(t)); n > 0 {
			t.Errorf("checks applied %d events", n)
		}
	})
}
