//go:build linux

package compare

import (
	"context"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
	"github.com/postrider/postrider/internal/contract/xtime"
)

const (
	// longestLag is the wait for the last event at which a rate no longer counts.
	longestLag = time.Second
	// The writers pause while more events wait than were delivered in the last lookback, or than fewestWaiting.
	lookback      = longestLag / 2
	fewestWaiting = 300
	paceInterval  = 10 * time.Millisecond
	// Debezium's job may be jobSlack times as far behind as its relay.
	jobSlack = 6

	// bulkWriters commit bulkEvents events at a time.
	bulkWriters, bulkEvents = 4, 100
)

// highestRate measures how many events a second the writers, the relay and the clean-up sustain together.
func (r *run) highestRate() {
	r.readyRelays()
	rate, c := r.sustainHighest(writers, func(int) {
		_, _, err := r.transact()
		r.check(err)
	})
	r.figures[report.HighestOfOne] = rate
	r.figures[report.CPUOfOne] = c.serverMicroseconds

	counts := r.database.eventCounts()
	rate, c = r.sustainHighest(bulkWriters, func(writer int) { r.writeBulk(writer, counts) })
	r.figures[report.HighestOfHundred] = rate
	r.figures[report.CPUOfHundred] = c.serverMicroseconds
	if r.db != nil {
		r.figures[report.WALPerEvent] = c.walBytes
	}
}

// writeBulk commits events for accounts that belong to one writer, so that they need no lock.
func (r *run) writeBulk(writer int, counts []int) {
	keys, payloads := make([]string, bulkEvents), make([][]byte, bulkEvents)
	for i := range keys {
		account := writer + bulkWriters*rand.IntN(accounts/bulkWriters)
		counts[account]++
		keys[i], payloads[i] = strconv.Itoa(account), event{Account: account, Nth: counts[account]}.payload()
	}
	r.database.insertEvents(keys, payloads)
	r.written.Add(bulkEvents)
}

// sustainHighest lets the writers commit as fast as the relay follows. The time counts until the broker
// has the last event, and includes the charge for what is left to clean up.
func (r *run) sustainHighest(count int, commit func(writer int)) (perSecond float64, _ cost) {
	m := r.startMeter()
	took := r.writePaced(count, commit)
	c := m.stop()
	return float64(r.written.Load()-m.events) / (took + c.charge).Seconds(), c
}

// writePaced goes on if a stall falls on the end, so that the lag is too long.
func (r *run) writePaced(count int, commit func(writer int)) (took time.Duration) {
	p := &pacer{run: r}
	ctx, stop := context.WithCancel(r.t.Context())
	var pacing sync.WaitGroup
	defer pacing.Wait()
	defer stop()
	pacing.Go(func() { p.keepPace(ctx) })
	stopJob := r.startJob()
	defer stopJob()

	began := time.Now()
	for d := r.highest; time.Since(began) < r.highest+patience; d = r.highest / 10 {
		p.write(d, count, commit)
		stopped := time.Now()
		r.awaitDelivery()
		if time.Since(stopped) < longestLag {
			stopJob() // its last pass counts too
			return time.Since(began)
		}
	}
	r.t.Fatalf("the lag does not fall below %v", longestLag)
	return 0
}

// A pacer holds the writers back while the relay or the clean-up is behind.
type pacer struct {
	*run
	// limit is the number of written events at which the writers pause.
	limit atomic.Int64
}

// write returns after d, and when each writer has committed at least once.
func (p *pacer) write(d time.Duration, count int, commit func(writer int)) {
	ctx, cancel := context.WithTimeout(p.t.Context(), d)
	defer cancel()
	var all sync.WaitGroup
	for writer := range count {
		all.Go(func() {
			for commit(writer); ctx.Err() == nil; {
				if p.written.Load() < p.limit.Load() {
					commit(writer)
				} else {
					xtime.Sleep(ctx, paceInterval)
				}
			}
		})
	}
	all.Wait()
}

func (p *pacer) keepPace(ctx context.Context) {
	type look struct {
		at        time.Time
		delivered int64
	}
	for looks := []look{}; xtime.Sleep(ctx, paceInterval); {
		now := look{time.Now(), p.sink.count()}
		for looks = append(looks, now); now.at.Sub(looks[0].at) > lookback; {
			looks = looks[1:]
		}
		mayWait := max(now.delivered-looks[0].delivered, fewestWaiting)
		limit := now.delivered + mayWait
		if p.c.needsJob {
			limit = min(limit, p.deleted.Load()+jobSlack*max(mayWait, cleanupRows))
		}
		p.limit.Store(limit)
	}
}
