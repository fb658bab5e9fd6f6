package judge

import "time"

// Summary describes a destination that fails for some events, and is not down.
type Summary struct {
	// Events were sent in the last minute or two, and Failed of them have failed.
	Events, Failed int
	// AtFault of those use attempts or have used them up, and Crashing others are suspected of crashing the destination.
	AtFault, Crashing int
	// Cause is the last failure.
	Cause error
}

// Summary reports false if no event is failing, or if the destination is down.
func (j *Judge[ID]) Summary(now time.Time) (s Summary, ok bool) {
	if j.Idle(now) || j.State() != Closed {
		return s, false
	}
	this := j.tally.at(now)
	last := j.tally.last
	s.Failed, s.Cause = last.failed+this.failed-this.again, j.tally.cause
	s.Events = last.answered + this.answered + s.Failed
	s.AtFault = last.condemned + this.condemned
	for _, rec := range j.records {
		if rec.score >= provenScore {
			s.AtFault++
		} else if rec.crash.repeated > 1 && rec.score >= 2*crashPoints {
			s.Crashing++
		}
	}
	return s, s.Failed > 0
}

// tally counts events, and not their tries, in the current period and the one before.
type tally struct {
	this, last period
	number     int64 // of the current period
	cause      error
}

type period struct {
	answered, failed int
	condemned        int // the events that were at fault and have used their last attempt
	again            int // the failed events that the period before has counted too
}

const periodSeconds = 60

func (t *tally) at(now time.Time) *period {
	if n := now.Unix() / periodSeconds; n != t.number {
		if t.last = t.this; n != t.number+1 {
			t.last = period{}
		}
		t.this, t.number = period{}, n
	}
	return &t.this
}

// answer counts an event, unless it is counted as failed. rec may be nil.
func (t *tally) answer(rec *record, now time.Time) {
	if p := t.at(now); rec == nil || rec.tallied < t.number-1 {
		p.answered++
	}
}

func (t *tally) fail(rec *record, err error, now time.Time) {
	p := t.at(now)
	if rec.tallied != t.number {
		p.failed++
	}
	if rec.tallied == t.number-1 {
		p.again++
	}
	rec.tallied, t.cause = t.number, err
}
