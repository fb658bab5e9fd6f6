//go:build linux

package compare

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/xtime"
)

// Debezium leaves the clean-up to its users. Their job empties the table every jobInterval, on MongoDB
// in ranges of cleanupRows. Debezium reads the log, so the job need not wait for it.
const (
	jobInterval = 500 * time.Millisecond
	cleanupRows = 1000
)

// startJob does nothing for a contestant whose relay deletes the rows.
func (r *run) startJob() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var job sync.WaitGroup
	job.Go(func() {
		for r.c.needsJob && xtime.Sleep(ctx, jobInterval) {
			r.database.deleteEvents(&r.deleted)
		}
	})
	return func() {
		cancel()
		job.Wait()
	}
}

// removeRest returns when the broker has every event, and the database has no trace of one. The result is
// the time that the clean-up after the last delivery would have taken from a machine without idle cores.
func (r *run) removeRest() (charge time.Duration) {
	r.awaitDelivery()
	before := r.cpu(r.serverPID)
	if r.c.needsJob {
		r.database.deleteEvents(&r.deleted)
	}
	r.await("the outbox to be empty", r.database.isEmpty)
	if r.c.ours {
		r.await("the history to expire", func() bool {
			if !r.database.hasHistory() {
				return true
			}
			time.Sleep(250 * time.Millisecond) // because the question costs the server too
			return false
		})
	}
	if r.db != nil {
		r.exec("VACUUM outbox")
	}
	r.awaitQuietServer()
	return (r.cpu(r.serverPID) - before) / time.Duration(runtime.NumCPU())
}

// awaitQuietServer waits for the server's background work, such as MySQL's purge of deleted rows.
func (r *run) awaitQuietServer() {
	const step = 200 * time.Millisecond
	r.await("the server to be quiet", func() bool {
		before := r.cpu(r.serverPID)
		time.Sleep(step)
		return r.cpu(r.serverPID)-before < step/4
	})
}

// A meter counts what a load costs the database, from empty tables to empty tables.
type meter struct {
	r      *run
	events int64
	cpu    time.Duration
	wal    float64
}

// A cost is that of one event, except for charge, which [run.removeRest] explains.
type cost struct {
	serverMicroseconds float64
	walBytes           float64 // only on PostgreSQL
	charge             time.Duration
}

func (r *run) startMeter() meter {
	m := meter{r: r, events: r.written.Load(), cpu: r.cpu(r.serverPID)}
	if r.db != nil {
		m.wal = r.walPosition()
	}
	return m
}

func (m meter) stop() cost {
	c := cost{charge: m.r.removeRest()}
	end := m.r.startMeter()
	events := float64(end.events - m.events)
	c.serverMicroseconds = float64((end.cpu - m.cpu).Microseconds()) / events
	c.walBytes = (end.wal - m.wal) / events
	return c
}
