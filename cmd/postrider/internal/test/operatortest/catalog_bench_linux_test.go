package operatortest

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

const (
	catalogEvents = 1_000_000
	catalogTypes  = 50
	catalogOrder  = `{"id": 17, "state": "paid", "cents": 4200, "currency": "EUR", "coupon": null, "placed_at": "2026-01-01T10:00:00Z",
		"address": {"street": "1 Main Street", "city": "Springfield", "floor": 2},
		"items": [{"sku": "A-1", "count": 2, "cents": 1200}, {"sku": "B-2", "count": 1, "cents": 1800}]}`
)

// BenchmarkCatalog describes a history of a million events, whose 50 types take turns, each in a
// topic of its own. The oldest event has a further type, so the search must reach it. Memory is that
// of the command.
func BenchmarkCatalog(b *testing.B) {
	program := testenv.Command(b)
	for _, d := range []struct {
		name   string
		create func(b *testing.B) (address string)
		fill   func(b *testing.B, address string)
	}{
		{"postgres", func(b *testing.B) string { return testenv.Postgres(b).Database(b) }, fillHistory},
		{"mysql", func(b *testing.B) string { return testenv.MySQL(b).Database(b) }, fillHistory},
		{"sqlite", func(b *testing.B) string { return "sqlite:" + filepath.Join(b.TempDir(), "app.db") }, fillHistory},
		{"mongodb", func(b *testing.B) string { return testenv.MongoDB(b).Database(b) }, fillMongoHistory},
	} {
		b.Run(d.name, func(b *testing.B) {
			address := d.create(b)
			testutil.Must(b, exec.CommandContext(b.Context(), program, "migrate", "up", "--database", address).Run())
			d.fill(b, address)
			measureCatalog(b, "rare: 1 event", "--database", address)
		})
	}
}

// BenchmarkCatalog_Adopted has the same events in an adopted table, whose search ends earlier.
func BenchmarkCatalog_Adopted(b *testing.B) {
	address, config := testenv.Postgres(b).Database(b), filepath.Join(b.TempDir(), "postrider.yaml")
	const mapping = `databases: [{table: events, columns: {id: id, topic: topic, type: type, payload: body, sent: {column: sent_at, as: time}}}]`
	testutil.Must(b, os.WriteFile(config, []byte(mapping), 0o600))
	db, err := clitest.SQLDrivers["postgres"].Open(address, false)
	testutil.Must(b, err)
	defer db.Close()
	_, err = db.ExecContext(b.Context(), fmt.Sprintf(`
		CREATE TABLE events (id bigint PRIMARY KEY, topic text, type text, body jsonb, sent_at timestamptz);
		INSERT INTO events SELECT n, concat('orders.v', n %% %[1]d), concat('type', n %% %[1]d), '%s', now() FROM generate_series(1, %d) n;
		ANALYZE events`, catalogTypes, catalogOrder, catalogEvents))
	testutil.Must(b, err)
	testutil.Must(b, exec.CommandContext(b.Context(), testenv.Command(b), "migrate", "up", "--database", address, "--config", config).Run())
	measureCatalog(b, "items[].sku", "--database", address, "--config", config)
}

func measureCatalog(b *testing.B, want string, args ...string) {
	program := testenv.Command(b)
	var cpu time.Duration
	var peakKiB float64
	for b.Loop() {
		cmd := exec.CommandContext(b.Context(), program, append([]string{"catalog"}, args...)...)
		cmd.Env, cmd.Stderr = []string{}, os.Stderr
		out, err := cmd.Output()
		if strings.Count(string(out), ": 200 events") != catalogTypes || !strings.Contains(string(out), want) {
			b.Fatalf("%v\n%.500s", err, out)
		}
		cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		peakKiB = max(peakKiB, float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss))
	}
	b.ReportMetric(cpu.Seconds()/float64(b.N), "cpu-s/op")
	b.ReportMetric(peakKiB/1024, "peak-MiB")
}

func fillHistory(b *testing.B, address string) {
	scheme, _, _ := strings.Cut(address, ":")
	own := map[string]struct{ columns, values, at string }{
		"postgres": {"slot, key, event_id", "0, 'k', gen_random_uuid()", "timestamptz '2026-01-01' + n * interval '1 s'"},
		"mysql":    {"`key`, event_id", "'k', uuid()", "TIMESTAMP '2026-01-01 00:00:00' + INTERVAL n SECOND"},
		"sqlite":   {"key, event_id", "'k', printf('00000000-0000-7000-8000-%012d', n)", "(unixepoch('2026-01-01') + n) * 1000"},
	}[scheme]
	db, err := clitest.SQLDrivers[scheme].Open(address, false)
	testutil.Must(b, err)
	defer db.Close()
	for first := 0; first < catalogEvents; first += 1000 { // MySQL allows no deeper recursion
		_, err = db.ExecContext(b.Context(), fmt.Sprintf(`
			INSERT INTO outbox_delivered (%s, delivered_at, created_at, queued_at, id, generation, attempts, content_type, payload, topic, type)
			WITH RECURSIVE numbers (n) AS (SELECT %[2]d + 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < %[2]d + 1000)
			SELECT %s, %[4]s, %[4]s, %[4]s, n, 0, 0, 'application/json', '%s',
				concat('orders.v', n %% %[6]d), CASE n WHEN 1 THEN 'rare' ELSE concat('type', n %% %[6]d) END
			FROM numbers`, own.columns, first, own.values, own.at, catalogOrder, catalogTypes))
		testutil.Must(b, err)
	}
}

func fillMongoHistory(b *testing.B, address string) {
	parsed, err := url.Parse(address)
	testutil.Must(b, err)
	client, err := mongo.Connect(options.Client().ApplyURI(address))
	testutil.Must(b, err)
	defer client.Disconnect(b.Context()) //nolint:errcheck // the events are written
	var batch []bson.M
	for n := 1; n <= catalogEvents; n++ {
		at := time.Date(2026, 1, 1, 0, 0, n, 0, time.UTC)
		batch = append(batch, bson.M{
			"seq": bson.Timestamp{T: uint32(at.Unix()), I: 1}, "event_id": bson.Binary{Subtype: bson.TypeBinaryUUID, Data: fmt.Appendf(nil, "%16d", n)},
			"delivered_at": at, "key": "k", "payload": []byte(catalogOrder),
			"topic": fmt.Sprint("orders.v", n%catalogTypes), "type": fmt.Sprint("type", n%catalogTypes),
		})
		if n == 1 {
			batch[0]["type"] = "rare"
		}
		if n%1000 == 0 {
			_, err := client.Database(parsed.Path[1:]).Collection("outbox_delivered").InsertMany(b.Context(), batch)
			testutil.Must(b, err)
			batch = batch[:0]
		}
	}
}
