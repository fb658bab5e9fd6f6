package adopted

import (
	"database/sql"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// A plain table, in both dialects.
const plain = `CREATE TABLE %s (id INTEGER PRIMARY KEY, subject TEXT, payload TEXT, created_at TEXT, sent INTEGER NOT NULL DEFAULT 0)`

var plainMapping = Mapping{ID: "id", Topic: "=t", Key: "subject", Payload: "payload", Sent: Sent{Column: "sent", As: SentFlag}}

func (d *database) insert(t testing.TB, table string, n int) {
	t.Helper()
	for i := 1; i <= n; i++ {
		d.exec(t, fmt.Sprintf(`INSERT INTO %s (id, subject, payload) VALUES (%d, 'k', 'p%d')`, d.table(table), i, i))
	}
}

// seventhPayload matches no part of a database's random name.
var seventhPayload = regexp.MustCompile(`\bp7\b`)

// triggers refuse the mark on rows 7 and 8, the first with an error that quotes the
// payload, the second without a word.
var triggers = map[outbox.Dialect]string{
	outbox.Postgres: `CREATE FUNCTION %s.refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			IF NEW.id = 7 THEN RAISE 'no %%', NEW.payload; END IF;
			IF NEW.id = 8 THEN NEW.sent := OLD.sent; END IF;
			RETURN NEW; END $$;
		CREATE TRIGGER refuse BEFORE UPDATE ON %s.events FOR EACH ROW EXECUTE FUNCTION %s.refuse()`,
	outbox.MySQL: `CREATE TRIGGER %s.refuse BEFORE UPDATE ON %s.events FOR EACH ROW BEGIN
			IF NEW.id = 7 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'no p7'; END IF;
			IF NEW.id = 8 THEN SET NEW.sent = OLD.sent; END IF;
		END`,
	outbox.SQLite: `CREATE TRIGGER %s.refuse BEFORE UPDATE ON events WHEN new.id = 7 BEGIN SELECT RAISE(ABORT, 'no p7'); END;
		CREATE TRIGGER %s.undo AFTER UPDATE ON events WHEN new.id = 8 AND new.sent BEGIN UPDATE events SET sent = 0 WHERE id = 8; END`,
}

func TestSettle_ARowThatCannotBeMarkedIsSentOnce(t *testing.T) {
	t.Parallel()
	eachKindWith(t, "postgres", func(t *testing.T, d *database) {
		d.create(t, "events", plain, "SELECT, UPDATE")
		d.insert(t, "events", 20)
		d.exec(t, strings.ReplaceAll(strings.ReplaceAll(triggers[d.dialect], "%%", "%"), "%s", d.names.Schema))
		s := d.open(t, Config{Table: "events", Mapping: plainMapping})
		all := fetch(t, s, storeapi.FetchQuery{}).Rows
		_, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(all)})
		if err == nil || !strings.Contains(err.Error(), "row 7 ") || !strings.Contains(err.Error(), "row 8 ") || seventhPayload.MatchString(err.Error()) {
			t.Errorf("S69 error: %v", err)
		}
		// The relay repeats it.
		if out, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(all)}); err != nil || out.Missed != 18 {
			t.Errorf("again: %+v, %v", out, err)
		}
		d.exec(t, fmt.Sprintf(`INSERT INTO %s (id, subject, payload) VALUES (21, 'k', 'later')`, d.table("events")))
		f := fetch(t, s, storeapi.FetchQuery{})
		if got := payloads(f.Rows); len(got) != 1 || got[0] != "later" || len(f.Closed) != 0 {
			t.Errorf("then %v, closed %v: a row that was sent holds nobody", got, f.Closed)
		}
		report, err := s.Report(t.Context())
		if err != nil || report.HeldEvents != 2 || report.PendingEvents != 3 {
			t.Errorf("%+v, %v", report, err)
		}
		if n := d.count(t, fmt.Sprintf(`SELECT count(*) FROM %s WHERE replace(last_error, '%s', '') LIKE '%%p7%%'`, d.table("postrider_hold"), d.names.Schema)); n != 0 {
			t.Error("S69 the payload stands in last_error")
		}
		// Mended by hand, they are forgotten.
		d.exec(t, fmt.Sprintf(`DELETE FROM %s WHERE id IN (7, 8)`, d.table("events")))
		if _, err := s.Keep(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n := d.count(t, "SELECT count(*) FROM "+d.table("postrider_hold")); n != 0 {
			t.Errorf("%d orphans stay", n)
		}
	})
}

func TestOpen_RefusesWhatCannotWork(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	refused := func(name, create, rights string, change func(*Config), wants ...string) {
		t.Helper()
		d.create(t, name, create, rights)
		c := Config{Table: name, Mapping: plainMapping}
		if change != nil {
			change(&c)
		}
		_, err := d.store(t, c).Open(t.Context())
		if !errclass.IsMisconfigured(err) || errclass.HintOf(err) == "" {
			t.Errorf("%s: %v, hint %q", name, err, errclass.HintOf(err))
			return
		}
		for _, want := range wants {
			if text := err.Error() + errclass.HintOf(err); !strings.Contains(text, want) {
				t.Errorf("%s: no %q in %s", name, want, text)
			}
		}
	}
	refused("columns", `CREATE TABLE %s (id int PRIMARY KEY, body text)`, "SELECT, UPDATE", nil, `"subject", "payload", "sent"`, "adopt")
	refused("repeats", strings.Replace(plain, "PRIMARY KEY", "", 1), "SELECT, UPDATE", nil, `"id" is not unique`)
	refused("partitions", `CREATE TABLE %s (id bigint, at bigint, subject text, payload text, sent int, PRIMARY KEY (id, at)) PARTITION BY RANGE (at)`, "SELECT, UPDATE",
		func(c *Config) { c.Mapping.CreatedAt = "at" }, `"at" is of type bigint`)
	refused("zeros", strings.Replace(plain, "sent INTEGER", "sent BIGINT", 1), "SELECT, UPDATE",
		func(c *Config) { c.Mapping.Sent.As = SentTime }, `"sent" is never NULL`)
	refused("numbers", strings.Replace(plain, "INTEGER PRIMARY KEY", "numeric PRIMARY KEY", 1), "SELECT", nil)
	refused("rights", plain, "SELECT", nil, "permission denied", "SELECT, UPDATE")
	refused("secured", plain+`; ALTER TABLE %s ENABLE ROW LEVEL SECURITY`, "SELECT, UPDATE", nil, "row-level security")
	refused("filtered", plain, "SELECT, UPDATE", func(c *Config) { c.Where = "colour = 'red'" }, "colour")
	refused("emptied", emptied, "SELECT, DELETE", func(c *Config) { c.Mapping = Debezium() }, "always empty", "remove-after-insert")

	_, err := d.store(t, Config{Table: "nowhere", Mapping: plainMapping}).Open(t.Context())
	if !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), "nowhere: not found") {
		t.Errorf("missing table: %v", err)
	}
}

// Without AUTOINCREMENT the first row after the last was deleted has its id: a settlement
// that comes late, or twice, would delete an event that was never sent.
func TestOpen_RefusesIdsThatComeBackAsAnotherEvent(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	for create, ok := range map[string]bool{
		`(id INTEGER PRIMARY KEY, payload TEXT)`:                                    false,
		`(id INTEGER PRIMARY KEY AUTOINCREMENT, payload TEXT)`:                      true,
		`(id INTEGER PRIMARY KEY, payload TEXT, at TEXT DEFAULT (datetime('now')))`: true,
	} {
		d.exec(t, "CREATE TABLE events "+create)
		m := Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{As: SentDelete}}
		if strings.Contains(create, " at ") {
			m.CreatedAt = "at"
		}
		_, err := d.store(t, Config{Table: "events", Mapping: m}).Open(t.Context())
		if ok != (err == nil) || !ok && (!errclass.IsMisconfigured(err) || errclass.HintOf(err) == "") {
			t.Errorf("%s: %v", create, err)
		}
		d.exec(t, "DROP TABLE events")
	}
}

func TestNew_RefusesOurOwnName(t *testing.T) {
	t.Parallel()
	_, err := New(Config{Dialect: outbox.SQLite, Table: "outbox", Mapping: plainMapping})
	if !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), "prefix: ") || !strings.Contains(err.Error(), "database: empty") {
		t.Error(err)
	}
	if _, err := New(Config{Dialect: "oracle"}); !errclass.IsMisconfigured(err) {
		t.Error(err)
	}
}

// Relays that do not agree on what an event is must not share the table.
func TestJoin_AnotherMappingStandsBy(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", plain, "SELECT, UPDATE")
		join := func(name string, c Config) error {
			c.Table = "events"
			s := d.open(t, c)
			fence, err := s.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: name}, Claim: spec.ClaimLanes})
			if err == nil {
				members, err := s.Renew(t.Context(), fence, "")
				if err != nil || members[0].Claim != spec.ClaimLanes {
					t.Errorf("%+v, %v", members, err)
				}
			}
			return err
		}
		must(t, join("a", Config{Mapping: plainMapping}))
		if err := join("b", Config{Mapping: plainMapping}); err != nil {
			t.Errorf("the same mapping: %v", err)
		}
		if err := join("c", Config{Mapping: plainMapping, Where: "id > 10"}); err == nil || errclass.HintOf(err) == "" {
			t.Errorf("another filter: %v", err)
		}
	})
}

// A header that jsonb cannot hold: the broker refuses it for good, and then our table of
// dead letters does. The batch that it is in must not fail for ever.
func TestSettle_ADeadLetterThatCannotBeKeptIsBlocked(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", `CREATE TABLE %s (id int PRIMARY KEY, payload text, headers json, sent boolean DEFAULT false)`, "SELECT, UPDATE")
	d.exec(t, `INSERT INTO `+d.table("events")+` VALUES (1, 'p1', '{"name": "a\u0000b"}'), (2, 'p2', '{"name": "b"}'), (3, 'p3', NULL)`)
	s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Headers: "headers", Sent: Sent{Column: "sent", As: SentFlag}}})
	rows := fetch(t, s, storeapi.FetchQuery{}).Rows
	batch := storeapi.Settlement{Delivered: refs(rows[2:])}
	for _, r := range rows[:2] {
		batch.Dead = append(batch.Dead, storeapi.Death{Ref: r.Ref, Attempts: 1, Class: "permanent", Cause: "bad header"})
	}
	if out, err := s.Settle(t.Context(), batch); err != nil || out.Missed != 0 {
		t.Errorf("%+v, %v", out, err)
	}
	if f := fetch(t, s, storeapi.FetchQuery{}); len(f.Rows) != 0 {
		t.Errorf("to be sent again: %v", payloads(f.Rows))
	}
	if n := d.count(t, "SELECT count(*) FROM "+d.table("postrider_dead")+" WHERE topic = 't' AND payload = 'p2'"); n != 1 {
		t.Errorf("%d dead letters of the other event", n)
	}
	if n := d.count(t, "SELECT count(*) FROM "+d.table("postrider_hold")+" WHERE id = '1' AND held = 'blocked' AND last_error LIKE 'bad header%'"); n != 1 {
		t.Error("the event is not blocked with its cause")
	}
}

// What a broker says need not be in the encoding of the database.
func TestSettle_ErrorsThatTheDatabaseCannotSpell(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pg := testenv.Postgres(t)
	admin, role := pg.Database(t, testenv.Encoding("LATIN1")), pg.Role(t, "")
	speak := func(c *pgx.ConnConfig) { c.RuntimeParams["client_encoding"] = "UTF8" }
	db := openPostgres(t, admin, speak)
	t.Cleanup(func() { db.Close() })
	url := testenv.As(t, admin, role)
	d := (&database{
		DB: db, dialect: outbox.Postgres, url: url, quote: sqldialect.Postgres.Quote, schemas: new(atomic.Int64), role: role,
		connect: func(t testing.TB) *sql.DB { return openPostgres(t, url, speak) },
	}).schema(t)
	d.create(t, "events", plain, "SELECT, UPDATE")
	d.exec(t, `INSERT INTO `+d.table("events")+` (id, subject, payload) VALUES (1, 'clé', 'é'), (2, 'k', 'p')`)
	s := d.open(t, Config{Table: "events", Mapping: plainMapping})
	rows := fetch(t, s, storeapi.FetchQuery{}).Rows
	if got := payloads(rows); !slices.Equal(got, []string{"é", "p"}) {
		t.Fatalf("%q", got)
	}
	const text = "refusé … \uFFFD"
	out, err := s.Settle(t.Context(), storeapi.Settlement{
		Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldRetry, Error: text}},
		Dead:  []storeapi.Death{{Ref: rows[1].Ref, Class: "permanent", Cause: text}},
	})
	if err != nil || out.Missed != 0 {
		t.Errorf("%+v, %v", out, err)
	}
	if n := d.count(t, `SELECT count(*) FROM `+d.table("postrider_dead")+` WHERE cause LIKE 'refus%'`); n != 1 {
		t.Errorf("%d dead letters", n)
	}
}

// A server quotes the value that a statement fails for.
func TestFetch_S69_ErrorsQuoteNoRow(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", plain, "SELECT, UPDATE")
	s := d.open(t, Config{Table: "events", Mapping: plainMapping, Where: "CAST(payload AS integer) > 0"})
	d.exec(t, `INSERT INTO `+d.table("events")+` (id, payload) VALUES (1, 'secret')`)
	_, err := s.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1})
	if err == nil || strings.Contains(err.Error(), "secret") || !strings.Contains(err.Error(), "22P02") || errclass.HintOf(err) == "" {
		t.Errorf("%v, hint %q", err, errclass.HintOf(err))
	}
}

func TestOpen_AcceptsAPolicyThatShowsEveryRow(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", plain+`; ALTER TABLE %s ENABLE ROW LEVEL SECURITY; CREATE POLICY reads ON %s FOR SELECT USING (true)`, "SELECT, UPDATE")
	d.insert(t, "events", 1)
	c := Config{Table: "events", Mapping: plainMapping}
	if _, err := d.store(t, c).Open(t.Context()); !strings.Contains(errclass.HintOf(err), "CREATE POLICY") {
		t.Errorf("without a policy for UPDATE: %v", err)
	}
	d.exec(t, "CREATE POLICY writes ON "+d.table("events")+" FOR UPDATE USING (true)")
	expect(t, "sent", payloads(deliver(t, d.open(t, c))), "[p1]")
}

func TestKeep_NoticesRowLevelSecurityThatComesAfterOpen(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", plain, "SELECT, UPDATE")
	d.insert(t, "events", 1)
	s := d.open(t, Config{Table: "events", Mapping: plainMapping})
	d.exec(t, "ALTER TABLE "+d.table("events")+" ENABLE ROW LEVEL SECURITY")
	_, keepErr := s.Keep(t.Context())
	_, fetchErr := s.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1})
	_, claimErr := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 1}, nil)
	for i, err := range []error{keepErr, fetchErr, claimErr} {
		if err == nil || errclass.IsMisconfigured(err) || !strings.Contains(errclass.HintOf(err), "CREATE POLICY") {
			t.Errorf("call %d: %v", i, err)
		}
	}
	d.exec(t, "CREATE POLICY p ON "+d.table("events")+" USING (true)")
	expect(t, "sent", payloads(deliver(t, s)), "[p1]")
}

const emptied = `CREATE TABLE %s (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregatetype text, aggregateid text, type text, payload jsonb);
	INSERT INTO %s (payload) VALUES ('{}'), ('{}'); DELETE FROM %s; SELECT pg_stat_force_next_flush()`

// No dead letter is left, as after "dead discard" or "dead retry".
func TestOpen_AcceptsAnEmptiedTableOnlyAfterACancellation(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "emptied", emptied, "SELECT, DELETE")
	for cancelled := range 2 {
		d.exec(t, d.names.Expand(d.dialect, fmt.Sprintf(`INSERT INTO {{outbox_operation}} (action, state, selection, actor, reason, total, done, remainder, planned_at, updated_at)
			VALUES ('cancel', 'done', '', '', '', 1, %d, '', now(), now())`, cancelled)))
		_, err := d.store(t, Config{Table: "emptied", Mapping: Debezium()}).Open(t.Context())
		if (err == nil) != (cancelled > 0) {
			t.Errorf("%d rows were cancelled: %v", cancelled, err)
		}
	}
}
