package adopted

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// drainTable is a table of BenchmarkDrain. The tables differ only in their id and their marks.
type drainTable struct {
	name string
	// id defines the key, and idOf is its value in row n.
	id, idOf string
	// marks are further columns, and index is the partial index of the unsent rows.
	marks, index string
	mapping      Mapping
}

// drainTables begins with the table that the others are compared with.
var drainTables = []drainTable{
	{
		name: "published_at", id: "bigserial", idOf: "n", marks: ", published_at timestamptz", index: "(id) WHERE published_at IS NULL",
		mapping: Mapping{Sent: Sent{Column: "published_at"}},
	},
	{
		name: "status", id: "bigserial", idOf: "n", marks: ", status text NOT NULL DEFAULT 'PENDING'", index: "(id) WHERE status = 'PENDING'",
		mapping: Mapping{Status: Status{Column: "status", Pending: []string{"PENDING"}, Sent: "SENT"}},
	},
	{
		name: "text_id", id: "text", idOf: "'c' || left(md5(n::text), 24)", marks: ", published_at timestamptz", index: "(created_at) WHERE published_at IS NULL",
		mapping: Mapping{Sent: Sent{Column: "published_at"}},
	},
	{name: "cursor", id: "bigserial", idOf: "n", mapping: Mapping{Sent: Sent{As: SentCursor}, Start: Start{From: StartBeginning}}},
}

// BenchmarkDrain drains the same backlog from each kind of table on PostgreSQL, with a relay
// and a broker that discards its events. It reports rows/s, and as "ratio" that rate divided by
// the rate of the published_at table in the same run. POSTRIDER_BENCH_ROWS sets the size of
// the backlog, which is 1,000,000 by default:
//
//	go test ./store/adopted -run '^$' -bench Drain -benchtime 1x -timeout 1h
func BenchmarkDrain(b *testing.B) {
	rows := 1_000_000
	if text := os.Getenv("POSTRIDER_BENCH_ROWS"); text != "" {
		var err error
		if rows, err = strconv.Atoi(text); err != nil || rows < 1 {
			b.Fatalf("POSTRIDER_BENCH_ROWS: %q is not a positive number", text)
		}
	}
	server := postgresOn(b, testenv.StartPostgres(b, testenv.PGConfig{Settings: map[string]string{"fsync": "on", "max_wal_size": "4GB"}}))
	var baseline float64
	for i, table := range drainTables {
		b.Run(table.name, func(b *testing.B) {
			b.StopTimer()
			for range b.N {
				table.drain(b, server.schema(b), rows)
			}
			rate := float64(b.N*rows) / b.Elapsed().Seconds()
			if i == 0 {
				baseline = rate
			}
			b.ReportMetric(rate, "rows/s")
			if baseline > 0 { // unless -bench left the first table out
				b.ReportMetric(rate/baseline, "ratio")
			}
		})
	}
}

// drain fills the table and relays all its rows. The timer runs only while it relays.
func (t drainTable) drain(b *testing.B, d *database, rows int) {
	m := t.mapping
	m.ID, m.Topic, m.Key, m.Payload, m.CreatedAt = "id", "topic", "aggregate", "payload", "created_at"
	script := "CREATE TABLE %s (id " + t.id + " PRIMARY KEY, topic text NOT NULL, aggregate text NOT NULL, payload jsonb NOT NULL, created_at timestamptz NOT NULL" + t.marks + ")"
	if t.index != "" {
		script += "; CREATE INDEX ON %s " + t.index
	}
	d.create(b, "events", script, m.Rights(false))
	d.exec(b, fmt.Sprintf(`INSERT INTO %s (id, topic, aggregate, payload, created_at)
		SELECT %s, 'topic-' || n %% 4, 'key-' || n %% 10000, jsonb_build_object('n', n, 'text', repeat('x', 280)), now() - interval '1 day' + n * interval '1 microsecond'
		FROM generate_series(1, %d) n`, d.table("events"), t.idOf, rows))
	d.exec(b, "VACUUM ANALYZE "+d.table("events"))
	d.exec(b, "CHECKPOINT")

	store, broker := d.store(b, Config{Table: "events", Mapping: m}), new(discardingBroker)
	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "shop", Store: store}}, Brokers: map[string]driver.Broker{"default": broker}, Routes: []spec.Route{{}},
	})
	must(b, err)
	b.StartTimer()
	report, err := r.Drain(b.Context())
	b.StopTimer()
	if err != nil || report.Delivered != int64(rows) || broker.events.Load() != int64(rows) || len(report.Left) > 0 {
		b.Fatalf("of %d rows, %d were published: %+v, %v", rows, broker.events.Load(), report, err)
	}
	must(b, store.Close())
	d.exec(b, "DROP SCHEMA "+d.names.Schema+" CASCADE") // its vacuum must not slow the next table down
}

// discardingBroker accepts and counts all events.
type discardingBroker struct{ events atomic.Int64 }

func (d *discardingBroker) Publish(_ context.Context, events []driver.Event) []error {
	d.events.Add(int64(len(events)))
	return make([]error, len(events))
}

func (*discardingBroker) Close(context.Context) error { return nil }
