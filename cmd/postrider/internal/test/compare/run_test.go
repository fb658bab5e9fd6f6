//go:build linux

package compare

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/errgroup"

	"github.com/postrider/postrider/cmd/postrider/internal/bench/sqlbench"
	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
	"github.com/postrider/postrider/internal/test/testutil"
)

// patience is the longest wait for a relay or a broker.
const patience = 5 * time.Minute

// A run is one contestant in one round.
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
	brokerLink                 *link // nil except at a distance

	written atomic.Int64 // committed events
	figures report.Figures
	relays  []*process // nil while none runs
}

// measure plays the phases of a contestant, and checks what it has delivered.
func (s *stage) measure(t *testing.T, c contestant) report.Figures {
	r := s.newRun(t, c)
	var counted int
	var emptied time.Time
	switch {
	case c.plays(drain):
		counted, emptied = r.drain()
	case c.plays(distance):
		counted = r.drainAtADistance()
	case c.plays(life):
		r.wholeLife()
	case c.jvm:
		r.deliverBacklog(1) // so that it compiles its code
	}
	if c.plays(steady) {
		r.database.analyze()
		r.calmRelays()
		maps.Copy(r.figures, r.steadyLoad(s.warm, s.steady))
	}
	if c.plays(sustained) {
		r.sustainedLoad()
		r.database.analyze()
	}
	if c.plays(saturation) {
		r.calmRelays()
		r.saturation()
	}
	if c.plays(highest) {
		r.highestRate()
	}
	r.stopRelays()
	delivered := r.verify()
	if c.plays(distance) {
		r.figures[report.DistantRate] = delivered.rate(counted, s.events, time.Time{})
	}
	if c.plays(drain) {
		r.figures[report.DrainRate] = delivered.rate(counted, s.events, time.Time{})
		if c.deleter != unmeasured {
			r.figures[report.CleanRate] = delivered.rate(counted, s.events, emptied)
		}
	}
	return r.figures
}

func (s *stage) newRun(t *testing.T, c contestant) *run {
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
		r.sink = newStream(t, s.nats, r.topic, c.plays(distance))
	}
	r.relayDatabase, r.relayBroker = r.url, r.sink.url()
	if c.plays(distance) {
		r.moveAway()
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

// catchUp waits until the broker has every event, and then for up to five seconds until the
// database has finished recording that.
func (r *run) catchUp() {
	r.awaitDelivery()
	const step = 200 * time.Millisecond
	for range 25 {
		before := r.cpu(r.serverPID)
		if time.Sleep(step); r.cpu(r.serverPID)-before < step/4 {
			return
		}
	}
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

// steadyLoad measures the CPU and the latency while a consumer reads.
func (r *run) steadyLoad(warm, measured time.Duration) report.Figures {
	got := report.Figures{}
	var received sync.Map // event → time.Time
	defer r.sink.read(onlyNew, func(body []byte, _ time.Time) {
		now := time.Now()
		received.LoadOrStore(parse(body), now)
	})()
	r.warmUp(warm)
	before, err := r.metrics()
	r.check(err)
	database, relays, began := r.cpu(r.serverPID), r.relaysCPU(), time.Now()
	sent := r.arrive(measured)
	took := time.Since(began).Seconds()
	got[report.DatabaseCPU] = 100 * (r.cpu(r.serverPID) - database).Seconds() / took
	got[report.RelayCPU] = 100 * (r.relaysCPU() - relays).Seconds() / took
	after, err := r.metrics()
	if r.check(err); r.c.ours {
		got[report.Delivering] = float64(after.owners)
	}
	if after.fetches > before.fetches {
		got[report.FetchTime] = 1000 * (after.fetchSeconds - before.fetchSeconds) / (after.fetches - before.fetches)
	}

	var trips []trip
	for e, t := range sent {
		r.await("the consumer", func() bool {
			at, ok := received.Load(e)
			t.received, _ = at.(time.Time)
			return ok
		})
		trips = append(trips, t)
	}
	slices.SortFunc(trips, byLatency)
	slowest := trips[len(trips)*99/100:]
	got[report.P50], got[report.P99] = trips[len(trips)/2].milliseconds(), slowest[0].milliseconds()
	r.t.Logf("the slowest 1%% %s", describeTrips(slowest))
	return got
}

// warmUp runs the load for at least d. A new relay of Postrider shares the lanes on trial until
// its first delivery, so the load continues until that is over, for at most longestTrial in all.
func (r *run) warmUp(d time.Duration) {
	const step, longestTrial = 500 * time.Millisecond, 15 * time.Second
	r.arrive(d)
	if d < step || !r.c.ours || r.c.tails { // on MySQL, tail mode leaves the trial out
		return
	}
	for settled := false; !settled && d < longestTrial; d += step {
		m, err := r.metrics()
		r.check(err)
		settled = m.tried == len(r.relays) && m.owners == 1 && m.lanes == lanes
		r.arrive(step)
	}
}

// arrive starts transactions at random times, whether or not the earlier ones have ended. It
// returns when each event's COMMIT was sent and answered.
func (r *run) arrive(d time.Duration) map[event]trip {
	var (
		group  errgroup.Group
		mu     sync.Mutex
		sent   = map[event]trip{}
		random = rand.New(rand.NewPCG(2, 2))
		began  = time.Now()
	)
	for at := time.Duration(0); at < d; at += time.Duration(random.ExpFloat64() * float64(time.Second) / float64(r.rateOn(r.c.database))) {
		time.Sleep(time.Until(began.Add(at)))
		group.Go(func() error {
			e, committing, err := r.transact(true)
			t := trip{committing: committing, committed: time.Now()}
			mu.Lock()
			defer mu.Unlock()
			sent[e] = t
			return err
		})
	}
	r.check(group.Wait())
	return sent
}

// saturation compares the writers with events and a relay to the same writers with neither.
func (r *run) saturation() {
	r.commitFor(r.warm, true)
	r.catchUp()
	start := r.walPosition()
	commits, rate := r.commitFor(r.saturate, true)
	// A relay that falls behind leaves the writers more CPU than it could in the long run.
	r.figures[report.Behind] = 100 * float64(r.written.Load()-r.sink.count()) / commits
	r.catchUp()
	logged := r.walPosition() - start
	r.stopRelays()

	start = r.walPosition()
	bareCommits, bareRate := r.commitFor(r.saturate, false)
	r.figures[report.BusinessRatio] = rate / bareRate
	r.figures[report.WALPerEvent] = logged/commits - (r.walPosition()-start)/bareCommits
}

// commitFor lets every writer commit as fast as it can, and at least once.
func (r *run) commitFor(d time.Duration, withEvent bool) (commits, perSecond float64) {
	var group errgroup.Group
	var count atomic.Int64
	began := time.Now()
	for range writers {
		group.Go(func() error {
			for {
				_, _, err := r.transact(withEvent)
				if count.Add(1); err != nil || time.Since(began) >= d {
					return err
				}
			}
		})
	}
	r.check(group.Wait())
	return float64(count.Load()), float64(count.Load()) / time.Since(began).Seconds()
}
