package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Latency is the time from a writer's commit to the broker's acknowledgement.
type Latency struct {
	Rate      float64 // events a second
	Duration  time.Duration
	Payload   int
	PerCommit int // events of a transaction, at least 1
}

// LatencyResult is what a Latency measured. A nil figure is not available.
type LatencyResult struct {
	P50  float64 `json:"p50_ms"`
	P99  float64 `json:"p99_ms"`
	Max  float64 `json:"max_ms"`
	Rate float64 `json:"rate"`
	// CPU is in percent of one core. CPU and WAL include the work of the writers.
	CPU *float64 `json:"database_cpu_percent"`
	WAL *float64 `json:"wal_bytes_per_event"`
}

// Run writes events at the rate while a relay runs.
func (l Latency) Run(ctx context.Context, e *Env) (LatencyResult, error) {
	var res LatencyResult
	inner, err := e.Broker()
	if err != nil {
		return res, err
	}
	defer inner.Close(ctx) //nolint:errcheck // everything was answered
	if err := e.Tables.Empty(ctx); err != nil {
		return res, err
	}
	m := e.newMeter(ctx)
	watch := &watchedBroker{Broker: inner, acked: map[string]time.Time{}}
	r, stop, err := e.serve(ctx, 24*time.Hour, watch)
	if err != nil {
		return res, err
	}
	if err := e.awaitReady(ctx, r); err != nil {
		return res, errors.Join(err, stop())
	}
	e.Log("writing %.0f events/s for %v", l.Rate, l.Duration)
	before := m.read(ctx)
	began := time.Now()
	committed, err := l.write(ctx, e)
	took := time.Since(began)
	if err == nil {
		err = waitFor(ctx, 10*time.Millisecond, func() (bool, error) { return watch.count() >= len(committed), nil })
	}
	if err := errors.Join(err, stop()); err != nil {
		return res, err
	}
	used := m.since(ctx, before) // a relay that has stopped has recorded every delivery
	res.CPU, res.WAL = m.cpuPercent(used, took), m.walBytes(used, len(committed))
	all := make([]time.Duration, 0, len(committed))
	for id, at := range committed {
		// An event may leave between the server's commit and its answer.
		all = append(all, max(0, watch.acked[id].Sub(at)))
	}
	slices.Sort(all)
	res.P50, res.P99, res.Max = percentile(all, 0.50), percentile(all, 0.99), percentile(all, 1)
	res.Rate = perSecond(len(committed), took)
	return res, e.Tables.Empty(ctx)
}

// One writer waits for the disk at each commit and would not reach a high rate, so there is one
// for each writerRate commits a second.
const (
	writerRate  = 125
	mostWriters = 32
)

// write commits events at the rate, and returns when each commit returned.
func (l Latency) write(ctx context.Context, e *Env) (map[string]time.Time, error) {
	writer, err := e.Writer(0)
	if err != nil {
		return nil, err
	}
	writers, commits := 1, l.Rate/float64(l.PerCommit)
	if pool, ok := e.Tables.(Pool); !ok || !pool.SingleWriter() {
		writers = int(min(max(commits/writerRate, 1), mostWriters))
		defer e.sizePool(writers)()
	}
	var (
		writing   sync.WaitGroup
		mu        sync.Mutex
		committed = map[string]time.Time{}
		errs      = make([]error, writers)
		payload   = filler(l.Payload)
		began     = time.Now()
	)
	for w := range writers {
		writing.Go(func() {
			for i := w; errs[w] == nil && float64(i) < commits*l.Duration.Seconds(); i += writers {
				time.Sleep(time.Until(began.Add(time.Duration(float64(i) / commits * float64(time.Second)))))
				events := make([]outbox.Event, l.PerCommit)
				for j := range events {
					key := fmt.Sprintf("key-%d", (i*l.PerCommit+j)%1000)
					events[j] = outbox.Event{ID: outbox.NewID(), Topic: Topic, Key: key, Type: "bench", Payload: payload}
				}
				errs[w] = commitEvents(ctx, writer, events)
				now := time.Now()
				mu.Lock()
				for _, event := range events {
					committed[event.ID.String()] = now
				}
				mu.Unlock()
			}
		})
	}
	writing.Wait()
	return committed, cmp.Or(errs...)
}

// commitEvents writes events in a transaction of their own.
func commitEvents(ctx context.Context, writer dbapi.Writer, events []outbox.Event) error {
	tx, err := writer.Write(ctx, events...)
	if err != nil {
		return err
	}
	return tx.Commit()
}

// percentile is a percentile of sorted durations, in milliseconds.
func percentile(sorted []time.Duration, p float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	i := min(int(p*float64(len(sorted))), len(sorted)-1)
	return float64(sorted[i].Microseconds()) / 1000
}

// watchedBroker notes when events were accepted.
type watchedBroker struct {
	relay.Broker
	mu    sync.Mutex
	acked map[string]time.Time
}

// Publish implements relay.Broker.
func (w *watchedBroker) Publish(ctx context.Context, events []relay.Event) []error {
	errs := w.Broker.Publish(ctx, events)
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range events {
		if errs[i] == nil {
			w.acked[events[i].Identity] = now
		}
	}
	return errs
}

func (w *watchedBroker) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acked)
}
