package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

const insertEvent = "INSERT INTO {{outbox}} (topic, payload) VALUES ('t', 'x')"

// product is how a test starts a server of its own.
type product struct {
	name  string
	start func(testing.TB, testenv.MySQLConfig) *testenv.MySQLServer
}

func (p product) maria() bool { return p.name == "MariaDB" }

// onOwnServers runs a test for both products. Unless mysqlToo is set, MySQL, which is slow to
// start, is left to the long tests.
func onOwnServers(t *testing.T, mysqlToo bool, test func(*testing.T, product)) {
	t.Helper()
	t.Parallel()
	for _, p := range []product{{"MariaDB", testenv.StartMariaDB}, {"MySQL", testenv.StartMySQL}} {
		t.Run(p.name, func(t *testing.T) {
			if !p.maria() && !mysqlToo {
				tier.Soak(t)
			}
			skipVariation(t, p.name, "MariaDB")
			t.Parallel()
			test(t, p)
		})
	}
}

// newTailSetup makes an outbox whose relay may read the log.
func newTailSetup(t *testing.T, d *database) *setup {
	t.Helper()
	s := newSetup(t, d, outbox.Names{Prefix: "Outbox"})
	s.Exec(t, TailGrant(d.relayUser))
	return s
}

// inSession runs statements one by one in a session of their own.
func (s *setup) inSession(t *testing.T, statements ...string) {
	t.Helper()
	db := openDB(t, s.server.URL("", s.name))
	defer db.Close()
	db.SetMaxOpenConns(1)
	for _, statement := range statements {
		if _, err := db.ExecContext(t.Context(), s.names.Expand(outbox.MySQL, statement)); err != nil {
			t.Fatalf("%.200s: %v", statement, err)
		}
	}
}

// firstRow returns the first row of a statement whose columns differ between versions.
func firstRow(t *testing.T, db *sql.DB, query string) []string {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), query)
	must(t, err)
	defer rows.Close()
	columns, err := rows.Columns()
	must(t, err)
	values, into := make([]string, len(columns)), make([]any, len(columns))
	for i := range values {
		into[i] = &values[i]
	}
	rows.Next()
	must(t, rows.Scan(into...))
	must(t, rows.Err())
	return values
}

// readersOf selects the threads that send the log to this test's relay.
const readersOf = " FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%' AND DB = DATABASE()"

// tailing is a running Tail.
type tailing struct {
	rings   atomic.Int64
	started chan struct{}
	waiting chan error
	ended   chan error
	stop    func()
}

func startTail(t *testing.T, store *Store, timeout time.Duration) *tailing {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	l := &tailing{started: make(chan struct{}), waiting: make(chan error, 1), ended: make(chan error, 1)}
	var running sync.WaitGroup
	running.Go(func() {
		l.ended <- store.Tail(ctx, storeapi.Tail{
			Bytes: 1, Timeout: timeout, Ring: func() { l.rings.Add(1) },
			Started: func(storeapi.Stream) { close(l.started) },
			Waiting: func(why error) {
				select {
				case l.waiting <- why:
				default:
				}
			},
		})
	})
	l.stop = func() { cancel(); running.Wait() }
	t.Cleanup(l.stop)
	return l
}

// tail returns a Tail that reads the log.
func tail(t *testing.T, store *Store) *tailing {
	t.Helper()
	l := startTail(t, store, storetest.Patience)
	select {
	case <-l.started:
	case err := <-l.waiting:
		t.Fatalf("waits: %v", err)
	case err := <-l.ended:
		t.Fatalf("ended: %v", err)
	}
	return l
}

func receive[T any](t *testing.T, what string, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(storetest.Patience):
		t.Fatalf("%s: not within %v", what, storetest.Patience)
	}
	return value
}

// rung waits until there were n rings since the start, and fails if there were more.
func (l *tailing) rung(t *testing.T, what string, n int64) {
	t.Helper()
	eventually(t, what, func() bool { return l.rings.Load() >= n || len(l.ended) > 0 })
	if len(l.ended) > 0 {
		t.Fatalf("%s: ended: %v", what, <-l.ended)
	}
	if got := l.rings.Load(); got != n {
		t.Fatalf("%s: %d rings so far, want %d", what, got, n)
	}
}

func wantObstacle(t *testing.T, err error, kind, text string) {
	t.Helper()
	if errclass.TroubleOf(err) != kind || !strings.Contains(fmt.Sprint(err, " ", errclass.HintOf(err)), text) {
		t.Fatalf("%v (%s, hint %q), want %s with %q", err, errclass.TroubleOf(err), errclass.HintOf(err), kind, text)
	}
}

// tailingRelay is a relay with read: tail that hardly ever polls.
type tailingRelay struct {
	*relay.Relay
	broker *memory.Broker
}

func startRelay(t *testing.T, store *Store) tailingRelay {
	t.Helper()
	broker := memory.NewBroker(memory.ServerConfig{})
	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "shop", Store: store, Read: spec.ReadTail, PollInterval: time.Hour}},
		Brokers:   map[string]driver.Broker{"default": broker},
		Routes:    []spec.Route{{Topic: "*"}},
	})
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	t.Cleanup(func() { cancel(); must(t, <-ended) })
	return tailingRelay{r, broker}
}

func (r tailingRelay) status(t *testing.T) spec.DatabaseStatus {
	return r.Status(t.Context()).Databases[0]
}

func (r tailingRelay) reads(t *testing.T, text string) {
	t.Helper()
	eventually(t, "read: "+text, func() bool { return strings.Contains(r.status(t).Read, text) })
}

// delivers writes an event, and waits for a wake-up and for the event's settle.
func (r tailingRelay) delivers(t *testing.T, s *setup) {
	t.Helper()
	wakeups, sent := r.status(t).Counts.Wakeups, len(r.broker.Log())
	s.Exec(t, insertEvent)
	eventually(t, "a wake-up and a delivery", func() bool {
		return r.status(t).Counts.Wakeups > wakeups && len(r.broker.Log()) > sent && s.Count(t, "SELECT COUNT(*) FROM {{outbox}}") == 0
	})
}
