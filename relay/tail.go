package relay

import (
	"slices"
	"time"
)

// # Between stream and table
//
// With read: tail, rows come in two ways, one read at a time: by a fetch, or out of the
// stream of the database's log. A fetch is always right. Two rules make the stream so.
//
// Not twice, and not too early: the store looks each row of the stream up by its id. So
// a read of the stream tells of one snapshot, as a fetch does, and passes through the
// same view (fetch.go). What a fetch brought first is in flight here or gone.
//
// Not past an earlier row of its key: the stream is read only while the pump is in step,
// which means that every row that a fetch could bring is still ahead in the stream.
//
//	             a fetch, sent after the last gap, left nothing behind
//	out of step ───────────────────────────────────────────────────────► in step
//	a ring: fetch ◄───────────────────── a gap ───────────────── a ring: read the stream
//
// A gap is whatever may leave a row in the table alone:
//
//	the stream began, overflowed or failed      Tailed.Gap, an error
//	rows were forgotten, or a key was closed    touch
//	rows of a reply were not taken              take
//	a topic is no longer left out               leaveOut
//
// A needless gap costs one fetch. A backlog needs no mode of its own: its fetches are
// full, so the pump is out of step until it is gone.
//
// In step, a fetch is sent every sweep_interval, for what the log does not tell. If it
// finds rows the stream may be late, and fetches go on at the pace of polling until the
// stream is first again.
type streamer struct {
	stream  Stream // nil: there is none, or it only rings
	inStep  bool
	gaps    int
	leftOut []string // the topics that the last read left out, sorted

	askAt     time.Time // when the stream is read without a ring; zero: not
	waits     int       // reads in a row that met a transaction which was not visible
	gapOpen   bool      // the last read said that its gap cannot be closed yet
	hadTurn   bool      // the last read was of the stream
	lastRead  time.Time
	pollUntil time.Time // a fetch was ahead of the stream
	nextScan  time.Time // of a fetch that does without floors
}

const (
	// gatherRows is the rate a second from which reads are gatherTime apart, so that each
	// brings several rows. Below it no timer is in the way of an event: the shortest takes
	// about a millisecond.
	gatherRows = 1500
	gatherTime = time.Millisecond
	// scanRest is how many times longer than a fetch without floors the wait for the next
	// one is, while floors are needed.
	scanRest = 10
)

// gap notes that the table may have a row that neither memory nor the stream has.
func (p *pump) gap() {
	p.tail.gaps++
	if p.tail.inStep {
		p.tail.inStep = false
		p.nextFetch = minTime(p.nextFetch, time.Now().Add(firstDelay))
	}
}

// leaveOut returns the topics that the next read leaves out.
func (p *pump) leaveOut() []string {
	topics := p.without()
	slices.Sort(topics)
	if !slices.Equal(topics, p.tail.leftOut) {
		p.gap()
	}
	p.tail.leftOut = topics
	return topics
}

// stepRead starts the next read while the log is tailed, if it is time.
func (p *pump) stepRead(now time.Time, rows int, bytes int64) {
	t := &p.tail
	p.asleep = false // the log rings: the writers need not
	at := p.nextRead(now)
	if now.Before(at) {
		p.wakeBy(at)
		return
	}
	q := FetchQuery{Skip: p.inFlight(), Without: p.leaveOut(), Rows: rows, Bytes: bytes}
	if p.ringing {
		p.delay = 0 // should a fetch not see the row yet, the next follows soon
	}
	p.ringing, t.lastRead = false, now
	if t.hadTurn = p.streamsNext(now); t.hadTurn {
		p.readStream(q, now)
		return
	}
	if t.stream == nil {
		p.peek(&q, now)
	}
	// A fetch with floors may miss a topic, so it does not bring the pump in step.
	if t.stream == nil || t.inStep || !t.caughtUp || now.Before(t.nextScan) {
		p.floor.apply(&q, now)
	}
	p.again = false
	p.view = p.ask(q, now, func() { p.view = nil })
}

// nextRead is when the stream or the table has to be read.
func (p *pump) nextRead(now time.Time) time.Time {
	t := &p.tail
	switch {
	case p.again:
		return now
	case t.failing: // rings must not undo the back-off
		return p.nextFetch
	case p.ringing && p.lastSecond(now) >= gatherRows:
		return t.lastRead.Add(gatherTime)
	case p.ringing:
		return now
	case t.inStep && !t.askAt.IsZero():
		return minTime(t.askAt, p.nextFetch)
	}
	return p.nextFetch
}

// streamsNext reports whether the next read is of the stream. While fetches are due all the
// time the two take turns, or the stream could never be first again.
func (p *pump) streamsNext(now time.Time) bool {
	t := &p.tail
	if !t.inStep || p.again || t.gapOpen && now.Before(t.askAt) {
		return false
	}
	return !t.hadTurn || now.Before(p.nextFetch)
}

func (p *pump) readStream(q FetchQuery, now time.Time) {
	v := p.newView(q, now)
	p.view = v
	stream, history := p.tail.stream, p.history
	p.spawn(func() func() {
		ctx, cancel := p.withTimeout(fetchTimeout)
		defer cancel()
		r, err := stream.Next(ctx, q.Rows, q.Bytes)
		return func() {
			if p.history != history {
				return
			}
			p.view = nil
			switch {
			case p.tail.stream != stream: // it has ended, which was a gap
			case err != nil:
				p.endTail(err)
			default:
				p.streamed(v, r)
			}
		}
	})
}

// streamed takes in what the stream gave.
func (p *pump) streamed(v *view, r Tailed) {
	t, now := &p.tail, time.Now()
	if !r.Now.IsZero() {
		p.setPaused(r.Paused)
	}
	r.Rows, r.Closed = slices.DeleteFunc(r.Rows, v.leavesOut), slices.DeleteFunc(r.Closed, v.leavesOut)
	taken, _ := p.take(v, r.Fetched)
	if due := now.Add(r.Next); r.Next > 0 && (p.dueAt.IsZero() || due.Before(p.dueAt)) {
		p.dueAt, p.nextFetch = due, minTime(p.nextFetch, due)
	}
	if taken > 0 {
		p.tailed.Add(int64(taken))
		p.countArrivals(taken, now)
		p.noteDue(v, true, now)
		t.pollUntil = time.Time{}
		p.restUntilSweep(now)
	}
	if r.Gap {
		p.gap()
		p.again = true
	}
	t.gapOpen, t.askAt = r.Gap && r.Waiting, time.Time{}
	if r.Waiting { // the first time at once: a commit is visible microseconds after it was logged
		t.askAt = now.Add(min(firstDelay<<min(t.waits, 20)-firstDelay, p.db.PollInterval))
		t.waits++
	} else {
		t.waits = 0
	}
	if r.More {
		t.askAt = now
	}
}

// leavesOut reports whether a fetch would have left a row out.
func (v *view) leavesOut(r Row) bool {
	_, inFlight := slices.BinarySearchFunc(v.query.Skip, r.ID, RowID.compare)
	_, paused := slices.BinarySearch(v.query.Without, r.Topic)
	return inFlight || paused
}

// swept sees what a fetch means for the stream.
func (p *pump) swept(v *view, f Fetched, taken int, now time.Time) {
	t := &p.tail
	t.caughtUp = !f.More
	if t.stream == nil {
		return
	}
	if f.More {
		p.gap()
	}
	if v.query.Floors == nil {
		t.inStep = v.gaps == t.gaps
		t.nextScan = now.Add(scanRest * now.Sub(v.sent))
	}
	if taken > 0 {
		t.pollUntil = now.Add(p.db.PollInterval)
	}
	if t.askAt.IsZero() { // the fetch may have answered a ring for a row that it could not see
		t.askAt = now
	}
	p.wholeFetch = now
	p.restUntilSweep(now)
}

// restUntilSweep puts the next fetch off, if the stream can be relied on until then.
func (p *pump) restUntilSweep(now time.Time) {
	if !p.tail.inStep || now.Before(p.tail.pollUntil) {
		return
	}
	p.nextFetch = p.wholeFetch.Add(p.db.SweepInterval)
	if !p.dueAt.IsZero() {
		p.nextFetch = minTime(p.nextFetch, p.dueAt)
	}
}
