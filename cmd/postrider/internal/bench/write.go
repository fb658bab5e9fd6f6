package bench

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/relay"
)

// Write is what a relay costs the writers.
type Write struct {
	Writers  int
	Duration time.Duration
	Payload  int
	// Business makes each transaction update an account and insert an order.
	Business bool
}

// WriteResult is what a Write measured. A nil figure is not available.
type WriteResult struct {
	// Plain, Without and With are commits a second. Plain does not touch the outbox: it is
	// an insert into a table like the outbox without its indexes and its doorbell, or the
	// business transaction without an event.
	Plain   float64 `json:"commits_per_second_plain_table"`
	Without float64 `json:"commits_per_second_without_relay"`
	With    float64 `json:"commits_per_second_with_relay"`
	// Ratio divides With by Without, and RatioToPlain divides it by Plain.
	Ratio        float64 `json:"ratio"`
	RatioToPlain float64 `json:"ratio_to_plain"`

	PlainCPU   *float64 `json:"database_cpu_us_per_commit_plain_table"`
	WithoutCPU *float64 `json:"database_cpu_us_per_commit_without_relay"`
	WithCPU    *float64 `json:"database_cpu_us_per_commit_with_relay"`

	PlainWAL   *float64 `json:"wal_bytes_per_commit_plain_table"`
	WithoutWAL *float64 `json:"wal_bytes_per_commit_without_relay"`
	WithWAL    *float64 `json:"wal_bytes_per_commit_with_relay"`
	// EventWAL is the log that writing and delivering one event takes: WithWAL, less the
	// share of the business transaction if there is one.
	EventWAL *float64 `json:"wal_bytes_per_event"`
}

// Application is implemented by tables that can run an application's transactions.
type Application interface {
	// Workload creates the application's tables. business is [Write].Business.
	Workload(ctx context.Context, business bool, topic string, payload []byte) (dbapi.Workload, error)
}

// A Transaction is the nth commit of one writer.
type Transaction func(ctx context.Context, writer, n int) error

const writeRounds = 3

// A turn is one period in which the writers commit, or the sum of one such period of each round.
type turn struct {
	commits   int
	perSecond float64 // of a sum, the mean
	used      usage
	// behind says that the relay did not deliver all events, so used is too low.
	behind bool
}

func (t *turn) add(round turn) {
	t.commits += round.commits
	t.perSecond += round.perSecond / writeRounds
	t.used.cpuSeconds += round.used.cpuSeconds
	t.used.walBytes += round.used.walBytes
	t.behind = t.behind || round.behind
}

// Run lets writers commit in turns: without the outbox, with one event a transaction and
// no relay, and with one event and a relay.
func (w Write) Run(ctx context.Context, e *Env) (WriteResult, error) {
	app, ok := e.Tables.(Application)
	if !ok {
		return WriteResult{}, errors.New(`this kind of database does not support "bench write"`)
	}
	broker, err := e.Broker()
	if err != nil {
		return WriteResult{}, err
	}
	defer broker.Close(ctx) //nolint:errcheck // everything was answered
	load, err := app.Workload(ctx, w.Business, Topic, filler(w.Payload))
	if err != nil {
		return WriteResult{}, err
	}
	defer load.Drop()
	defer e.sizePool(w.Writers)()
	m := e.newMeter(ctx)
	var plain, without, with turn
	for range writeRounds {
		var turns [3]turn
		for i, run := range []func() (turn, error){
			func() (turn, error) { return w.alone(ctx, m, load.Plain) },
			func() (turn, error) { return w.alone(ctx, m, load.WithEvent) },
			func() (turn, error) { return w.relayed(ctx, e, m, load.WithEvent, broker) },
		} {
			if turns[i], err = run(); err == nil {
				err = e.Tables.Empty(ctx)
			}
			if err != nil {
				return WriteResult{}, err
			}
		}
		e.Log("plain %.0f, without a relay %.0f, with one %.0f commits/s", turns[0].perSecond, turns[1].perSecond, turns[2].perSecond)
		plain.add(turns[0])
		without.add(turns[1])
		with.add(turns[2])
	}
	return w.result(m, plain, without, with), nil
}

func (w Write) result(m *meter, plain, without, with turn) WriteResult {
	res := WriteResult{
		Plain: plain.perSecond, Without: without.perSecond, With: with.perSecond,
		Ratio: with.perSecond / without.perSecond, RatioToPlain: with.perSecond / plain.perSecond,
		PlainCPU: m.cpuMicros(plain.used, plain.commits), WithoutCPU: m.cpuMicros(without.used, without.commits),
		PlainWAL: m.walBytes(plain.used, plain.commits), WithoutWAL: m.walBytes(without.used, without.commits),
	}
	if with.behind {
		m.log("the cost with a relay is not available: the relay did not catch up with the writers; try fewer --writers")
		return res
	}
	res.WithCPU, res.WithWAL = m.cpuMicros(with.used, with.commits), m.walBytes(with.used, with.commits)
	if !w.Business {
		res.EventWAL = res.WithWAL
	} else if res.WithWAL != nil && res.PlainWAL != nil {
		res.EventWAL = new(*res.WithWAL - *res.PlainWAL)
	}
	return res
}

// alone is a turn without a relay.
func (w Write) alone(ctx context.Context, m *meter, commit Transaction) (turn, error) {
	before := m.read(ctx)
	t, err := w.commits(ctx, commit)
	t.used = m.since(ctx, before)
	return t, err
}

// relayed is a turn with a relay. Its usage includes the events that the relay delivers after
// the writers have stopped: a relay that falls behind must not look cheap.
func (w Write) relayed(ctx context.Context, e *Env, m *meter, commit Transaction, broker relay.Broker) (turn, error) {
	r, stop, err := e.serve(ctx, 24*time.Hour, broker)
	if err != nil {
		return turn{}, err
	}
	if err := e.awaitReady(ctx, r); err != nil {
		return turn{}, errors.Join(err, stop())
	}
	before := m.read(ctx)
	t, err := w.commits(ctx, commit)
	if err == nil && (m.cpu != nil || m.wal != nil) {
		limit := time.Now().Add(max(w.Duration, 30*time.Second))
		err = waitFor(ctx, 10*time.Millisecond, func() (bool, error) {
			t.behind = r.Delivered() < int64(t.commits)
			return !t.behind || time.Now().After(limit), nil
		})
	}
	err = errors.Join(err, stop())
	t.used = m.since(ctx, before)
	return t, err
}

// commits lets all writers commit for one turn.
func (w Write) commits(ctx context.Context, commit Transaction) (turn, error) {
	d := w.Duration / writeRounds
	ctx, cancel := context.WithTimeout(ctx, d+time.Minute)
	defer cancel()
	var (
		wg    sync.WaitGroup
		count atomic.Int64
		first atomic.Pointer[error]
	)
	began := time.Now()
	for i := range w.Writers {
		wg.Go(func() {
			// Each writer commits at least once, so that no ratio divides by 0.
			for n := 0; (n == 0 || time.Since(began) < d) && first.Load() == nil; n++ {
				if err := commit(ctx, i, n); err != nil {
					first.CompareAndSwap(nil, &err)
					return
				}
				count.Add(1)
			}
		})
	}
	wg.Wait()
	if err := first.Load(); err != nil {
		return turn{}, *err
	}
	n := int(count.Load())
	return turn{commits: n, perSecond: perSecond(n, time.Since(began))}, nil
}
