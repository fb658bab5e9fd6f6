package adopted

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted/internal/retention"
)

// keep keeps house once, without waiting for the rest after the last time.
func keep(t testing.TB, s *Store) storeapi.Kept {
	t.Helper()
	s.pruning.Next = time.Time{}
	kept, err := s.Keep(t.Context())
	if err != nil {
		t.Errorf("keep: %v", err)
	}
	return kept
}

func pruned(table string, how Prune) Config {
	return Config{Table: table, Retention: 24 * time.Hour, Mapping: Mapping{
		ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{Column: "sent_at", Prune: how},
	}}
}

// left lists the payloads of a table.
func (d *database) left(t testing.TB, table string) string {
	t.Helper()
	all, err := sqldialect.Collect(t.Context(), d.DB, "SELECT payload FROM "+d.table(table)+" ORDER BY payload", nil, func(scan func(...any) error) (p string, err error) {
		err = scan(&p)
		return p, err
	})
	must(t, err)
	return strings.Join(all, " ")
}

// bury makes a dead letter of each row with that payload.
func bury(t testing.TB, s *Store, payload string) {
	t.Helper()
	for _, r := range fetch(t, s, storeapi.FetchQuery{}).Rows {
		if string(r.Payload) != payload {
			continue
		}
		if _, err := s.Settle(t.Context(), storeapi.Settlement{Dead: []storeapi.Death{{Ref: r.Ref, Class: "permanent", Cause: "no"}}}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestKeep_S31_RemovesOnlyWhatIsDeliveredAndOlderThanTheRetention(t *testing.T) {
	t.Parallel()
	eachKindWith(t, "postgres mariadb", func(t *testing.T, d *database) {
		stamp := "datetime"
		if d.dialect == outbox.Postgres {
			stamp = "timestamp"
		}
		for table, c := range map[string]struct {
			idType, id, timeType string
			time                 func(time.Time) string
		}{
			"times":  {"int", "%d", stamp, func(at time.Time) string { return at.UTC().Format("'2006-01-02 15:04:05'") }},
			"millis": {"varchar(36)", "'0190C8E2-abcd-7000-8000-%012d'", "bigint", func(at time.Time) string { return fmt.Sprint(at.UnixMilli()) }},
		} {
			d.create(t, table, "CREATE TABLE %s (id "+c.idType+" PRIMARY KEY, payload text, sent_at "+c.timeType+")", "SELECT, UPDATE, DELETE")
			old, n := c.time(time.Now().Add(-25*time.Hour)), 0
			for payload, at := range map[string]string{
				"expired": old, "foreign": old, "young": c.time(time.Now().Add(-23 * time.Hour)), "unsent": "NULL", "dead": "NULL",
				"future": c.time(time.Now().AddDate(900, 0, 0)), "placeholder": c.time(time.Unix(0, 0)),
			} {
				n++
				d.exec(t, fmt.Sprintf("INSERT INTO %s VALUES ("+c.id+", '%s', %s)", d.table(table), n, payload, at))
			}
			if kept := keep(t, d.open(t, pruned(table, ""))); kept.Removed != 0 {
				t.Errorf("%s: %d rows removed without being asked", table, kept.Removed)
			}
			cfg := pruned(table, PruneRows)
			cfg.Where = "payload <> 'foreign'"
			s := d.open(t, cfg)
			bury(t, s, "dead")
			d.exec(t, "UPDATE "+d.table(table)+" SET sent_at = "+old+" WHERE payload = 'dead'")
			if kept, left := keep(t, s), d.left(t, table); kept.Removed != 1 || kept.More || left != "dead foreign future placeholder unsent young" {
				t.Errorf("%s: %+v, left: %s", table, kept, left)
			}
			d.exec(t, "DELETE FROM "+d.table("postrider_dead"))
			if kept := keep(t, s); kept.Removed != 1 {
				t.Errorf("%s: after the dead letter was discarded: %+v", table, kept)
			}
		}
	})
}

func TestKeep_AFlaggedRowAgesFromItsCreation(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", `CREATE TABLE %s (id int PRIMARY KEY, payload text, at bigint, state int)`, "SELECT, UPDATE, DELETE")
		d.exec(t, fmt.Sprintf(`INSERT INTO %s VALUES (1, 'expired', %d, 1), (2, 'unsent', %[2]d, 0), (3, 'failed', %[2]d, 2), (4, 'young', %d, 1)`,
			d.table("events"), time.Now().AddDate(0, 0, -2).Unix(), time.Now().Unix()))
		c := pruned("events", PruneRows)
		c.Mapping.CreatedAt, c.Mapping.Sent.Column, c.Mapping.Sent.As = "at", "state", SentFlag
		keep(t, d.open(t, c))
		if left := d.left(t, "events"); left != "failed unsent young" {
			t.Errorf("left: %s", left)
		}
	})
}

// Several cleaners, beside a transaction that has written an event and is taking the
// mark off an old one: they wait for neither, and remove neither.
func TestKeep_S30_BatchesAreBoundedAndWaitForNobody(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", `CREATE TABLE %s (id int PRIMARY KEY, payload text, sent_at bigint)`, "SELECT, UPDATE, DELETE")
		rows := make([]string, 2*retention.PruneRows+100)
		for i := range rows {
			rows[i] = fmt.Sprintf("(%d, 'expired', 1000000000)", i+1)
		}
		d.exec(t, "INSERT INTO "+d.table("events")+" VALUES "+strings.Join(rows, ", "))
		cleaners := []*Store{d.open(t, pruned("events", PruneRows)), d.open(t, pruned("events", PruneRows))}
		commit := d.begin(t, "UPDATE "+d.table("events")+" SET sent_at = NULL, payload = 'again' WHERE id = 7", "INSERT INTO "+d.table("events")+" VALUES (0, 'new', NULL)")
		if d.dialect == outbox.SQLite { // which has one writer at a time
			commit()
		}
		if kept := keep(t, cleaners[0]); !kept.More || kept.Removed > retention.PruneRows {
			t.Errorf("the first batch: %+v", kept)
		}
		var group sync.WaitGroup
		for _, s := range cleaners {
			group.Go(func() { keep(t, s) })
		}
		group.Wait()
		keep(t, cleaners[0])
		keep(t, cleaners[1])
		commit()
		if left := d.left(t, "events"); left != "again new" {
			t.Errorf("left: %.100s", left)
		}
	})
}

// begin runs statements in a transaction that stays open.
func (d *database) begin(t testing.TB, statements ...string) (commit func()) {
	t.Helper()
	tx, err := d.BeginTx(t.Context(), nil)
	must(t, err)
	for _, text := range statements {
		if _, err := tx.ExecContext(t.Context(), text); err != nil {
			t.Fatal(err)
		}
	}
	return sync.OnceFunc(func() {
		if err := tx.Commit(); err != nil {
			t.Error(err)
		}
	})
}

func TestKeep_SaysWhenAForeignKeyKeepsRows(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", `CREATE TABLE %s (id int PRIMARY KEY, payload text, sent_at date, cause int REFERENCES %s);
		INSERT INTO %s VALUES (1, 'p', '2020-01-01', NULL), (2, 'p', NULL, 1)`, "SELECT, UPDATE, DELETE")
	if kept := keep(t, d.open(t, pruned("events", PruneRows))); kept.More || !strings.Contains(fmt.Sprint(kept.Findings), "foreign keys") {
		t.Errorf("%+v", kept)
	}
}

func TestPrune_RefusesWhatCannotWork(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Config){
		"neither rows nor partitions": func(c *Config) { c.Mapping.Sent.Prune = "all" },
		"needs created_at":            func(c *Config) { c.Mapping.Sent.As = SentFlag },
		"leaves no rows":              func(c *Config) { c.Mapping.Sent.As, c.Mapping.Sent.Column = SentDelete, "" },
		"retention: ":                 func(c *Config) { c.Retention = 0 },
		"PostgreSQL only":             func(c *Config) { c.Dialect = outbox.MySQL },
		"where: ":                     func(c *Config) { c.Where = "id > 1" },
	} {
		c := pruned("events", PrunePartitions)
		c.Dialect = outbox.Postgres
		change(&c)
		if _, err := New(c); !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("no %q in %v", want, err)
		}
	}
	d := migratedPostgres(t)
	for want, c := range map[string]struct {
		how  Prune
		rest string
	}{
		"permission denied": {PruneRows, "date)"},
		"how old a row is":  {PruneRows, "text)"},
		"not partitioned":   {PrunePartitions, "date) PARTITION BY HASH (at)"},
		"only its owner":    {PrunePartitions, "date) PARTITION BY RANGE (at)"},
	} {
		cfg := pruned(want[:3], c.how)
		cfg.Mapping.CreatedAt = "at"
		d.create(t, cfg.Table, "CREATE TABLE %s (id int, at date, PRIMARY KEY (id, at), payload text, sent_at "+c.rest, "SELECT, UPDATE")
		if _, err := d.store(t, cfg).Open(t.Context()); !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), want) || errclass.HintOf(err) == "" {
			t.Errorf("no %q in %v, hint %q", want, err, errclass.HintOf(err))
		}
	}
}

// Guarantee 8: deleting a sent row must not take unsent ones along.
func TestOpen_RefusesToDeleteWhereThatCascadesToOtherEvents(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d *database) {
		for table, action := range map[string]string{"chained": "CASCADE", "loose": "SET NULL"} {
			self, id := d.table(table), "int PRIMARY KEY"
			if d.dialect == outbox.SQLite {
				self, id = table, "INTEGER PRIMARY KEY AUTOINCREMENT"
			}
			d.create(t, table, `CREATE TABLE %s (id `+id+`, cause int, payload text, sent_at bigint,
				FOREIGN KEY (cause) REFERENCES `+self+` (id) ON DELETE `+action+`)`, "SELECT, UPDATE, DELETE")
		}
		d.open(t, pruned("chained", ""))
		d.open(t, pruned("loose", PruneRows))
		deleting := pruned("chained", "")
		deleting.Mapping.Sent = Sent{As: SentDelete}
		for _, c := range []Config{pruned("chained", PruneRows), deleting} {
			if _, err := d.store(t, c).Open(t.Context()); !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), "CASCADE") {
				t.Errorf("%+v: %v", c.Mapping.Sent, err)
			}
		}
	})
}

// partitioned makes a table with a partition for each of the first days of 2020, each
// with a row of id 1, and one from then until next year. The relay's role has defaults
// that would mislead a careless reader.
func partitioned(t *testing.T, how Prune, rows ...string) (*database, *Store) {
	t.Helper()
	d := migratedPostgres(t)
	d.exec(t, fmt.Sprintf(`ALTER ROLE %[1]s SET timezone = 'Asia/Kolkata'; ALTER ROLE %[1]s SET datestyle = 'German';
		ALTER ROLE %[1]s SET default_transaction_isolation = 'repeatable read'`, d.quote(d.role)))
	own := "; ALTER TABLE %s OWNER TO " + d.quote(d.role)
	d.create(t, "events", `CREATE TABLE %s (id int, at timestamptz, payload text, sent_at timestamptz, PRIMARY KEY (id, at)) PARTITION BY RANGE (at)`+own, "ALL")
	part := "CREATE TABLE %s PARTITION OF " + d.table("events") + " FOR VALUES FROM "
	for i, row := range rows {
		d.create(t, fmt.Sprint("Day's ", i+1), part+fmt.Sprintf("('2020-01-%02d') TO ('2020-01-%02d')", i+1, i+2)+own, "ALL")
		d.exec(t, fmt.Sprintf("INSERT INTO %s VALUES (1, '2020-01-%02d', %s)", d.table("events"), i+1, row))
	}
	d.create(t, "current", part+"('2020-02-01') TO (now() + interval '1 year')"+own, "ALL")
	c := pruned("events", how)
	c.Mapping.CreatedAt = "at"
	return d, d.open(t, c)
}

// unhurried repeats what a slow machine may make run into the limits of a drop.
func unhurried(t *testing.T, try func() string) string {
	t.Helper()
	for began := time.Now(); time.Since(began) < patience; time.Sleep(10 * time.Millisecond) {
		if said := try(); !strings.Contains(said, "busy") && !strings.Contains(said, "More:true") {
			return said
		}
	}
	t.Fatal("always busy")
	return ""
}

func TestKeep_S32_S34_DropsExpiredPartitionsAndReportsTheOthers(t *testing.T) {
	t.Parallel()
	d, s := partitioned(t, PrunePartitions, "'unsent', NULL", "'expired', '2020-01-03'", "'young', now()", "'absurd', 'infinity'", "'dead', NULL", "'expired', '2020-01-07'")
	d.exec(t, "UPDATE "+d.table("events")+" SET id = 2 WHERE payload = 'dead'")
	bury(t, s, "dead")
	d.exec(t, "UPDATE "+d.table("events")+" SET sent_at = '2020-01-06' WHERE payload = 'dead'")
	said := unhurried(t, func() string { return fmt.Sprintf("%+v", keep(t, s)) })
	for _, want := range []string{`1" is not dropped: it has unsent rows`, `4" is not dropped: it has rows with a time`, `5" is not dropped: it has rows that are dead`, "no partition for the time ahead"} {
		if !strings.Contains(said, want) {
			t.Errorf("no %q in %s", want, said)
		}
	}
	d.exec(t, "CREATE TABLE "+d.table("rest")+" PARTITION OF "+d.table("events")+" DEFAULT")
	if kept := keep(t, s); len(kept.Findings) != 3 {
		t.Errorf("with a default partition: %+v", kept)
	}
	n := d.count(t, "SELECT count(*) FROM pg_inherits WHERE inhparent = CAST($1 AS text)::regclass", d.table("events"))
	if left := d.left(t, "events"); left != "absurd dead unsent young" || n != 6 {
		t.Errorf("%d partitions, left: %s", n, left)
	}
}

func TestKeep_S34_APartitionIsCheckedAgainUnderItsLock(t *testing.T) {
	t.Parallel()
	d, s := partitioned(t, PrunePartitions, "'first', '2020-01-02'", "'archived', '2020-01-03'")
	sess := s.session.Load()
	looked, err := sess.pruner.Partitions(t.Context())
	must(t, err)
	commit := d.begin(t, "INSERT INTO "+d.table("events")+" VALUES (2, '2020-01-01', 'late', NULL)")
	if kept := keep(t, s); kept.More || !strings.Contains(fmt.Sprint(kept.Findings), "busy") {
		t.Errorf("beside an open writer: %+v", kept)
	}
	d.exec(t, "INSERT INTO "+d.table("events")+" VALUES (3, now(), 'new', NULL)") // nobody queues for the lock any more
	commit()
	d.exec(t, "ALTER TABLE "+d.table("events")+" DETACH PARTITION "+looked[1].Name)
	for _, p := range looked[:2] {
		if said := unhurried(t, func() string { return fmt.Sprint(sess.pruner.Drop(t.Context(), p)) }); !strings.Contains(said, "changed meanwhile") {
			t.Errorf("%s: %s", p.Name, said)
		}
	}
	if left := d.left(t, "events") + ", " + d.left(t, "Day's 2"); left != "first late new, archived" {
		t.Errorf("left: %s", left)
	}
}

// The first rows of all partitions have the same id, and the same ctid.
func TestKeep_S30_RowsOfPartitionsAreDeletedByTheirWholeKey(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, s := partitioned(t, PruneRows, "'unsent', NULL", "'expired', '2020-01-03'", "'young', now()")
	if kept, left := keep(t, s), d.left(t, "events"); kept.Removed != 1 || left != "unsent young" {
		t.Errorf("%+v, left: %s", kept, left)
	}
}

func TestKeep_S34_APartitionThatCannotBeDroppedHoldsUpNoLaterOne(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, s := partitioned(t, PrunePartitions, "'viewed', '2020-01-02'", "'foreign', '2020-01-03'", "'expired', '2020-01-04'")
	d.exec(t, "CREATE VIEW "+d.table("report")+" AS SELECT payload FROM "+d.table("Day's 1"))
	d.exec(t, "ALTER TABLE "+d.table("Day's 2")+" OWNER TO CURRENT_USER")
	// These depend on each partition too, and go with it.
	d.exec(t, "ALTER TABLE "+d.table("events")+" ADD CHECK (id > 0), ADD twice int GENERATED ALWAYS AS (2 * id) STORED")
	d.exec(t, "CREATE INDEX ON "+d.table("events")+" (id) WHERE sent_at IS NULL")
	said := unhurried(t, func() string { return fmt.Sprintf("%+v", keep(t, s)) })
	if left := d.left(t, "events"); left != "foreign viewed" || strings.Count(said, "something depends on it") != 2 {
		t.Errorf("left: %s; %s", left, said)
	}
}

func TestKeep_SlowDeletionsMakeProgress(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", `CREATE TABLE %s (id int PRIMARY KEY, payload text, sent_at bigint);
		INSERT INTO %s SELECT generate_series(1, 3000), 'expired', 1000000000;
		CREATE FUNCTION `+d.table("slow")+`() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.05); RETURN OLD; END';
		CREATE TRIGGER slow BEFORE DELETE ON %s FOR EACH ROW EXECUTE FUNCTION `+d.table("slow")+`()`, "SELECT, UPDATE, DELETE")
	if kept := keep(t, d.open(t, pruned("events", PruneRows))); !kept.More || kept.Removed == 0 || kept.Removed > 100 {
		t.Errorf("%+v", kept)
	}
}
