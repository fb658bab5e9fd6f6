package env

import (
	"cmp"
	"context"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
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
	*Env
	connection *Connection

	progressed time.Time
	// futile says that since then it has done other work, or has waited for other relays.
	futile  bool
	Err     error // the last since then
	refused map[state.EventRef]struct{}
	undated bool // an event without a usable time was delivered since the last count

	counting  bool
	nextCount time.Time
	least     int64 // the fewest pending events that were counted; -1 before the first count
	finished  int64 // the events that had been delivered or dead-lettered then
	Empty     bool  // a count found no pending event
}

const (
	CountEvery = time.Second
	// longestStall is how long a Drain waits, beyond its patience, for slow statements and destinations.
	longestStall = 2 * time.Minute
)

func (p *pass) Begin(e *Env, c *Connection) {
	*p = pass{Env: e, connection: c, progressed: time.Now(), least: -1, refused: map[state.EventRef]struct{}{}}
}

func (p *pass) Progress() { p.progressed, p.futile, p.Err = time.Now(), false, nil }

// patience outlasts the lease of a dead relay, and the slowest publish.
func (p *pass) patience() time.Duration {
	return max(2*p.Cfg.Lease, 4*p.Cfg.PublishTimeout, 10*time.Second)
}

// Published takes the results of a batch.
func (p *pass) Published(items []*state.Item, errs []error) {
	if !p.Loop.Once {
		return
	}
	start, now, progress := p.Loop.Started.Add(p.connection.clockAhead), p.connection.Now(), false
	for i, it := range items {
		if errs[i] != nil && !errclass.Refused(errs[i]) {
			continue
		}
		p.futile = true
		switch row := &it.Row; {
		case row.Created.IsZero() || row.Queued.After(now.Add(time.Minute)):
			p.undated = p.undated || errs[i] == nil
		case row.Created.After(start) || row.Available.After(start):
		case errs[i] == nil:
			progress = true
		default:
			_, again := p.refused[it.EventRef()]
			p.refused[it.EventRef()], progress = struct{}{}, progress || !again
		}
	}
	if progress {
		p.Progress()
	}
}

// AwaitOthers is told that only other relays can deliver what may be left.
func (p *pass) AwaitOthers(now time.Time) {
	p.futile = true
	p.count(now)
}

// Step counts the backlog if there has been no progress for a while.
func (p *pass) Step(now time.Time) {
	if p.Loop.Once && !p.Loop.Stopping && p.Loop.Reached(p.progressed.Add(p.patience()/4), now) {
		p.count(now)
	}
}

func (p *pass) count(now time.Time) {
	reporter, ok := p.DB.Store.(driver.Reporter)
	if !ok || p.counting || !p.Loop.Reached(p.nextCount, now) {
		return
	}
	p.counting = true
	finished := p.Metrics.Finished()
	p.Loop.Statement(eventloop.FetchTimeout, func(ctx context.Context) func() {
		report, err := reporter.Report(ctx)
		return func() {
			p.counting, p.nextCount = false, time.Now().Add(max(CountEvery, time.Since(now)))
			if err == nil { // the count at the end reports an error that lasts
				p.counted(report, finished)
			}
		}
	})
}

func (p *pass) counted(r driver.Report, finished int64) {
	p.Empty = p.Empty || r.PendingEvents == 0 && !r.Estimated
	shrunk := finished > p.finished && 2*(p.least-r.PendingEvents) >= finished-p.finished
	if shrunk || r.Estimated && p.undated { // a count that stops at its bound cannot shrink
		p.Progress()
	}
	if p.undated = false; shrunk || p.least < 0 || r.Estimated && r.PendingEvents < p.least {
		p.least, p.finished = r.PendingEvents, finished
	}
}

// Exhausted reports whether a Drain must give up. err is the current error of the database.
func (p *pass) Exhausted(err error, now time.Time) bool {
	limit := p.patience()
	if p.Err = cmp.Or(err, p.Err); !p.futile && p.Err == nil {
		limit += longestStall
	}
	return p.Loop.Once && p.Loop.Reached(p.progressed.Add(limit), now)
}

// Ending is how a run ended.
type Ending int

const (
	Interrupted Ending = iota // it was stopped, or a Drain failed
	Complete                  // a Drain has seen that nothing more can be sent
	GivenUp                   // only a count tells whether a Drain has left events
)

// FinalReport counts what a Drain has left. It is empty if the store cannot count.
func FinalReport(ctx context.Context, store driver.Store) (driver.Report, error) {
	reporter, ok := store.(driver.Reporter)
	if !ok {
		return driver.Report{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, longestStall)
	defer cancel()
	return reporter.Report(ctx)
}
