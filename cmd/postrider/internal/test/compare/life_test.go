//go:build linux

package compare

import "github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"

// wholeLife measures the log from the insert of an event until vacuum has removed its last copy.
// The checkpoints stand for the hours in between, after which each changed page is logged whole.
func (r *run) wholeLife() {
	r.exec("CHECKPOINT")
	m := r.startMeter()
	r.releaseBacklog(measuredBacklog)
	r.awaitDelivery()
	if r.c.ours {
		r.await("the outbox to be empty", r.database.isEmpty)
	}
	r.exec("VACUUM")
	r.exec("CHECKPOINT")
	r.expire()
	r.exec("CHECKPOINT")
	r.exec("VACUUM")
	r.figures[report.WALBesideStandby] = m.stop().walBytes
}

// expire removes the delivered events, as each contestant does at the end of their retention.
func (r *run) expire() {
	if r.c.needsJob {
		r.database.deleteEvents(&r.deleted)
		return
	}
	r.keepsHistory = false
	r.replaceRelays()
	r.await("the history to be empty", func() bool { return !r.database.hasHistory() })
}
