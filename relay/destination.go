package relay

import "github.com/postrider/postrider/relay/internal/admit"

// destination is a failure domain: a subject, a queue or a URL of one broker. The router
// creates it. Each of its embedded parts belongs to one component.
type destination struct {
	id         string // its key in router.destinations
	name       string
	brokerName string
	outlet     *outlet
	lastTopic  *topic // the last topic that was routed to it
	dynamic    bool   // its topic has other destinations too, so a fetch cannot exclude it
	fixed      bool   // it is the only destination of a known topic

	backlog             // the buffer's
	circuit             // the breaker's
	load     admit.Load // the dispatcher's
	solos    int        // the dispatcher's: the batches in flight that hold one suspect
	ramp     ramp       // the slow start's
	inTurn   bool       // the rotation's: it is in outlet.waiting
	evicted  bool       // the evictor's: it counts as paused until a batch returns
	sizer    admit.Sizer
	pace     admit.RetryPace
	evidence evidence
}

func (d *destination) fullName() string { return d.brokerName + "/" + d.name }

// idle reports whether nothing is known about a destination that must be remembered.
func (d *destination) idle() bool {
	return d.load.Batches == 0 && d.queued == 0 && !d.inTurn && !d.evicted && d.state == circuitClosed && len(d.suspects) == 0
}

// unproven reports whether a destination has not answered yet, or not since it failed.
func (d *destination) unproven() bool { return d.state != circuitClosed || d.sizer.Size() == 0 }
