package relay

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/stored/selfreport"
)

// tailer starts and ends the tailing of the database's log, and owns the reason why the
// relay polls instead.
//
//	polling ── read: tail, all lanes, no backlog ──► starting ──► tailing
//	   ▲                                                │            │
//	   └──── an error (tried again), read: poll, a lane lost ◄───────┘
//
// Polling continues until the stream is there, and resumes when it is gone. The start waits
// for the end of a backlog, because the server would decode its settles for nothing.
//
// A relay with read: tail says so in its renewals, with the reason if it polls. If all
// relays say so, one gets all lanes and the others stand by. Relays that differ in this setting
// may share the lanes, and then poll.
//
// [ReadAuto] does not ask for all lanes. Such a relay tails while it has them anyway, as it
// does while one relay is enough. Polling beside other relays is then no fallback.
type tailer struct {
	*env
	wanted     *readMode
	membership *membership
	doorbell   *doorbell
	stream     *streamPacer

	cancel   context.CancelCauseFunc // of the running Tail
	up       bool                    // that Tail has started
	caughtUp bool                    // the last fetch was not full
	obstacle error
	retryAt  time.Time
	retries  backoff
}

// readMode is the current value of [Database].Read, which SetRead changes. It is [ReadAuto]
// only if that tails.
type readMode struct{ value atomic.Value }

// set reports whether the mode has changed.
func (m *readMode) set(d Database, read string) (changed bool) {
	if _, tails := d.Store.(DefaultTailer); read == ReadAuto && (!tails || d.Claim == ClaimCompeting) {
		read = ReadPoll
	}
	return m.value.Swap(read) != read
}

func (m *readMode) tails() bool    { return m.optional() || m.value.Load() == ReadTail }
func (m *readMode) optional() bool { return m.value.Load() == ReadAuto }

const (
	// streamShare is the part of the memory budget that a stream may fill on top of it.
	streamShare = 8
	// retrySweeps is the longest wait for another try, in sweep intervals.
	retrySweeps = 5
	// readMark begins the line of a renewal that says how its relay reads.
	readMark = "="
)

// SetRead changes [Database].Read, also while the relay runs: no event is lost, repeated
// or overtaken by that. It fails for an unknown database, and where New would.
func (r *Relay) SetRead(database, read string) error {
	p := r.topology.Load().pump(database)
	if p == nil {
		return fmt.Errorf("no database is named %q", database)
	}
	if err := p.db.canRead(read); err != nil {
		return fmt.Errorf("database %q: read: %w", database, err)
	}
	p.setRead(read)
	return nil
}

// setRead runs outside the loop.
func (p *pump) setRead(read string) {
	if p.read.set(p.db, read) {
		p.log.Info("read changed", "read", read)
		p.loop.call(context.Background(), func() { p.membership.renewSoon() })
	}
}

func (d Database) canRead(read string) error {
	_, tails := d.Store.(Tailer)
	switch {
	case read == ReadPoll, read == ReadAuto:
	case read != ReadTail:
		return fmt.Errorf("%q is not one of poll, tail, auto", read)
	case d.Claim == ClaimCompeting:
		return errors.New("tail needs claim: lanes")
	case !tails && d.Store != nil:
		return errors.New("this store cannot tail a log")
	}
	return nil
}

func (t *tailer) step(now time.Time) {
	switch {
	case !t.enabled() || t.loop.stopping || !t.membership.serves() || t.membership.lanesToFetch() != nil:
		t.end(context.Canceled)
		t.obstacle, t.caughtUp = nil, false
	case t.cancel == nil && t.caughtUp && t.loop.reached(t.retryAt, now):
		t.start()
	}
}

func (t *tailer) enabled() bool { return t.wanted.tails() && !t.loop.once }

// fetched is told whether a fetch left rows behind.
func (t *tailer) fetched(more bool) { t.caughtUp = !more }

func (t *tailer) start() {
	ctx, cancel := context.WithCancelCause(t.share.limit(t.loop.publishCtx))
	t.cancel = cancel
	inLoop := func(do func()) {
		t.loop.send(ctx, func() {
			if ctx.Err() == nil {
				do()
			}
		})
	}
	tail := Tail{
		Bytes: t.share.budget / streamShare, Timeout: t.cfg.Lease, Ring: t.doorbell.ring,
		Waiting: func(why error) { inLoop(func() { t.noteObstacle(why) }) },
		Started: func(s Stream) { inLoop(func() { t.started(s) }) },
	}
	t.loop.spawn(func() func() {
		err := t.db.Store.(Tailer).Tail(ctx, tail)
		return func() {
			t.end(err)
			t.cancel = nil
			if why := context.Cause(ctx); !errors.Is(why, context.Canceled) {
				t.noteObstacle(why)
			}
			t.retryAt = time.Now().Add(t.retries.next())
		}
	})
}

func (t *tailer) started(s Stream) {
	t.up, t.obstacle = true, nil
	t.stream.attach(s)
	t.retries.reset()
	t.metrics.tailStarts.Add(1)
	t.log.Info("tailing", "read", t.state())
	t.membership.renewSoon()
}

// end returns to polling.
func (t *tailer) end(why error) {
	if t.cancel != nil {
		t.cancel(why)
	}
	if t.up {
		t.up = false
		t.stream.attach(nil)
	}
}

func (t *tailer) noteObstacle(err error) {
	if t.obstacle == nil || TroubleOf(t.obstacle) != TroubleOf(err) { // the texts differ in ports and pids
		if !t.expected(err) {
			t.log.Warn("not tailing: polling", "error", safeError(err), hintAttr(HintOf(err)))
		}
		t.membership.renewSoon()
	}
	t.obstacle = err
}

// What the relay itself has in the way of tailing.
var (
	errSharing     = errors.New("relays share the lanes")
	errSharedLanes = Trouble(Hint(errors.New("other relays own lanes"), "give all relays read: tail"), "shared lanes")
	errBacklog     = Trouble(errors.New("a backlog is read first"), "backlog")
	errStarting    = Trouble(errors.New("the tail is starting"), "starting")
)

// fallback returns why a relay that should tail is polling, or nil.
func (t *tailer) fallback() error {
	switch {
	case !t.enabled() || t.up || !t.membership.serves():
		return nil
	case t.membership.lanesToFetch() != nil && t.wanted.optional():
		return errSharing
	case t.membership.lanesToFetch() != nil:
		return errSharedLanes
	case t.obstacle != nil:
		return t.obstacle
	case !t.caughtUp:
		return errBacklog
	}
	return errStarting
}

// expected reports whether polling for this reason is what the configuration asks for.
func (t *tailer) expected(why error) bool {
	return errors.Is(why, errSharing) || t.wanted.optional() && errors.Is(why, ability.ErrPollingOnly)
}

// state is [DatabaseStatus].Read.
func (t *tailer) state() string {
	switch why := t.fallback(); {
	case HintOf(why) != "":
		return "poll: " + safeError(why) + " (hint: " + HintOf(why) + ")"
	case why != nil:
		return "poll: " + safeError(why)
	case !t.enabled():
		return ReadPoll
	case t.stream.source != nil:
		return ReadTail
	case t.up:
		return "tail: wake-up only"
	}
	return "tail: standing by"
}

func (t *tailer) describe(d *DatabaseStatus) {
	d.Read, d.Tailing, d.Wakeup = t.state(), t.up, t.doorbell.state()
	if t.up {
		d.Wakeup = "log"
	}
	if why := t.fallback(); why != nil && !t.expected(why) {
		d.TailFallback = TroubleOf(why)
	}
}

// withRead appends how this relay reads to the lines of a renewal. The line is ASCII, so
// that no database encoding can fail the renewal. It shares the lease's column unreachable,
// because a new column would need a migration.
func withRead(lines []string, state string) []string {
	if state == ReadPoll {
		return lines
	}
	return append(lines, readMark+strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, state))
}

// CutRead takes apart the lines that a relay gave to [Leaser].Renew: the destinations that it
// cannot reach, and how it reads, as [DatabaseStatus].Read says it.
func CutRead(lines []string) (unreachable []string, read string) {
	lines, _ = selfreport.Detach(lines)
	if n := len(lines) - 1; n >= 0 && strings.HasPrefix(lines[n], readMark) {
		return lines[:n], lines[n][len(readMark):]
	}
	return lines, ReadPoll
}
