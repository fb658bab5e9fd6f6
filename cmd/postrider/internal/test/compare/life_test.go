//go:build linux

package compare

import "github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"

// besideStandby starts the standby first, so that the migration and the relays see it.
func besideStandby(c contestant) contestant {
	create := c.create
	c.name, c.phases = c.name+"-standby", []phase{life}
	c.create = func(r *run) {
		r.pg.Standby(r.t)
		create(r)
	}
	return c
}

// wholeLife measures the log from the insert of an event until vacuum has removed its last copy.
// The checkpoints stand for the hours in between, after which each changed page is logged whole.
func (r *run) wholeLife() {
	start := r.walPosition()
	r.deliverBacklog(1)
	if r.c.ours {
		r.await("the outbox to be empty", r.database.isEmpty)
	}
	r.exec("VACUUM")
	r.exec("CHECKPOINT")
	r.expire()
	r.exec("CHECKPOINT")
	r.exec("VACUUM")
	r.figures[report.WALOverLife] = (r.walPosition() - start) / float64(r.events)
}

// expire removes the delivered events, as each contestant does at the end of their retention.
func (r *run) expire() {
	if !r.c.ours {
		r.cleanUp()
		return
	}
	r.replaceRelays("POSTRIDER_DATABASES__0__RETENTION=0s")
	r.await("the history to be empty", func() bool { return ask[bool](r, "SELECT NOT EXISTS (SELECT FROM outbox_delivered)") })
}
