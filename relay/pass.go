package relay

import (
	"cmp"
	"context"
	"time"
)

// pass owns the progress of a Drain, and says when one that cannot complete must give up.
//
// Only finite things are progress, so that neither writers nor retries keep a Drain running:
//
//   - the first answer about an event that was due at the start
//   - a backlog that has shrunk by at least half of what was delivered or dead-lettered meanwhile
//
// The second serves tables whose times are missing or wrong. It needs a count, which the pass
// takes only while the first does not occur.
type pass struct {
	*env
	connection *connection

	progressed time.Time
	// futile says that since then it has done other work, or has waited for other relays.
	futile  bool
	err     error // the last since then
	refused map[eventRef]struct{}
	undated bool // an event without a usable time was delivered since the last count

	counting  bool
	nextCount time.Time
	least     int64 // the fewest pending events that were counted; -1 before the first count
	finished  int64 // the events that had been delivered or dead-lettered then
	empty     bool  // a count found no pending event
}

const (
	countEvery = time.Second
	// longestStall is how long a Drain waits, beyond its patience, for slow statements and destinations.
	longestStall = 2 * time.Minute
)

func (p *pass) begin(e *env, c *connection) {
	*p = pass{env: e, connection: c, progressed: time.Now(), least: -1, refused: map[eventRef]struct{}{}}
}

func (p *pass) progress() { p.progressed, p.futile, p.err = time.Now(), false, nil }

// patience outlasts the lease of a dead relay, and the slowest publish.
func (p *pass) patience() time.Duration {
	return max(2*p.cfg.Lease, 4*p.cfg.PublishTimeout, 10*time.Second)
}

// published takes the results of a batch.
func (p *pass) published(items []*item, errs []error) {
	if !p.loop.once {
		return
	}
	start, now, progress := p.loop.started.Add(p.connection.clockAhead), p.connection.now(), false
	for i, it := range items {
		if errs[i] != nil && !refused(errs[i]) {
			continue
		}
		p.futile = true
		switch row := &it.row; {
		case row.Created.IsZero() || row.Queued.After(now.Add(time.Minute)):
			p.undated = p.undated || errs[i] == nil
		case row.Created.After(start) || row.Available.After(start):
		case errs[i] == nil:
			progress = true
		default:
			_, again := p.refused[it.eventRef()]
			p.refused[it.eventRef()], progress = struct{}{}, progress || !again
		}
	}
	if progress {
		p.progress()
	}
}

// awaitOthers is told that only other relays can deliver what may be left.
func (p *pass) awaitOthers(now time.Time) {
	p.futile = true
	p.count(now)
}

// step counts the backlog if there has been no progress for a while.
func (p *pass) step(now time.Time) {
	if p.loop.once && !p.loop.stopping && p.loop.reached(p.progressed.Add(p.patience()/4), now) {
		p.count(now)
	}
}

func (p *pass) count(now time.Time) {
	reporter, ok := p.db.Store.(Reporter)
	if !ok || p.counting || !p.loop.reached(p.nextCount, now) {
		return
	}
	p.counting = true
	finished := p.metrics.finished()
	p.loop.statement(fetchTimeout, func(ctx context.Context) func() {
		report, err := reporter.Report(ctx)
		return func() {
			p.counting, p.nextCount = false, time.Now().Add(max(countEvery, time.Since(now)))
			if err == nil { // the count at the end reports an error that lasts
				p.counted(report, finished)
			}
		}
	})
}

func (p *pass) counted(r Report, finished int64) {
	p.empty = p.empty || r.PendingEvents == 0 && !r.Estimated
	shrunk := finished > p.finished && 2*(p.least-r.PendingEvents) >= finished-p.finished
	if shrunk || r.Estimated && p.undated { // a count that stops at its bound cannot shrink
		p.progress()
	}
	if p.undated = false; shrunk || p.least < 0 || r.Estimated && r.PendingEvents < p.least {
		p.least, p.finished = r.PendingEvents, finished
	}
}

// exhausted reports whether a Drain must give up. err is the current error of the database.
func (p *pass) exhausted(err error, now time.Time) bool {
	limit := p.patience()
	if p.err = cmp.Or(err, p.err); !p.futile && p.err == nil {
		limit += longestStall
	}
	return p.loop.once && p.loop.reached(p.progressed.Add(limit), now)
}
