package adopted

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
)

// A column of integers says nothing of its unit, and a table without any row that is due
// gives no example.
func TestFetch_TimesAsIntegersOfAnyUnit(t *testing.T) {
	t.Parallel()
	now := time.Now()
	eachKind(t, func(t *testing.T, d *database) {
		for unit, count := range map[string]func(time.Time) int64{
			"seconds": time.Time.Unix, "millis": time.Time.UnixMilli, "micros": time.Time.UnixMicro, "nanos": time.Time.UnixNano,
		} {
			d.create(t, unit, `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload TEXT, at BIGINT, sent INTEGER DEFAULT 0)`, "SELECT, UPDATE")
			for id, at := range []time.Time{now.Add(48 * time.Hour), now.Add(-48 * time.Hour)} {
				d.exec(t, fmt.Sprintf(`INSERT INTO %s (id, payload, at) VALUES (%d, 'p%d', %d)`, d.table(unit), id, id, count(at)))
			}
			s := d.open(t, Config{Table: unit, Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", AvailableAt: "at", Sent: Sent{Column: "sent", As: SentFlag}}})
			if got := payloads(fetch(t, s, storeapi.FetchQuery{Rows: 1}).Rows); !slices.Equal(got, []string{"p1"}) {
				t.Errorf("%s: due are %v", unit, got)
			}
		}
	})
}

// What the database makes of a time of its own is no example of the team's integers.
func TestSettle_AnIntegerBesideATimestampIsInMilliseconds(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload TEXT, at timestamptz DEFAULT now(), sent_at BIGINT)`, "SELECT, UPDATE")
	d.exec(t, "INSERT INTO "+d.table("events")+" (id, payload) VALUES (1, 'p')")
	s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", Sent: Sent{Column: "sent_at"}}})
	if _, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(fetch(t, s, storeapi.FetchQuery{}).Rows)}); err != nil {
		t.Fatal(err)
	}
	if n := d.count(t, "SELECT count(*) FROM "+d.table("events")+" WHERE to_timestamp(sent_at / 1000) BETWEEN now() - interval '1 day' AND now() + interval '1 day'"); n != 1 {
		t.Error("sent_at is not in milliseconds")
	}
}

// Teams park events by a time that never comes. They are not overdue.
func TestReport_ATimeThatNeverComesIsScheduled(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload TEXT, at timestamptz, ready timestamptz, sent_at timestamptz)`, "SELECT, UPDATE")
	d.exec(t, "INSERT INTO "+d.table("events")+" (id, at, ready) VALUES (1, now(), '9999-12-31'), (2, now(), 'infinity'), (3, now(), now()), (4, now(), NULL)")
	s := d.open(t, Config{Table: "events", Mapping: Mapping{
		ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", AvailableAt: "ready", Sent: Sent{Column: "sent_at"},
	}})
	report, err := s.Report(t.Context())
	if err != nil || report.ScheduledEvents != 2 || report.PendingEvents != 2 || len(fetch(t, s, storeapi.FetchQuery{}).Rows) != 2 {
		t.Errorf("%+v, %v", report, err)
	}
}

func TestZone_ChangesOfTheClocks(t *testing.T) {
	z, err := dialect.ParseZone("America/New_York")
	must(t, err)
	for wall, want := range map[string]string{
		"2026-03-08 01:30": "[06:30 06:30]",
		"2026-03-08 02:30": "[07:30 07:30]", // skipped
		"2026-03-08 03:30": "[07:30 07:30]",
		"2026-11-01 01:30": "[05:30 06:30]", // shown twice
		"2026-11-01 02:30": "[07:30 07:30]",
	} {
		at := dialect.ParseTime(wall)
		expect(t, wall, []string{z.Instant(at).Format("15:04"), z.Latest(at, at.AddDate(0, 0, 1)).Format("15:04")}, want)
		if back := fmt.Sprint(z.Walls(z.Instant(at))); !strings.Contains(back, wall) {
			t.Errorf("%s converts back to %s", wall, back)
		}
	}
}

func TestZone_RefusesUnknownNames(t *testing.T) {
	for _, name := range []string{"Local", "Mars/Olympus", "+2", "../UTC"} {
		m := Debezium()
		m.TimeZone = name
		if err := m.Validate(); err == nil || !strings.Contains(err.Error(), "time_zone") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestZone_TimesAreReadAndWrittenInIt(t *testing.T) {
	t.Parallel()
	everyKindWith(t, "postgres", func(t *testing.T, d *database) {
		local := map[outbox.Dialect]string{outbox.Postgres: "timestamp", outbox.MySQL: "datetime", outbox.SQLite: "text"}[d.dialect]
		d.create(t, "events", strings.ReplaceAll("CREATE TABLE %s (id INTEGER PRIMARY KEY, payload text, at ?, due ?, sent ?)", "?", local), "SELECT, UPDATE, DELETE")
		for name, offset := range map[string]time.Duration{"-08:00": -8 * time.Hour, "Asia/Tokyo": 9 * time.Hour} {
			now := time.Now().UTC().Truncate(time.Second)
			wall := func(after time.Duration) string { return "'" + now.Add(offset+after).Format(time.DateTime) + "'" }
			d.exec(t, "DELETE FROM "+d.table("events"))
			d.fill(t, "id, payload, at, due", "1, 'due', "+wall(0)+", "+wall(0), "2, 'later', "+wall(0)+", "+wall(time.Hour))
			c := Config{Table: "events", Retention: time.Hour, Mapping: Mapping{
				ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", AvailableAt: "due", Sent: Sent{Column: "sent", Prune: PruneRows},
			}}
			if offset > 0 {
				expect(t, "warning without a zone", warnsOfZone(t, d, c), "true")
			}
			c.Mapping.TimeZone = name
			expect(t, "warning with the zone", warnsOfZone(t, d, c), "false")
			s := d.open(t, c)
			rows := fetch(t, s, storeapi.FetchQuery{}).Rows
			expect(t, "fetched", payloads(rows), "[due]")
			expect(t, "created and queued", []time.Duration{rows[0].Created.Sub(now), rows[0].Queued.Sub(now)}, "[0s 0s]")
			settle(t, s, storeapi.Settlement{Delivered: refs(rows)})
			_, err := s.Keep(t.Context())
			must(t, err)
			expect(t, "rows marked in local time", d.count(t, "SELECT count(*) FROM "+d.table("events")+" WHERE sent BETWEEN "+wall(0)+" AND "+wall(time.Hour)), "1")
		}
	})
}

func TestZone_OpenNamesTheZoneOfADefault(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	d.exec(t, "ALTER ROLE "+d.role+" SET timezone = 'America/New_York'")
	d.create(t, "events", `CREATE TABLE %s (id int PRIMARY KEY, here timestamp DEFAULT now(), utc timestamp DEFAULT (now() AT TIME ZONE 'UTC'),
		zoned timestamptz DEFAULT now())`, "SELECT, DELETE")
	for column, want := range map[string]string{"here": "true", "utc": "false", "zoned": "false"} {
		m := Mapping{ID: "id", Topic: "=t", Payload: "id", CreatedAt: column, Sent: Sent{As: SentDelete}}
		expect(t, column, warnsOfZone(t, d, Config{Table: "events", Mapping: m}), want)
	}
}

func TestZone_OpenNoticesAnOffsetThatTheClocksHaveLeft(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	d.exec(t, "ALTER ROLE "+d.role+" SET timezone = 'Asia/Tokyo'")
	d.create(t, "events", "CREATE TABLE %s (id int PRIMARY KEY, created timestamp DEFAULT now())", "SELECT, DELETE")
	for zone, want := range map[string]string{"+09:00": "false", "+10:00": "true", "+08:00": "true", "-05:00": "false"} {
		m := Mapping{ID: "id", Topic: "=t", Payload: "id", CreatedAt: "created", TimeZone: zone, Sent: Sent{As: SentDelete}}
		expect(t, zone, warnsOfZone(t, d, Config{Table: "events", Mapping: m}), want)
	}
}

func TestZone_OpenNoticesLocalDueTimes(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		local := map[outbox.Dialect]string{outbox.Postgres: "timestamp", outbox.MySQL: "datetime", outbox.SQLite: "text"}[d.dialect]
		d.create(t, "events", "CREATE TABLE %s (id INTEGER PRIMARY KEY, at "+local+", due "+local+")", "SELECT, UPDATE, DELETE")
		warns := func(m Mapping) bool {
			m.ID, m.Topic, m.Payload, m.CreatedAt, m.Sent = "id", "=t", "id", "at", Sent{As: SentDelete}
			return warnsOfZone(t, d, Config{Table: "events", Mapping: m})
		}
		d.fill(t, "id, at, due", "1, '2020-01-01 01:00:00', '2020-01-01 10:00:00'")
		expect(t, "available_at", warns(Mapping{AvailableAt: "due"}), "true")
		expect(t, "retry_at", warns(Mapping{RetryAt: "due"}), "true")
		expect(t, "with a zone", warns(Mapping{AvailableAt: "due", TimeZone: "UTC"}), "false")
		d.fill(t, "id, at, due", "2, '2020-01-01 02:00:00', '2020-01-01 02:00:00'")
		expect(t, "beside a row that was due at once", warns(Mapping{AvailableAt: "due"}), "false")
	})
}

func warnsOfZone(t *testing.T, d *database, c Config) bool {
	t.Helper()
	server, err := d.store(t, c).Open(t.Context())
	must(t, err)
	return strings.Contains(fmt.Sprint(server.Findings), "columns.time_zone")
}
