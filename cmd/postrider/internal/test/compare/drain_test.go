//go:build linux

package compare

import (
	"syscall"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
)

// These are the numbers of a run's backlogs. The first lets a JVM compile its code.
const (
	warmingBacklog  = 1
	measuredBacklog = 2
)

// drain starts the relays on a backlog, and ends the run.
func (r *run) drain() report.Figures {
	emptied := r.deliverBacklog(measuredBacklog)
	r.figures[report.PeakMemory] = r.peakMiB()
	charge := r.removeRest()
	if r.brokerLink != nil {
		r.checkLink()
	}
	r.stopRelays()
	took := r.verify().duration(measuredBacklog, emptied)
	r.figures[report.DrainRate] = float64(r.events) / (took + charge).Seconds()
	return r.figures
}

// deliverBacklog returns when the broker has a new backlog and the outbox is empty. The result is the
// time at which the outbox was.
func (r *run) deliverBacklog(backlog int) (emptied time.Time) {
	before := r.sink.count()
	r.releaseBacklog(backlog)
	if r.c.needsJob { // it starts with the first message, as the drain's clock does
		r.await("the first event to reach the broker", func() bool { return r.sink.count() > before })
		r.database.deleteEvents(&r.deleted)
	} else {
		r.awaitDelivery()
	}
	r.await("the outbox to be empty", func() bool {
		emptied = time.Now() // the query sees the table as of its start, and may pass many dead rows
		return r.database.isEmpty()
	})
	r.awaitDelivery()
	return emptied
}

// releaseBacklog writes a backlog before the relays start, or while they are suspended.
func (r *run) releaseBacklog(backlog int) {
	if r.relays == nil {
		r.writeBacklog(backlog)
		r.startRelays()
		return
	}
	r.signalRelays(syscall.SIGSTOP)
	r.writeBacklog(backlog)
	r.signalRelays(syscall.SIGCONT)
}
