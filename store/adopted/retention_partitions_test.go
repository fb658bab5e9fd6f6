package adopted

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// partitioned makes a table with a partition for each of the first days of 2020, each
// with a row of id 1, and one from then until next year. The relay's role has defaults
// that would mislead a careless reader.
func partitioned(t *testing.T, how Prune, rows ...string) (*database, *Store) {
	t.Helper()
	d := newPostgres(t).schema(t)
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
	sh := s.shape.Load()
	looked, err := sh.partitions(t.Context())
	must(t, err)
	commit := d.begin(t, "INSERT INTO "+d.table("events")+" VALUES (2, '2020-01-01', 'late', NULL)")
	if kept := keep(t, s); kept.More || !strings.Contains(fmt.Sprint(kept.Findings), "busy") {
		t.Errorf("beside an open writer: %+v", kept)
	}
	d.exec(t, "INSERT INTO "+d.table("events")+" VALUES (3, now(), 'new', NULL)") // nobody queues for the lock any more
	commit()
	d.exec(t, "ALTER TABLE "+d.table("events")+" DETACH PARTITION "+looked[1].name)
	for _, p := range looked[:2] {
		if said := unhurried(t, func() string { return fmt.Sprint(sh.drop(t.Context(), p)) }); !strings.Contains(said, "changed meanwhile") {
			t.Errorf("%s: %s", p.name, said)
		}
	}
	if left := d.left(t, "events") + ", " + d.left(t, "Day's 2"); left != "first late new, archived" {
		t.Errorf("left: %s", left)
	}
}

// The first rows of all partitions have the same id, and the same ctid.
func TestKeep_S30_RowsOfPartitionsAreDeletedByTheirWholeKey(t *testing.T) {
	t.Parallel()
	d, s := partitioned(t, PruneRows, "'unsent', NULL", "'expired', '2020-01-03'", "'young', now()")
	if kept, left := keep(t, s), d.left(t, "events"); kept.Removed != 1 || left != "unsent young" {
		t.Errorf("%+v, left: %s", kept, left)
	}
}

func TestKeep_S34_APartitionThatCannotBeDroppedHoldsUpNoLaterOne(t *testing.T) {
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
