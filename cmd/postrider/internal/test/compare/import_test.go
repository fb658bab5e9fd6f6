//go:build linux

package compare

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
	"github.com/postrider/postrider/internal/test/testenv"
)

// expandedConnector is the connector that both Debezium and "postrider import" are given.
func expandedConnector(r *run) string {
	const expansion = `transforms.outbox.table.expand.json.payload=true
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
value.converter.schemas.enable=false
`
	if r.c.database == report.MySQL { // by default, Debezium parses the DDL of Postrider's tables and triggers too
		return mysqlConnector(r) + expansion + "schema.history.internal.store.only.captured.tables.ddl=false\n"
	}
	return connector(r) + expansion
}

func debeziumExpanded() contestant {
	c := debezium("debezium-expanded", func(r *run) *exec.Cmd { return kafkaConnect(r, expandedConnector(r)) })
	c.kafka, c.payloadType = true, "jsonb"
	return c
}

// importedRelay runs the configuration that [importConnector] has written.
func importedRelay(r *run) *exec.Cmd { return exec.Command(r.postrider, "relay", "--database", r.url) }

func importArguments(r *run) []string {
	return []string{"import", "debezium", r.file("imported.properties", expandedConnector(r)), "--broker", r.sink.url(), "--write", "postrider.yaml", "--apply"}
}

func importConnector(r *run) { command(r, importArguments(r)...) }

// createCaptureRole pastes the hint with which a first import on MySQL fails.
func createCaptureRole(r *run) {
	out, err := tryCommand(r, importArguments(r)...)
	_, hint, found := strings.Cut(out, "let an administrator run: ")
	if err == nil || !found {
		r.t.Fatalf("the import asks for no role: %v\n%s", err, out)
	}
	hint, _, _ = strings.Cut(hint, ";\n")
	for statement := range strings.SplitSeq(hint, "; ") {
		r.database.(mysqlDatabase).exec(statement)
	}
}

// command runs a command that must succeed, and returns its output.
func command(r *run, args ...string) string {
	r.t.Helper()
	out, err := tryCommand(r, args...)
	if err != nil {
		r.t.Fatalf("%s: %v\n%s", args, err, out)
	}
	return out
}

func tryCommand(r *run, args ...string) (string, error) {
	cmd := exec.CommandContext(r.t.Context(), r.postrider, append(args, "--database", r.url)...)
	cmd.Dir, cmd.Env = r.dir, r.environment()
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestSwitch follows docs/guides/debezium.md beside Kafka Connect, there and back.
func TestSwitch(t *testing.T) {
	if *debeziumFlag == "" {
		t.Skip(`"make test-debezium" runs it`)
	}
	s := &stage{debezium: *debeziumFlag, postrider: *postriderFlag, kafka: testenv.StartKafka(t)}
	if s.postrider == "" {
		s.postrider = testenv.Command(t)
	}
	t.Run("postgres", func(t *testing.T) {
		s.pg = testenv.StartPostgres(t, testenv.PGConfig{})
		r := s.newRun(t, switching(report.Postgres, func(r *run) {
			r.exec(debeziumTable(r.c.payloadType))
			r.exec(`CREATE PUBLICATION dbz_publication FOR ALL TABLES`) // as by default
			r.exec(`SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')`)
			r.startRelays()
		}), steady)
		thereAndBack(r, func(sql string) { r.exec(sql) })
	})
	t.Run("mysql", func(t *testing.T) {
		s.mysql = testenv.StartMySQL(t, testenv.MySQLConfig{})
		r := s.newRun(t, switching(report.MySQL, debeziumOnMySQL("json").create), steady)
		createCaptureRole(r)
		thereAndBack(r, func(sql string) { r.database.(mysqlDatabase).exec(sql) })
	})
}

func switching(database report.Database, create func(*run)) contestant {
	c := debeziumExpanded()
	c.database, c.create = database, create
	return c
}

func thereAndBack(r *run, execute func(sql string)) {
	seen := follow(r)
	progress := func() {
		goal := r.written.Load() + 30
		r.await("new events to arrive", func() bool { return seen.distinct() >= goal })
	}
	compare := func(want string) {
		if out := command(r, "capture", "compare", "--wait", patience.String()); !strings.Contains(out, want) {
			r.t.Fatalf("capture compare does not say %q:\n%s", want, out)
		}
	}
	replaceRelay := func(next func(*run) *exec.Cmd) {
		r.c.relay = next
		r.replaceRelays()
	}

	stop := keepWriting(r)
	progress()
	stop()
	importConnector(r)
	compare("has read the log past the start") // an idle table must not hold up the switch
	command(r, "capture", "remove")

	stop = keepWriting(r)
	importConnector(r)
	progress()
	compare("has passed the start")
	replaceRelay(importedRelay)
	progress()

	replaceRelay(debeziumExpanded().relay)
	progress()
	compare("has passed the start")
	command(r, "capture", "remove")
	execute("DELETE FROM postrider")
	progress()
	stop()

	r.await("all events", func() bool { return seen.distinct() == r.written.Load() })
	if seen.duplicates.Load() == 0 {
		r.t.Error("no event was sent by both, so no copies were compared")
	}
	r.t.Logf("%d events, %d duplicates", r.written.Load(), seen.duplicates.Load())
}

// keepWriting runs writers that share a few keys, until the result is called.
func keepWriting(r *run) (stop func()) {
	var all sync.WaitGroup
	var stopped atomic.Bool
	for range 3 {
		all.Go(func() {
			for n := 0; !stopped.Load(); n++ {
				if _, err := r.database.placeOrder(&event{Account: n % 7}); err != nil {
					r.t.Errorf("the application's transaction: %v", err)
					return
				}
				r.written.Add(1)
				time.Sleep(100 * time.Millisecond) // the application's pace
			}
		})
	}
	stop = func() { stopped.Store(true); all.Wait() }
	r.t.Cleanup(stop)
	return stop
}

// audience is a consumer that wants first copies in order, and duplicates equal to them.
type audience struct {
	t          *testing.T
	ledger     *ledger
	duplicates atomic.Int64
}

func follow(r *run) *audience {
	a, client := &audience{t: r.t, ledger: newLedger()}, r.sink.(topic).connect(kgo.ConsumeTopics(r.topic))
	var reading sync.WaitGroup
	r.t.Cleanup(reading.Wait)
	reading.Go(func() {
		first := map[event]string{}
		for ctx := r.t.Context(); ctx.Err() == nil; {
			for record := range client.PollFetches(ctx).RecordsAll() {
				e, text := parse(record.Value), fmt.Sprintf("%d %q %q %q", record.Partition, record.Key, record.Headers, record.Value)
				if !slices.ContainsFunc(record.Headers, func(h kgo.RecordHeader) bool { return h.Key == "id" }) {
					a.t.Errorf("no id in %s", text)
				}
				if before, repeated := first[e]; !repeated {
					first[e] = text
				} else if a.duplicates.Add(1); text != before {
					a.t.Errorf("a duplicate differs:\n%s\n%s", before, text)
				}
				a.ledger.note(record.Value, record.Timestamp)
			}
		}
	})
	return a
}

func (a *audience) distinct() int64 {
	n, err := a.ledger.state()
	if err != nil {
		a.t.Fatal(err)
	}
	return n
}
