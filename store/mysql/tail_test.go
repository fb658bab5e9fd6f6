package mysql

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/mysql/internal/binlog"
)

// The rings are counted from the start, so one too many fails every later step.
func TestTail_RingsForInsertsIntoTheOutboxOnly(t *testing.T) {
	onBothWith(t, "MariaDB MySQL", func(t *testing.T, d *database) {
		s := newTailSetup(t, d)
		twin := newDatabase(t, d.server).name + ".Outbox"
		s.inSession(t, "CREATE TABLE other (n INT, text LONGBLOB)", "CREATE TABLE "+twin+" (n INT)", "CREATE TABLE orders (n INT)",
			"CREATE TRIGGER ordered AFTER INSERT ON orders FOR EACH ROW "+insertEvent, insertEvent)
		store := s.open(t)
		l, second := tail(t, store), tail(t, store)
		f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10, Bytes: 1 << 20})
		must(t, err)
		if _, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: []storeapi.Ref{f.Rows[0].Ref}}); err != nil {
			t.Fatal(err)
		}

		const (
			asText = "SET binlog_format = STATEMENT"
			mixed  = "SET binlog_format = MIXED"
			other  = "INSERT INTO other VALUES (1, 'Outbox')"
			large  = "INSERT INTO other VALUES (1, REPEAT('x', 17 << 20))" // more than one packet
			values = " (event_id, topic) VALUES ('00000000-0000-7000-8000-000000000001', 't')"
		)
		compress := "SET binlog_transaction_compression = ON"
		if v := store.db.opened.Load().server; v.MariaDB || v.Number == [3]int{8, 0, 19} {
			compress = "DO 0"
		}
		var rings int64
		for _, step := range []struct {
			name       string
			rings      int64
			statements []string
		}{
			{"other tables", 0, []string{other, "INSERT INTO " + twin + " VALUES (1)"}},
			{"a large row elsewhere", 0, []string{large}},
			{"a rollback", 0, []string{"BEGIN", insertEvent, "ROLLBACK"}},
			{"a session without the log", 0, []string{"SET sql_log_bin = 0", insertEvent}},
			{"updates and deletes", 0, []string{"UPDATE {{outbox}} SET attempts = 1", "DELETE FROM {{outbox}}"}},
			{"statements elsewhere", 0, []string{asText, other, "INSERT INTO other (n) SELECT id FROM {{outbox}}", "INSERT INTO " + twin + " VALUES (1)"}},
			{"compression elsewhere", 0, []string{compress, large}},
			{"XA elsewhere", 0, []string{"XA START DATABASE", other, "XA END DATABASE", "XA PREPARE DATABASE", "XA COMMIT DATABASE"}},
			{"an insert", 1, []string{insertEvent}},
			{"one transaction", 1, []string{"BEGIN", other, insertEvent, insertEvent, "COMMIT"}},
			{"a trigger", 1, []string{"INSERT INTO orders VALUES (1)"}},
			{"a trigger in mixed format", 1, []string{mixed, "INSERT INTO orders VALUES (1)"}},
			{"mixed format", 1, []string{mixed, "INSERT INTO {{outbox}}" + values}},
			{"a statement", 1, []string{asText, "/* app */ insert\ninto Outbox" + values}},
			{"a statement from another database", 1, []string{asText, "USE mysql", "INSERT `" + d.name + "`.`Outbox`" + values}},
			{"compression", 1, []string{compress, "BEGIN", large, insertEvent, "COMMIT"}},
			{"XA, at both steps", 2, []string{"XA START DATABASE", insertEvent, "XA END DATABASE", "XA PREPARE DATABASE", "XA COMMIT DATABASE"}},
			{"XA rolled back", 1, []string{"XA START DATABASE", insertEvent, "XA END DATABASE", "XA PREPARE DATABASE", "XA ROLLBACK DATABASE"}},
			{"a new table id", 1, []string{"FLUSH TABLES {{outbox}}", insertEvent}},
			{"a large event", 1, []string{"INSERT INTO {{outbox}} (topic, payload) VALUES ('t', REPEAT('x', 17 << 20))"}},
		} {
			for i, statement := range step.statements { // XA ids are global
				step.statements[i] = strings.Replace(statement, " DATABASE", " '"+d.name+"'", 1)
			}
			s.inSession(t, step.statements...)
			rings += step.rings
			l.rung(t, step.name, rings)
		}
		second.rung(t, "a second reader", rings)
		l.stop()
		second.stop()
		if err := <-l.ended; !errors.Is(err, context.Canceled) {
			t.Errorf("ended with %v", err)
		}
		eventually(t, "the server's threads end", func() bool { return s.Count(t, "SELECT COUNT(*)"+readersOf) == 0 })
	})
}

func TestTail_ARelayGetsOverARefusalAndAKilledConnection(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		r := startRelay(t, s.store(t))
		r.reads(t, "poll: the user lacks REPLICATION SLAVE")
		s.Exec(t, TailGrant(d.relayUser))
		r.reads(t, "tail: wake-up only")
		r.delivers(t, s)
		s.Exec(t, fmt.Sprint("KILL ", s.Count(t, "SELECT ID"+readersOf)))
		eventually(t, "a second start", func() bool { return r.status(t).Counts.TailStarts == 2 })
		r.delivers(t, s)
	})
}

func TestTail_OneOfTwoRelaysTailsAndTheOtherStandsBy(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newTailSetup(t, d)
		a := startRelay(t, s.store(t))
		a.reads(t, "tail: wake-up only")
		b := startRelay(t, s.store(t))
		eventually(t, "both have renewed", func() bool { return s.Count(t, "SELECT COUNT(*) FROM {{relay}} WHERE beat > 0") == 2 })
		for range 2 { // each relay has then acted on the other's row
			newest := s.Count(t, "SELECT MAX(beat) FROM {{relay}}")
			eventually(t, "more renewals", func() bool { return s.Count(t, "SELECT MIN(beat) FROM {{relay}}") > newest })
		}
		if a, b := a.status(t).Read, b.status(t).Read; a != "tail: wake-up only" || b != "tail: standing by" {
			t.Fatalf("the relays read %q and %q", a, b)
		}
		a.delivers(t, s)
	})
}

func TestTail_EndsWhenTheServerIsSilent(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newTailSetup(t, d)
		proxy := testenv.Proxy(t, d.server.Addr())
		store := s.open(t, func(c *Config) { c.URL = proxy.URL(t, c.URL) })
		var l *tailing
		eventually(t, "the start", func() bool { // a slow machine may miss the timeout here too
			l = startTail(t, store, 2*time.Second)
			select {
			case <-l.started:
				return true
			case err := <-l.ended:
				t.Logf("start again: %v", err)
				return false
			}
		})
		proxy.Pause()
		defer proxy.Resume()
		wantObstacle(t, receive(t, "the end", l.ended), "connection", binlog.ErrSilent.Error())
	})
}

// The cases change the whole server, so they take turns on one of their own.
func TestTail_OnAServerOfItsOwn(t *testing.T) {
	onOwnServers(t, true, func(t *testing.T, p product) {
		options := []string{"--binlog-ignore-db=unlogged", "--gtid-mode=ON", "--enforce-gtid-consistency=ON"}
		if p.maria() {
			options = []string{options[0], "--lower-case-table-names=1", "--log-bin-compress", "--log-bin-compress-min-len=10", "--binlog-checksum=NONE"}
		}
		s := newTailSetup(t, newDatabase(t, p.start(t, testenv.MySQLConfig{TLS: true, Options: options})))
		t.Run("logins", func(t *testing.T) { testLogins(t, s, p) })
		t.Run("a reset log", func(t *testing.T) { testResetLog(t, s) })
		t.Run("purged logs", func(t *testing.T) { testPurgedLogs(t, s) })
		t.Run("heartbeats", func(t *testing.T) { testHeartbeats(t, s) })
		t.Run("a filter", func(t *testing.T) { testFilter(t, s) })
		t.Run("semisynchronous replication", func(t *testing.T) { testSemisync(t, s, p) })
		t.Run("without the privilege", func(t *testing.T) { testWithoutPrivilege(t, s, p) })
	})
}

func testLogins(t *testing.T, s *setup, p product) {
	plugins := []string{"caching_sha2_password BY '%s'", "sha256_password BY '%s'"}
	if p.maria() {
		s.Exec(t, "INSTALL SONAME 'auth_ed25519'")
		plugins = []string{"ed25519 USING PASSWORD('%s')", "mysql_native_password USING PASSWORD('%s')"}
	}
	var url string
	store := s.open(t, func(c *Config) {
		url = c.URL
		c.URL, c.URLFunc = "", func(context.Context) (string, error) { return url, nil }
	})
	plain, socket := url, firstRow(t, s.db, "SELECT @@socket")[0]
	cert, key := s.server.ClientCert()
	for _, plugin := range plugins {
		for query, requires := range map[string]string{
			"ssl-mode=DISABLED": "NONE", "socket=" + socket: "NONE", "": "SSL",
			"ssl-mode=VERIFY_IDENTITY&ssl-ca=" + s.server.CAFile():   "SSL",
			"ssl-mode=REQUIRED&ssl-cert=" + cert + "&ssl-key=" + key: "X509",
		} {
			// This also empties MySQL's cache of passwords, so the whole exchange takes place.
			s.Exec(t, fmt.Sprintf("ALTER USER "+s.relayUser+" IDENTIFIED WITH "+plugin+" REQUIRE "+requires, testenv.Password))
			url = plain + "?" + query
			l := tail(t, store)
			s.Exec(t, insertEvent)
			l.rung(t, plugin+" "+query, 1)
			l.stop()
		}
	}
	s.Exec(t, "ALTER USER "+s.relayUser+" REQUIRE NONE")
	url = plain + "?ssl-mode=VERIFY_IDENTITY"
	wantObstacle(t, receive(t, "the end", startTail(t, store, storetest.Patience).ended), "connection", "certificate")
	url = strings.Replace(plain, testenv.Password, "wrong", 1)
	wantObstacle(t, receive(t, "the end", startTail(t, store, storetest.Patience).ended), "connection", "check the user and the password")
}

func testPurgedLogs(t *testing.T, s *setup) {
	store := s.open(t)
	l := tail(t, store)
	s.Exec(t, "FLUSH BINARY LOGS")
	s.inSession(t, "SET binlog_format = STATEMENT", insertEvent) // which MariaDB compresses here
	l.rung(t, "after a rotation", 1)
	last := firstRow(t, s.db, queryLogEnd(store.db.opened.Load().server))[0]
	eventually(t, "the purge", func() bool {
		s.Exec(t, "PURGE BINARY LOGS TO '"+last+"'")
		return firstRow(t, s.db, "SHOW BINARY LOGS")[0] == last
	})
	s.Exec(t, insertEvent)
	l.rung(t, "after a purge", 2)
	l = tail(t, store)
	s.Exec(t, insertEvent)
	l.rung(t, "a reader that starts after a purge", 1)

	// A file can be purged between the question for the end and the request for the log.
	c, _, err := store.tailer.connectToLog(t.Context())
	must(t, err)
	defer c.Close()
	if err := c.Dump(t.Context(), binlog.Dump{File: "binlog.000001", Offset: 4, Timeout: storetest.Patience}); !errors.Is(err, &mysql.MySQLError{Number: 1236}) {
		t.Errorf("a purged file: %v", err)
	}
}

// If the new file has the name of the old one, the server sends heartbeats but no new events.
// So this must run before the first rotation; later a reset is an error of the connection.
func testResetLog(t *testing.T, s *setup) {
	store := s.open(t)
	l := startTail(t, store, 4*time.Second)
	receive(t, "the start", l.started)
	const newest = "SELECT COALESCE(MAX(ID), 0)" + readersOf
	first := s.Count(t, newest)
	if store.db.opened.Load().server.SaysBinaryLog() {
		s.Exec(t, "RESET BINARY LOGS AND GTIDS")
	} else {
		s.Exec(t, "RESET MASTER")
	}
	l.rung(t, "a new connection", 1)
	if s.Count(t, newest) == first {
		t.Error("the reader is the same")
	}
	s.Exec(t, insertEvent)
	eventually(t, "an insert after the reset", func() bool { return l.rings.Load() >= 2 })
}

// Nothing is written here, so only heartbeats can tell the reader that the relay has moved.
func testHeartbeats(t *testing.T, s *setup) {
	store := s.open(t)
	l := tail(t, store)
	s.Exec(t, insertEvent)
	l.rung(t, "the last event", 1)
	eventually(t, "an idle server", func() bool { return s.Count(t, "SELECT COUNT(*)"+readersOf+" AND STATE LIKE '%has sent all%'") == 1 })
	store.db.opened.Store(&facts{identity: "another"})
	wantObstacle(t, receive(t, "the end", l.ended), "other server", "primary")
}

func testFilter(t *testing.T, s *setup) {
	err := s.open(t).TailTable(t.Context(), storeapi.Tail{Timeout: storetest.Patience}, outbox.Publication{Schema: "unlogged", Table: "events"})
	wantObstacle(t, err, "binlog filter", "binlog-ignore-db")
}

// No replica answers, so each commit waits between the log and InnoDB. The reader neither
// counts as a replica nor has to ring again.
func testSemisync(t *testing.T, s *setup, p product) {
	variable := "SET GLOBAL rpl_semi_sync_master_"
	if v := s.open(t).db.opened.Load().server; v.SaysBinaryLog() {
		s.Exec(t, "INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'")
		variable = "SET GLOBAL rpl_semi_sync_source_"
	} else if !p.maria() {
		s.Exec(t, "INSTALL PLUGIN rpl_semi_sync_master SONAME 'semisync_master.so'")
	}
	s.Exec(t, "DELETE FROM {{outbox}}")
	l := tail(t, s.open(t))
	s.inSession(t, variable+"wait_point = AFTER_SYNC", variable+"timeout = 600000", variable+"enabled = ON")
	written := make(chan error, 1)
	go func() { _, err := s.db.Exec(s.names.Expand(outbox.MySQL, insertEvent)); written <- err }()
	defer s.Exec(t, variable+"enabled = OFF")
	l.rung(t, "before the commit", 1)
	if n := s.Count(t, "SELECT COUNT(*) FROM {{outbox}}"); n != 0 || len(written) > 0 {
		t.Fatalf("the commit has not waited: %d rows", n)
	}
	s.Exec(t, variable+"enabled = OFF")
	must(t, receive(t, "the commit", written))

	r := startRelay(t, s.store(t))
	r.reads(t, "tail: wake-up only")
	eventually(t, "the first event", func() bool { return s.Count(t, "SELECT COUNT(*) FROM {{outbox}}") == 0 })
	s.inSession(t, variable+"timeout = 300", variable+"enabled = ON")
	r.delivers(t, s)
}

func testWithoutPrivilege(t *testing.T, s *setup, p product) {
	store := s.open(t)
	for _, right := range []string{"REPLICATION SLAVE", "REPLICATION CLIENT"} {
		s.inSession(t, TailGrant(s.relayUser), "REVOKE "+right+" ON *.* FROM "+s.relayUser)
		began := time.Now()
		l := startTail(t, store, time.Hour)
		wantObstacle(t, receive(t, "the reason", l.waiting), "replication right", "by GTID")
		first := int64(1)
		if p.maria() {
			first = 2
		}
		l.rung(t, "the start", first)
		s.Exec(t, insertEvent)
		l.rung(t, "a commit", 2*first)
		for range 100 {
			s.Exec(t, insertEvent)
		}
		if rings, most := l.rings.Load(), int64(time.Since(began)/commitRest)+1; rings > most {
			t.Errorf("%d rings, want at most %d", rings, most)
		}
		l.stop()
	}
	if !p.maria() {
		s.inSession(t, "SET GLOBAL gtid_mode = ON_PERMISSIVE")
		eventually(t, "no GTIDs", func() bool { _, err := s.db.Exec("SET GLOBAL gtid_mode = OFF_PERMISSIVE"); return err == nil })
		wantObstacle(t, receive(t, "the end", startTail(t, store, time.Hour).ended), "replication right", "postrider grants --tail")
	}
}

func TestTail_NeedsTheBinaryLog(t *testing.T) {
	onOwnServers(t, false, func(t *testing.T, p product) {
		s := newTailSetup(t, newDatabase(t, p.start(t, testenv.MySQLConfig{Options: []string{"--skip-log-bin"}})))
		s.Exec(t, insertEvent)
		r := startRelay(t, s.store(t))
		r.reads(t, "poll: the binary log is off (hint: start the server with log_bin")
		eventually(t, "a delivery", func() bool { return len(r.broker.Log()) == 1 })
	})
}

func TestTail_PassesOverALargeImport(t *testing.T) {
	tier.Soak(t)
	onOwnServers(t, true, func(t *testing.T, p product) {
		s := newTailSetup(t, newDatabase(t, p.start(t, testenv.MySQLConfig{})))
		s.inSession(t, "CREATE TABLE import (text BLOB)")
		l := tail(t, s.open(t))
		statements := []string{"BEGIN", "INSERT INTO import VALUES (REPEAT('x', 1024))"}
		for range 18 {
			statements = append(statements, "INSERT INTO import SELECT * FROM import")
		}
		s.inSession(t, append(statements, "COMMIT", insertEvent)...)
		l.rung(t, "after the import", 1)
	})
}

func TestNextGTID(t *testing.T) {
	for executed, want := range map[string]string{
		"": "u:1", "u:1": "u:2", "u:1-41": "u:42", "u:1-5:8-9": "u:6", "u:3-5": "u:1", "u:10": "u:1",
		"a:1-9,\nu:1-3,\nz:1": "u:4", "a:1-9": "u:1", "u:1-3:tag:1-7": "u:4", "u:tag:1-7": "u:1",
	} {
		if got := nextGTID(executed, "u"); got != want {
			t.Errorf("%q: %s, want %s", executed, got, want)
		}
	}
}

func TestIsLogged(t *testing.T) {
	for lists, want := range map[[2]string]bool{
		{"", ""}: true, {"a,shop", ""}: true, {"a", ""}: false, {"", "a,shop"}: false, {"", "shops"}: true, {"shop", "shop"}: true,
	} {
		if got := isLogged("shop", lists[0], lists[1]); got != want {
			t.Errorf("%q: %t", lists, got)
		}
	}
}
