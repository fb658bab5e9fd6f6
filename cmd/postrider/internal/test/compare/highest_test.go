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
	// Debezium's job runs every lookback, and may be jobSlack times as far behind as its relay.
	jobSlack = 6

	// bulkWriters commit bulkEvents events at a time.
	bulkWriters, bulkEvents = 4, 100
)

// highestRate measures how many events a second the writers, the relay and the clean-up sustain together.
func (r *run) highestRate() {
	if r.db != nil {
		r.setAutovacuum("on")
		defer r.setAutovacuum("off")
	}
	r.calmRelays()
	r.figures[report.HighestOfOne] = r.sustainHighest(writers, func(int) {
		_, _, err := r.transact(true)
		r.check(err)
	})
	counts := r.database.eventCounts()
	r.figures[report.HighestOfHundred] = r.sustainHighest(bulkWriters, func(writer int) { r.writeBulk(writer, counts) })
	r.database.setEventCounts(counts)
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

// sustainHighest lets the writers commit as fast as the relay follows. If a stall falls on the end, so
// that the lag is too long, they go on. The time counts until the broker has the last event.
func (r *run) sustainHighest(count int, commit func(writer int)) (perSecond float64) {
	p := &pacer{run: r}
	if r.c.deleter == byJob {
		r.database.deleteEvents(&p.deleted)
		p.deleted.Store(r.written.Load())
	}
	ctx, stop := context.WithCancel(r.t.Context())
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	background.Go(func() { p.keepPace(ctx) })
	if r.c.deleter == byJob {
		background.Go(func() { p.keepDeleting(ctx) })
	}
	p.write(r.warm, count, commit)
	r.awaitDelivery()

	before, began, server, relays := r.written.Load(), time.Now(), r.cpu(r.serverPID), r.relaysCPU()
	for d, lag := r.highest, longestLag; lag >= longestLag; d = r.highest / 10 {
		p.write(d, count, commit)
		stopped := time.Now()
		r.awaitDelivery()
		if lag = time.Since(stopped); time.Since(began) > r.highest+patience {
			r.t.Fatalf("the lag does not fall below %v", longestLag)
		}
	}
	events := r.written.Load() - before
	r.t.Logf("%d writers: the server used %v for each event, and the relays %v",
		count, (r.cpu(r.serverPID)-server)/time.Duration(events), (r.relaysCPU()-relays)/time.Duration(events))
	return float64(events) / time.Since(began).Seconds()
}

// A pacer holds the writers back while the relay or the clean-up is behind.
type pacer struct {
	*run
	// limit is the number of written events at which the writers pause.
	limit, deleted atomic.Int64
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
		if p.c.deleter == byJob {
			limit = min(limit, p.deleted.Load()+jobSlack*max(mayWait, cleanupRows))
		}
		p.limit.Store(limit)
	}
}

func (p *pacer) keepDeleting(ctx context.Context) {
	for xtime.Sleep(ctx, lookback) {
		p.database.deleteEvents(&p.deleted)
	}
}
