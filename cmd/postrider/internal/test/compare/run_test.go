//go:build linux

package compare

import (
	"cmp"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/postrider/postrider/cmd/postrider/internal/bench/sqlbench"
	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// patience is the longest wait for a relay or a broker.
const patience = 5 * time.Minute

// A run is one contestant in one phase and one round. It has a database and a stream or topic of its own.
type run struct {
	*stage
	t         *testing.T
	c         contestant
	dir, url  string
	database  database
	db        *pgxpool.Pool // nil on MySQL and MongoDB
	serverPID int
	topic     string
	sink      sink
	// relayDatabase and relayBroker are the URLs that the relays get.
	relayDatabase, relayBroker string
	brokerLink                 *testenv.Link // nil except at a distance
	// keepsHistory leaves Postrider's retention at its default.
	keepsHistory bool

	written atomic.Int64 // committed events
	deleted atomic.Int64 // by Debezium's job
	figures report.Figures
	relays  []*process // nil while none runs
}

// measure plays one phase of a contestant, and checks what it has delivered.
func (s *stage) measure(t *testing.T, c contestant, p phase) report.Figures {
	r := s.newRun(t, c, p)
	if c.jvm {
		r.deliverBacklog(warmingBacklog)
		r.removeRest()
	}
	switch p {
	case drain, distance:
		return r.drain() // which needs the broker's times, and so checks the events itself
	case steady:
		r.steady()
	case highest:
		r.highestRate()
	case snapshot:
		r.besideOldSnapshot()
	case standby:
		r.wholeLife()
	}
	r.stopRelays()
	r.verify()
	return r.figures
}

func (s *stage) newRun(t *testing.T, c contestant, p phase) *run {
	own := *s
	own.postrider = cmp.Or(c.binary, s.postrider)
	r := &run{stage: &own, t: t, c: c, dir: t.TempDir(), figures: report.Figures{}}
	switch c.database {
	case report.MySQL:
		r.database = openMySQL(r)
	case report.MongoDB:
		r.database = openMongoDB(r)
	default:
		r.database = openPostgres(r)
	}
	t.Cleanup(r.stopRelays)
	if c.kafka {
		r.sink = newTopic(t, s.kafka, r.topic)
	} else {
		r.sink = newStream(t, s.nats, r.topic, p == distance)
	}
	r.relayDatabase, r.relayBroker = r.url, r.sink.url()
	switch p {
	case distance:
		r.moveAway()
	case standby:
		r.pg.Standby(t) // first, so that the migration and the relays see it
		r.keepsHistory = true
	}
	c.create(r)
	if r.db != nil {
		// Every run logs the same full pages, and none inherits dirty buffers.
		r.exec("CHECKPOINT")
	}
	return r
}

func (r *run) awaitDelivery() {
	r.await("all events to reach the broker", func() bool { return r.sink.count() >= r.written.Load() })
}

func (r *run) await(what string, done func() bool) {
	r.t.Helper()
	for began := time.Now(); !done(); {
		time.Sleep(50 * time.Millisecond)
		for _, p := range r.relays {
			select {
			case <-p.ended:
				r.t.Fatalf("a relay ended while waiting for %s", what)
			default:
			}
		}
		if time.Since(began) > patience {
			r.t.Fatalf("waited %v for %s", patience, what)
		}
	}
}

func (r *run) cpu(pid int) time.Duration {
	used, err := sqlbench.ProcessCPU(pid)
	r.check(err)
	return used
}

func (r *run) walPosition() float64 {
	return ask[float64](r, "SELECT (pg_current_wal_insert_lsn() - '0/0')::float8")
}

func (r *run) file(name, text string) string {
	name = filepath.Join(r.dir, name)
	r.check(os.WriteFile(name+".new", []byte(text), 0o600))
	r.check(os.Rename(name+".new", name)) // a relay may be reading it
	return name
}

func (r *run) exec(sql string, args ...any) {
	r.t.Helper()
	_, err := r.db.Exec(r.t.Context(), sql, args...)
	r.check(err)
}

func ask[T any](r *run, sql string) (value T) {
	r.t.Helper()
	r.check(r.db.QueryRow(r.t.Context(), sql).Scan(&value))
	return value
}

func (r *run) check(err error) {
	r.t.Helper()
	testutil.Must(r.t, err)
}
