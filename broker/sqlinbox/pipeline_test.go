package sqlinbox_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// obeying makes a shard run the statements in an event's header, and refuse the key "taken" at the commit.
const obeying = `
CREATE FUNCTION %[1]s.obey() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE coalesce(NEW.headers->>'run', 'SELECT');
    RETURN NEW;
END $$;
CREATE TRIGGER obey BEFORE INSERT ON %[1]s.applied FOR EACH ROW EXECUTE FUNCTION %[1]s.obey();
ALTER TABLE %[1]s.applied ADD CONSTRAINT taken EXCLUDE (key WITH =) WHERE (key = 'taken') DEFERRABLE INITIALLY DEFERRED;`

// distantShard is a shard behind a round trip of 10 ms.
type distantShard struct {
	*shard
	t      *testing.T
	proxy  *testenv.FaultProxy
	broker *sqlinbox.Broker
}

func newDistantShard(t *testing.T) *distantShard {
	pg := testenv.Postgres(t)
	database := pg.Database(t)
	d := &distantShard{shard: newShard(t, pg, database), t: t, proxy: testenv.Proxy(t, pg.Addr())}
	pg.Exec(t, database, fmt.Sprintf(obeying, d.schema))
	d.proxy.SetDelay(5 * time.Millisecond)
	d.broker = newBroker(t, d.config(sqlinbox.Config{URL: "sql+" + d.proxy.URL(t, d.relay), MaxConns: 3}))
	testutil.Must(t, publishOne(t, d.broker, event("0")))
	return d
}

// send makes one pipeline of the events "1", "2" and so on, each of which runs a statement.
func (d *distantShard) send(timeout time.Duration, statements ...string) []chan error {
	events := make([]relay.Event, len(statements))
	for i, statement := range statements {
		events[i] = event(strconv.Itoa(i + 1))
		events[i].Key, events[i].Headers = events[i].Identity, map[string]string{"run": statement}
	}
	return d.broker.PublishTogether(d.callContext(timeout), events)
}

func (d *distantShard) callContext(timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(brokerapi.WithCall(d.t.Context(), brokerapi.Call{RequestTimeout: timeout}), 2*adaptertest.Patience)
	d.t.Cleanup(cancel)
	return ctx
}

// session runs statements on a connection that stays open.
func (d *distantShard) session(statements string) *sql.Conn {
	conn, err := d.db.Conn(d.t.Context())
	testutil.Must(d.t, err)
	d.t.Cleanup(func() { _ = conn.Close() })
	d.exec(conn, statements)
	return conn
}

func (d *distantShard) exec(conn *sql.Conn, statements string) {
	d.t.Helper()
	_, err := conn.ExecContext(d.t.Context(), statements)
	testutil.Must(d.t, err)
}

func (d *distantShard) awaitWaiter(lock int) {
	adaptertest.WaitFor(d.t, "a session that waits for a lock", func() (waits bool) {
		testutil.Must(d.t, d.db.QueryRowContext(d.t.Context(), `SELECT count(*) > 0 FROM pg_locks l JOIN pg_database d ON d.oid = l.database
			WHERE datname = current_database() AND locktype = 'advisory' AND objid = $1 AND NOT granted`, lock).Scan(&waits))
		return waits
	})
}

func (d *distantShard) wantAccepted(results ...chan error) {
	d.t.Helper()
	for _, result := range results {
		testutil.Must(d.t, <-result)
	}
}

// wantInTheEnd checks what was applied once the server has worked through the pipeline.
func (d *distantShard) wantInTheEnd(want ...string) {
	d.t.Helper()
	d.broker.AwaitPipelines()
	var got []string
	for _, r := range d.read(d.t)[1:] {
		got = append(got, r.ID)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		d.t.Errorf("events %v were applied, want %v", got, want)
	}
}

const (
	nothing   = "SELECT"
	takeLock1 = "SELECT pg_advisory_xact_lock(1)"
	holdLock1 = "SELECT pg_advisory_lock(1)"
	unlockAll = "SELECT pg_advisory_unlock_all()"
)

func TestPipeline_EachEventHasItsOwnTransaction(t *testing.T) {
	t.Parallel()
	d := newDistantShard(t)
	const refusedByCommit = "INSERT INTO applied (key) VALUES ('taken'), ('taken')"
	results := d.send(adaptertest.Patience, nothing, "SELECT 1/0", nothing, refusedByCommit, nothing, "SELECT missing()", nothing)
	d.wantAccepted(results[0], results[2], results[4], results[6])
	if refused, atCommit, broken := <-results[1], <-results[3], <-results[5]; !relay.IsRejected(refused) || !relay.IsRejected(atCommit) || !relay.IsUnavailable(broken) {
		t.Errorf("got %v; %v; %v. Want two rejections and an outage", refused, atCommit, broken)
	}
	d.wantInTheEnd("1", "3", "5", "7")
}

func TestPipeline_ASlowEventDelaysNoOther(t *testing.T) {
	t.Parallel()
	d := newDistantShard(t)
	holder := d.session(holdLock1)
	results := d.send(adaptertest.Patience, nothing, takeLock1, nothing, nothing)
	d.wantAccepted(results[0], results[2], results[3])
	d.exec(holder, unlockAll)
	d.wantAccepted(results[1])
	d.wantInTheEnd("1", "2", "3", "4")
}

// The relay may give a refused event up, and go on with its key. The copy that has waited behind
// a slow event must not be applied after that.
func TestPipeline_AnEventThatHasLeftIsNotAppliedLater(t *testing.T) {
	t.Parallel()
	d := newDistantShard(t)
	holder := d.session(holdLock1)
	results := d.send(adaptertest.Patience, takeLock1, "SELECT 1 / count(*) FROM applied WHERE identity = '1'")
	if err := <-results[1]; !relay.IsRejected(err) {
		t.Fatalf("got %v, want a rejection", err)
	}
	d.exec(holder, unlockAll)
	d.wantAccepted(results[0])
	d.wantInTheEnd("1")
}

func TestPipeline_ATimeoutFailsOnlyItsEvent(t *testing.T) {
	t.Parallel()
	d := newDistantShard(t)
	d.session(holdLock1)
	results := d.send(4*time.Second, nothing, takeLock1, nothing)
	d.wantAccepted(results[0], results[2])
	if err := <-results[1]; !errors.Is(err, context.DeadlineExceeded) || !unknown(err) {
		t.Errorf("got %v, want a timeout", err)
	}
	d.wantInTheEnd("1", "3")
	if places := d.broker.Places(""); places != d.broker.Concurrency() {
		t.Errorf("%d places after a timeout, want one for each connection", places)
	}
}

func TestPipeline_ADeadlockFailsOnlyItsVictim(t *testing.T) {
	t.Parallel()
	d := newDistantShard(t)
	gate, rival := d.session("SELECT pg_advisory_lock(3)"), d.session("SET deadlock_timeout = '1h'; SELECT pg_advisory_lock(2)")
	results := d.send(adaptertest.Patience, nothing, takeLock1+", pg_advisory_xact_lock(3), pg_advisory_xact_lock(2)", nothing)
	d.awaitWaiter(3)
	rivalDone := make(chan error, 1)
	go func() {
		_, err := rival.ExecContext(t.Context(), holdLock1+"; "+unlockAll)
		rivalDone <- err
	}()
	d.awaitWaiter(1)
	d.exec(gate, unlockAll)
	d.wantAccepted(results[0], results[2], rivalDone)
	if err := <-results[1]; err == nil || !unknown(err) {
		t.Errorf("got %v, want an error that is retried", err)
	}
	d.wantInTheEnd("1", "3")
}

func TestPipeline_AnEventThatEndsItsSessionFailsAlone(t *testing.T) {
	t.Parallel()
	d := newDistantShard(t)
	results := d.send(adaptertest.Patience, nothing, "SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(60)", nothing, nothing)
	d.wantAccepted(results[0], results[2], results[3])
	if err := <-results[1]; err == nil || relay.IsRejected(err) {
		t.Errorf("got %v, want an error that is retried", err)
	}
	d.wantInTheEnd("1", "3", "4")
}

func TestPipeline_ABrokenConnectionFailsTheEventWhoseTurnItWas(t *testing.T) {
	t.Parallel()
	d := newDistantShard(t)
	holder := d.session(holdLock1)
	results := d.send(adaptertest.Patience, takeLock1, nothing, nothing)
	d.awaitWaiter(1)
	d.proxy.Cut()
	if err := <-results[0]; err == nil || !unknown(err) {
		t.Errorf("got %v, want an error that leaves the outcome open", err)
	}
	d.exec(holder, unlockAll)
	for i, result := range results[1:] {
		if err := <-result; err != nil { // it had left already, and the cut has met its own connection
			if relay.IsRejected(err) || relay.IsPermanent(err) {
				t.Errorf("got %v, want an error that is retried", err)
			}
			testutil.Must(t, publishOne(t, d.broker, event(strconv.Itoa(i+2))))
		}
	}
	testutil.Must(t, publishOne(t, d.broker, event("1")))
	d.wantInTheEnd("1", "2", "3")
}

func TestPipeline_ChangesNothingOnAnotherServer(t *testing.T) {
	t.Parallel()
	d := newDistantShard(t)
	ctx := brokerapi.WithCall(d.callContext(adaptertest.Patience), brokerapi.Call{Site: "another", RequestTimeout: adaptertest.Patience})
	for _, result := range d.broker.PublishTogether(ctx, []relay.Event{event("1"), event("2")}) {
		if err := <-result; !errors.Is(err, relay.ErrOtherSite) {
			t.Errorf("got %v, want ErrOtherSite", err)
		}
	}
	d.wantInTheEnd()
}

func TestPipeline_AStrictFunctionGetsNoEvent(t *testing.T) {
	t.Parallel()
	d := newDistantShard(t)
	d.session(fmt.Sprintf("ALTER FUNCTION %s.apply_event STRICT", d.schema))
	d.proxy.Refuse() // a failure ends the last verdict
	publish := func() error {
		return d.broker.Publish(d.callContext(adaptertest.Patience), []relay.Event{event("1")})[0]
	}
	if publish() == nil {
		t.Fatal("an event was accepted without a connection")
	}
	d.proxy.Resume()
	for range 2 * d.broker.Concurrency() { // each call returns its turn
		if err := publish(); !relay.IsUnavailable(err) || !strings.Contains(err.Error(), "STRICT") {
			t.Fatalf("got %v, want an outage that names the cause", err)
		}
	}
	d.wantInTheEnd()
}

// DEALLOCATE stands in for a pooler that passes for the server.
func TestPipeline_ALostStatementFailsNoEvent(t *testing.T) {
	t.Parallel()
	d := newDistantShard(t)
	d.wantAccepted(d.send(adaptertest.Patience, "DEALLOCATE ALL", nothing, nothing)...)
	d.wantInTheEnd("1", "2", "3")
}

// relayInOrder has a relay apply the events of many keys, and checks that each key's come once and in order.
func relayInOrder(t *testing.T, s *shard, b relay.Broker, keys, events int) {
	t.Helper()
	db := memory.New(memory.Config{})
	for i := range events {
		db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: strconv.Itoa(i % keys)}, Payload: []byte(strconv.Itoa(i))})
	}
	before := len(s.read(t))
	adaptertest.RunRelay(t, db, b, adaptertest.PatientConfig(relay.Route{}))
	adaptertest.WaitFor(t, "all events", func() bool { return len(db.Pending()) == 0 })
	applied, seen := s.read(t)[before:], make([]int, keys)
	for _, r := range applied {
		n, err := strconv.Atoi(string(r.Payload))
		testutil.Must(t, err)
		if n/keys != seen[n%keys] {
			t.Fatalf("event %d was applied after %d of its key", n, seen[n%keys])
		}
		seen[n%keys]++
	}
	if len(applied) != events {
		t.Errorf("%d events applied, want %d", len(applied), events)
	}
}

func TestRelay_KeysShareRoundTripsAtADistance(t *testing.T) {
	t.Parallel()
	const keys, events = 100, 1000
	d := newDistantShard(t)
	relayInOrder(t, d.shard, d.broker, keys, events)
	if n := d.proxy.RoundTrips(); n > events/2 {
		t.Errorf("%d round trips for %d events", n, events)
	}
}

func TestPostgres_PreparesOnlyWithoutAPooler(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	database := pg.Database(t)
	pooler := testenv.PgBouncer(t, pg, testenv.PgBouncerConfig{PoolSize: 2})
	for name, prepared := range map[string]int{"direct": 1, "pooled": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShard(t, pg, database)
			pg.Exec(t, database, fmt.Sprintf(`ALTER TABLE %[1]s.applied ADD prepared bigint;
				CREATE FUNCTION %[1]s.prepared() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM pg_prepared_statements';
				ALTER TABLE %[1]s.applied ALTER prepared SET DEFAULT %[1]s.prepared()`, s.schema))
			url, addr := s.relay, pg.Addr()
			if name == "pooled" {
				url, addr = pooler.URL(s.relay), pooler.Addr()
			}
			proxy := testenv.Proxy(t, addr)
			proxy.SetDelay(time.Millisecond)
			relayInOrder(t, s, newBroker(t, s.config(sqlinbox.Config{URL: "sql+" + proxy.URL(t, url)})), 50, 300)
			var others int
			testutil.Must(t, s.db.QueryRowContext(t.Context(), fmt.Sprintf("SELECT count(*) FROM %s.applied WHERE prepared <> %d", s.schema, prepared)).Scan(&others))
			if others > 0 {
				t.Errorf("the sessions of %d events did not have %d prepared statements", others, prepared)
			}
		})
	}
}
