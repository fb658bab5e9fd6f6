//go:build linux

package compare

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
)

// steady measures the latency and the CPU at a fixed rate.
func (r *run) steady() {
	r.readyRelays()
	m := r.startMeter()
	trips, relayPercent := r.steadyLoad()
	r.figures[report.SteadyCPU] = m.stop().serverMicroseconds
	r.figures[report.RelayCPU] = relayPercent
	r.figures[report.P50] = trips.percentile(50, trip.whole)
	r.figures[report.P99] = trips.percentile(99, trip.whole)
	r.figures[report.ArrivalP99] = trips.percentile(99, trip.sinceArrival)
	r.figures[report.CommitP99] = trips.percentile(99, trip.inCommit)
}

// besideOldSnapshot is the steady load while a reading transaction stays open, as in a backup.
func (r *run) besideOldSnapshot() {
	r.readyRelays()
	tx, err := r.db.BeginTx(r.t.Context(), pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	r.check(err)
	defer tx.Rollback(r.t.Context())
	_, err = tx.Exec(r.t.Context(), "SELECT count(*) FROM account")
	r.check(err)

	m := r.startMeter()
	trips, _ := r.steadyLoad()
	r.check(tx.Rollback(r.t.Context()))
	r.figures[report.SnapshotCPU] = m.stop().serverMicroseconds
	r.figures[report.SnapshotP50] = trips.percentile(50, trip.whole)
	r.figures[report.SnapshotP99] = trips.percentile(99, trip.whole)
}

// steadyLoad writes while a consumer reads. It returns the events that followed the warm-up, and the
// share of a core that the relays used for them.
func (r *run) steadyLoad() (all trips, relayPercent float64) {
	var received sync.Map // event → time.Time
	defer r.sink.read(onlyNew, func(body []byte, _ time.Time) {
		now := time.Now()
		received.LoadOrStore(parse(body), now)
	})()
	defer r.startJob()()
	r.warmUp()
	relays, began := r.relaysCPU(), time.Now()
	sent := r.arrive(r.samples)
	relayPercent = 100 * (r.relaysCPU() - relays).Seconds() / time.Since(began).Seconds()

	for e, t := range sent {
		r.await("the consumer", func() bool {
			at, ok := received.Load(e)
			t.received, _ = at.(time.Time)
			return ok
		})
		all = append(all, t)
	}
	r.t.Logf("the slowest 1%% %s", all.describeSlowest())
	return all, relayPercent
}

// warmUp runs the load for at least r.warm. A new relay of Postrider shares the lanes on trial until
// its first delivery, so the load continues until that is over, for at most longestTrial in all.
func (r *run) warmUp() {
	const step, longestTrial = 500 * time.Millisecond, 15 * time.Second
	eventsIn := func(d time.Duration) int { return int(d.Seconds() * float64(r.rate)) }
	r.arrive(eventsIn(r.warm))
	if r.warm < step || !r.c.ours || r.c.tails { // on MySQL, tail mode leaves the trial out
		return
	}
	for d, settled := r.warm, false; !settled && d < longestTrial; d += step {
		m, err := r.metrics()
		r.check(err)
		settled = m.tried == len(r.relays) && m.owners == 1 && m.lanes == lanes
		r.arrive(eventsIn(step))
	}
}

// arrive starts transactions at random times, whether or not the earlier ones have ended. It
// returns when each event's COMMIT was sent and answered.
func (r *run) arrive(events int) map[event]trip {
	var (
		group  errgroup.Group
		mu     sync.Mutex
		sent   = map[event]trip{}
		random = rand.New(rand.NewPCG(2, 2))
		next   = time.Now()
	)
	for range events {
		arrived := next
		time.Sleep(time.Until(arrived))
		next = next.Add(time.Duration(random.ExpFloat64() * float64(time.Second) / float64(r.rate)))
		group.Go(func() error {
			e, committing, err := r.transact()
			t := trip{arrived: arrived, committing: committing, committed: time.Now()}
			mu.Lock()
			defer mu.Unlock()
			sent[e] = t
			return err
		})
	}
	r.check(group.Wait())
	return sent
}
