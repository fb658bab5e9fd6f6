package adopted

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/xslices"
)

// timeType is the type that teams give a time.
func (d *database) timeType() string {
	return map[outbox.Dialect]string{outbox.Postgres: "timestamptz", outbox.MySQL: "datetime(6)", outbox.SQLite: "DATETIME"}[d.dialect]
}

// column lists an expression for each row of the table events, by id.
func (d *database) column(t testing.TB, expr string) string {
	t.Helper()
	values, err := sqldialect.Collect(t.Context(), d.DB, "SELECT "+expr+" FROM "+d.table("events")+" ORDER BY id", nil, sqldialect.Value[sql.NullString])
	must(t, err)
	return strings.Join(xslices.Map(values, func(v sql.NullString) string {
		if !v.Valid {
			return "-"
		}
		return v.String
	}), " ")
}

func (d *database) fill(t testing.TB, columns string, rows ...string) {
	t.Helper()
	d.exec(t, "INSERT INTO "+d.table("events")+" ("+columns+") VALUES ("+strings.Join(rows, "), (")+")")
}

func settle(t testing.TB, s *Store, batch storeapi.Settlement) {
	t.Helper()
	if out, err := s.Settle(t.Context(), batch); err != nil || out.Missed != 0 || out.History != nil {
		t.Fatalf("settle: %+v, %v", out, err)
	}
}

// deliver settles all that a fetch finds, and returns it.
func deliver(t testing.TB, s *Store) []storeapi.Row {
	t.Helper()
	rows := fetch(t, s, storeapi.FetchQuery{}).Rows
	settle(t, s, storeapi.Settlement{Delivered: refs(rows)})
	return rows
}

func expect(t testing.TB, what string, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("%s: got %v, want %s", what, got, want)
	}
}

func operator(t testing.TB, s *Store) operate.Outbox {
	t.Helper()
	o, err := s.Operate(false)
	must(t, err)
	return o
}

// act runs an operator's action on the named events, or on all, and returns how many it changed.
func act(t testing.TB, s *Store, a operate.Action, ids ...string) int64 {
	t.Helper()
	var f operate.Filter
	for _, id := range ids {
		must(t, operator(t, s).AddID(&f, id))
	}
	return actOn(t, s, a, f)
}

func actOn(t testing.TB, s *Store, a operate.Action, f operate.Filter) int64 {
	t.Helper()
	o, by := operator(t, s), operate.Actor{Name: "operator"}
	plan, err := o.Plan(t.Context(), a, f)
	if err != nil {
		t.Fatalf("%s: %v", a, err)
	}
	if plan.Total == 0 {
		return 0
	}
	op, err := o.Start(t.Context(), plan, by)
	if err == nil {
		op, err = o.Run(t.Context(), op.ID, by, operate.Pace{})
	}
	if err != nil {
		t.Fatalf("%s: %v", a, err)
	}
	return op.Done
}

// list pages through the events of a state, two at a time.
func list(t testing.TB, s *Store, state operate.State) (all []operate.Event) {
	t.Helper()
	for cursor, more := "", true; more; more = cursor != "" {
		page, next, err := operator(t, s).Events(t.Context(), state, operate.Filter{}, cursor, 2)
		if err != nil {
			t.Fatalf("%s events: %v", state, err)
		}
		all, cursor = append(all, page...), next
	}
	return all
}

func report(t testing.TB, s *Store) driver.Report {
	t.Helper()
	r, err := s.Report(t.Context())
	must(t, err)
	return r
}

func die(row storeapi.Row) storeapi.Settlement {
	return storeapi.Settlement{Dead: []storeapi.Death{{Ref: row.Ref, Attempts: 3, Class: "rejected", Cause: "the broker says no"}}}
}

func TestStatus_EachKindOfColumn(t *testing.T) {
	t.Parallel()
	words := []string{"new", "busy", "done", "failed", "cancelled", "odd"}
	everyKindWith(t, "postgres mariadb", func(t *testing.T, d *database) {
		types := map[string][]string{"varchar(20)": words, "smallint": {"0", "1", "2", "3", "-1", "9"}, "char(1)": {"N", "P", "S", "F", "C", "?"}}
		labels := "('" + strings.Join(words, "', '") + "')"
		switch d.dialect {
		case outbox.Postgres:
			d.exec(t, "CREATE TYPE "+d.table("state")+" AS ENUM "+labels)
			d.exec(t, "CREATE DOMAIN "+d.table("domain")+" AS "+d.table("state"))
			types[d.table("state")], types[d.table("domain")] = words, words
		case outbox.MySQL:
			types["ENUM"+labels] = words
		}
		for typ, v := range types {
			d.exec(t, "DROP TABLE IF EXISTS "+d.table("events")+"; DELETE FROM "+d.table("postrider_dead"))
			d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload text, status `+typ+`)`, "SELECT, UPDATE")
			for i, value := range slices.Concat(v, v[:1]) {
				d.fill(t, "id, payload, status", fmt.Sprintf("%d, 'p%[1]d', '%s'", i, value))
			}
			d.fill(t, "id, payload", "7, 'p7'")
			c := Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Status: Status{
				Column: "status", Pending: []string{v[0], ""}, Processing: v[1:2], Sent: v[2], Dead: v[3], Ignore: v[4:5],
			}}}
			check := c
			check.DB, check.Dialect, check.Names, check.Database = d.DB, d.dialect, d.names, "shop"
			preview, err := Check(t.Context(), check)
			expect(t, typ+": preview", fmt.Sprintf("%+v %v", preview, err), "{Send:3 Sent:1 Ignored:2 Processing:1 LeftOut:1 Estimated:false Skips: Disorder:} <nil>")

			s := d.open(t, c)
			rows := fetch(t, s, storeapi.FetchQuery{}).Rows
			expect(t, typ+": fetched", payloads(rows), "[p0 p6 p7]")
			settle(t, s, storeapi.Settlement{Delivered: refs(rows[1:]), Dead: die(rows[0]).Dead})
			expect(t, typ+": statuses", d.column(t, "status"), strings.Join([]string{v[3], v[1], v[2], v[3], v[4], v[5], v[2], v[2]}, " "))
			r := report(t, s)
			expect(t, typ+": pending, left out, reasons", []int64{r.PendingEvents, r.LeftOutEvents, int64(len(r.LeftOut))}, "[0 2 2]")

			// The row that the application gave up has no dead letter, and stays as it is.
			expect(t, typ+": retried", act(t, s, operate.RetryDead), "1")
			expect(t, typ+": replayed", act(t, s, operate.Replay), "3")
			c.Mapping.Status.TakeOver = true
			s = d.open(t, c)
			expect(t, typ+": sent again, and taken over", payloads(deliver(t, s)), "[p0 p1 p2 p6 p7]")
			expect(t, typ+": left out", report(t, s).LeftOutEvents, "1")
		}
	})
}

func TestStatus_OnlySentRowsArePruned(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", `CREATE TABLE %s (id varchar(20) PRIMARY KEY, payload text, status varchar(10), made `+d.timeType()+`)`, "SELECT, UPDATE, DELETE")
		for _, status := range []string{"dies", "failed", "new", "odd", "sent"} {
			d.fill(t, "id, payload, status, made", fmt.Sprintf("'%s', '%[1]s', '%s', '2020-01-01 00:00:00'", status, strings.Replace(status, "dies", "new", 1)))
		}
		s := d.open(t, Config{Table: "events", Retention: time.Hour, Mapping: Mapping{
			ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "made", Sent: Sent{Prune: PruneRows},
			Status: Status{Column: "status", Pending: []string{"new"}, Sent: "sent", Ignore: []string{"failed"}},
		}})
		settle(t, s, die(fetch(t, s, storeapi.FetchQuery{}).Rows[0])) // marked as sent: the mapping has no value for a dead letter
		if _, err := s.Keep(t.Context()); err != nil {
			t.Fatal(err)
		}
		expect(t, "left", d.column(t, "id"), "dies failed new odd")
	})
}

func TestStatus_TheTeamsIndexIsUsed(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d *database) {
		on := map[outbox.Dialect]struct{ rows, index, analyze, explain, limit, used string }{
			outbox.Postgres: {`generate_series(1, 20000) n`, `ON %s (at) WHERE status = 'PENDING'`, `ANALYZE`, `EXPLAIN `, ` LIMIT 100`, `Index Scan using unsent`},
			outbox.MySQL:    {`(SELECT seq AS n FROM seq_1_to_20000) s`, `ON %s (status, at)`, `ANALYZE TABLE %s`, `EXPLAIN FORMAT=JSON `, ` LIMIT 100`, `"key": "unsent"`},
			outbox.SQLite: {
				`(WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 20000) SELECT n FROM s) s`,
				`ON events (at) WHERE status = 'PENDING'`, `ANALYZE`, `EXPLAIN QUERY PLAN `, ``, `USING INDEX unsent`,
			},
		}[d.dialect]
		name := func(text string) string { return strings.ReplaceAll(text, "%s", d.table("events")) }
		d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, at INTEGER, payload TEXT, status varchar(10))`, "SELECT, UPDATE")
		d.exec(t, `CREATE INDEX unsent `+name(on.index))
		d.exec(t, `INSERT INTO `+d.table("events")+` SELECT n, n, 'p', CASE WHEN n % 100 > 0 THEN 'SENT' ELSE 'PENDING' END FROM `+on.rows)
		d.exec(t, name(on.analyze))
		st := fetchStatement(t, d.open(t, Config{Table: "events", Mapping: Mapping{
			ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", Order: OrderCreated,
			Status: Status{Column: "status", Pending: []string{"PENDING"}, Sent: "SENT"},
		}}), storeapi.FetchQuery{Skip: []storeapi.RowID{{Lo: 100}}})
		if plan := d.plan(t, on.explain+st.String()+on.limit, st.Args); !strings.Contains(plan, on.used) {
			t.Error(plan)
		}
	})
}

func (d *database) plan(t testing.TB, explain string, args []any) string {
	t.Helper()
	plan, err := sqldialect.Collect(t.Context(), d.DB, explain, args, func(scan func(...any) error) (line string, err error) {
		if d.dialect == outbox.SQLite {
			err = scan(new(any), new(any), new(any), &line)
			return line, err
		}
		return sqldialect.Value[string](scan)
	})
	must(t, err)
	return strings.Join(plan, "\n")
}

func TestOpen_RefusesMarksThatTheColumnsCannotHold(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload text, word varchar(4), number int NOT NULL, other int)`, "SELECT, UPDATE")
		for want, change := range map[string]func(*Mapping){
			`"word" holds texts: as: flag`:   func(m *Mapping) { m.Sent.Column = "word" },
			`holds integers, and "new" is`:   func(m *Mapping) { m.Status = Status{Column: "number", Pending: []string{"new"}} },
			`"number" cannot be NULL`:        func(m *Mapping) { m.OnSent = map[string]string{"number": ""} },
			`"word" holds no integers`:       func(m *Mapping) { m.OrderBy = "word" },
			`are not unique together`:        func(m *Mapping) { m.ID, m.IDOf = "", []string{"word", "number"} },
			`start.after: no row has the id`: func(m *Mapping) { m.Sent, m.OrderBy, m.Start = Sent{As: SentCursor}, "number", Start{After: "7"} },
		} {
			m := Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{Column: "other", As: SentFlag}}
			change(&m)
			_, err := d.store(t, Config{Table: "events", Mapping: m}).Open(t.Context())
			_, previewed := Check(t.Context(), Config{DB: d.DB, Dialect: d.dialect, Names: d.names, Database: "shop", Table: "events", Mapping: m})
			for _, err := range []error{err, previewed} {
				if !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), want) || errclass.HintOf(err) == "" {
					t.Errorf("want %q: %v", want, err)
				}
			}
		}
	})
}

func TestStatus_LettersInABooleanOfSQLite(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload TEXT, sent boolean)`, "")
	d.fill(t, "payload, sent", "'old', 't'", "'new', 'f'")
	s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Status: Status{Column: "sent", Pending: []string{"f"}, Sent: "t"}}})
	expect(t, "sent", fmt.Sprint(payloads(deliver(t, s)), d.column(t, "sent")), "[new]t t")
}

func TestMarks_ARowLooksAsTheApplicationsRelayLeavesIt(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		at := d.timeType()
		d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload text, done boolean NOT NULL DEFAULT false, blocked boolean NOT NULL DEFAULT false,
			done_at `+at+`, changed `+at+`, failed_at `+at+`, error varchar(12), tries int DEFAULT 0, owner varchar(10) DEFAULT 'old', acked int DEFAULT 0)`, "SELECT, UPDATE")
		d.fill(t, "id, payload", "1, 'a'", "2, 'b'", "3, 'c'")
		s := d.open(t, Config{Table: "events", Mapping: Mapping{
			ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{Column: "done", As: SentFlag},
			Status: Status{Column: "blocked", Pending: []string{"false"}, Dead: "true"},
			SentAt: "done_at", UpdatedAt: "changed", LastError: "error", Attempts: "tries",
			OnSent: map[string]string{"owner": "", "acked": "=1"}, OnDead: map[string]string{"failed_at": "now"},
		}})
		is := func(condition string) string { return d.column(t, "CASE WHEN "+condition+" THEN 'y' ELSE 'n' END") }
		rows := fetch(t, s, storeapi.FetchQuery{}).Rows
		settle(t, s, storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldRetry, Attempts: 1, Error: "at first no"}}})
		expect(t, "after a failure", d.column(t, "error")+", "+is("changed IS NOT NULL"), "at first no - -, y n n")

		settle(t, s, storeapi.Settlement{Delivered: refs(rows[:1]), Dead: die(rows[1]).Dead})
		expect(t, "sent", is("done AND done_at IS NOT NULL AND changed = done_at AND error IS NULL AND owner IS NULL AND acked = 1 AND NOT blocked"), "y n n")
		expect(t, "dead", is("blocked AND NOT done AND done_at IS NULL AND failed_at IS NOT NULL AND error LIKE 'the broke%' AND tries = 3 AND acked = 0"), "n y n")

		expect(t, "replayed and retried", act(t, s, operate.Replay)+act(t, s, operate.RetryDead), "2")
		expect(t, "pending", is("NOT done AND NOT blocked AND done_at IS NULL AND failed_at IS NULL AND error IS NULL AND tries = 0 AND acked = 0"), "y y y")
	})
}

func TestMarks_ATimeThatIsZeroUntilSent(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload text, made bigint, sent bigint NOT NULL DEFAULT 0)`, "SELECT, UPDATE")
		d.fill(t, "id, payload, made, sent", "1, 'old', 1700000000, 1700000001", "2, 'new', 1700000002, 0")
		s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "made", Sent: Sent{Column: "sent", As: SentEpoch}}})
		expect(t, "sent", payloads(deliver(t, s)), "[new]")
		expect(t, "in seconds, like the other times", d.count(t, "SELECT count(*) FROM "+d.table("events")+" WHERE sent BETWEEN 1700000001 AND 9999999999"), "2")
		expect(t, "replayed", act(t, s, operate.Replay, "2"), "1")
		expect(t, "sent again", payloads(deliver(t, s)), "[new]")
	})
}

func TestMarks_MillisecondsInADatetimeOfSQLite(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	d.create(t, "events", `CREATE TABLE %s (id TEXT PRIMARY KEY, payload TEXT, made DATETIME, sent DATETIME)`, "")
	d.fill(t, "id, payload, made, sent", "'a', 'old', 1700000000000, 1700000000001", "'b', 'new', 1700000002000, NULL")
	m := Mapping{ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "made", Sent: Sent{As: SentCursor}, Start: Start{After: "a"}}
	expect(t, "read only", payloads(deliver(t, d.open(t, Config{Table: "events", Mapping: m}))), "[new]")

	m.Sent, m.Start = Sent{Column: "sent", Prune: PruneRows}, Start{}
	s := d.open(t, Config{Table: "events", Mapping: m, Retention: time.Hour})
	deliver(t, s)
	if _, err := s.Keep(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect(t, "after pruning", d.column(t, "id || ' ' || typeof(sent) || ' ' || length(sent)"), "b integer 13")
}

func TestMarks_ATimeIsWrittenInTheUnitOfItsColumn(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload text, made bigint, sent bigint, changed bigint)`, "SELECT, UPDATE")
		d.fill(t, "id, payload, made, sent", "1, 'old', 638396640000000000, 1700000001", "2, 'new', 638396640000000000, NULL")
		s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "made", UpdatedAt: "changed", Sent: Sent{Column: "sent"}}})
		expect(t, "ticks", deliver(t, s)[0].Created.Format(time.DateOnly), "2024-01-01")
		expect(t, "seconds, and ticks like created_at", d.count(t, "SELECT count(*) FROM "+d.table("events")+
			" WHERE sent BETWEEN 1700000002 AND 9999999999 AND changed BETWEEN 638396640000000000 AND 660000000000000000"), "1")
	})
}

func TestMarks_OtherValuesOfAFlagAreNotPrunedOrHidden(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload TEXT, sent boolean, at TEXT DEFAULT '2020-01-01 00:00:00')`, "")
	d.fill(t, "sent", "1", "2", "'false'", "'true'")
	s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", Sent: Sent{Column: "sent", As: SentFlag}}})
	expect(t, "left out", report(t, s).LeftOutEvents, "1")
	pruned := actOn(t, s, operate.Prune, operate.Filter{Until: time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC)})
	expect(t, "pruned, left", fmt.Sprint(pruned, ", ", d.column(t, "sent || ''")), "1, 2 false true")
}

func TestMarks_TheFlagMayBePartOfThePrimaryKey(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", "CREATE TABLE %s (id int NOT NULL, payload text, done int NOT NULL DEFAULT 0, PRIMARY KEY (id, done))"+map[outbox.Dialect]string{
			outbox.Postgres: " PARTITION BY LIST (done); CREATE TABLE waiting PARTITION OF %s FOR VALUES IN (0); CREATE TABLE sent PARTITION OF %s DEFAULT",
			outbox.MySQL:    " PARTITION BY LIST (done) (PARTITION waiting VALUES IN (0), PARTITION sent VALUES IN (1))",
		}[d.dialect], "SELECT, UPDATE")
		d.fill(t, "id, payload", "1, 'a'", "2, 'b'")
		s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{Column: "done", As: SentFlag}}})
		settle(t, s, storeapi.Settlement{Delivered: refs(fetch(t, s, storeapi.FetchQuery{}).Rows[:1])})
		expect(t, "unsent", payloads(fetch(t, s, storeapi.FetchQuery{}).Rows), "[b]")
	})
}
