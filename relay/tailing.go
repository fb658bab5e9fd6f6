package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// # When the log is tailed
//
//	polling ── read: tail, all lanes, no backlog ──► starting ──► tailing
//	   ▲                                                │            │
//	   └──── an error (tried again), read: poll, a lane lost ◄───────┘
//
// Polling goes on until the stream is there and from the moment that it is gone. The start
// waits for the end of a backlog, whose settling the server would decode for nothing.
//
// A relay with read: tail says so with its renewals, and why it polls if it does. Where all
// relays say so, one gets all lanes and the others stand by. It takes all of them, since
// each computes the shares by itself: while they differ in read, they share and poll.
type tailing struct {
	streamer
	cancel   context.CancelCauseFunc // of the Tail that runs
	up       bool                    // it has started
	caughtUp bool                    // the last fetch was not full
	failing  bool                    // the last fetch failed
	obstacle error
	retryAt  time.Time
	retries  backoff
}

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
	i := slices.IndexFunc(r.pumps, func(p *pump) bool { return p.db.Name == database })
	if i < 0 {
		return fmt.Errorf("no database is named %q", database)
	}
	p := r.pumps[i]
	if err := p.db.canRead(read); err != nil {
		return fmt.Errorf("database %q: read: %w", database, err)
	}
	if tail := read == ReadTail; p.wantsTail.Swap(tail) != tail {
		p.log.Info("read changed", "read", read)
		p.ask1(context.Background(), p.announceRead)
	}
	return nil
}

func (d Database) canRead(read string) error {
	_, tails := d.Store.(Tailer)
	switch {
	case read == ReadPoll:
	case read != ReadTail:
		return fmt.Errorf("%q is not one of poll, tail", read)
	case d.Claim == ClaimCompeting:
		return errors.New("tail needs claim: lanes")
	case !tails && d.Store != nil:
		return errors.New("this store cannot tail a log")
	}
	return nil
}

func (p *pump) stepTail(now time.Time) {
	t := &p.tail
	switch {
	case !p.wantsTail.Load() || p.once || p.stopping || !p.serves() || p.lanesToFetch() != nil:
		p.endTail(context.Canceled)
		t.obstacle, t.caughtUp = nil, false
	case t.cancel != nil || !t.caughtUp:
	case now.Before(t.retryAt):
		p.wakeBy(t.retryAt)
	default:
		p.startTail()
	}
}

func (p *pump) startTail() {
	ctx, cancel := context.WithCancelCause(p.callsCtx)
	p.tail.cancel = cancel
	tell := func(do func()) {
		p.tell(ctx, func() {
			if ctx.Err() == nil {
				do()
			}
		})
	}
	bell := p.bell
	tail := Tail{
		Bytes: p.budget / streamShare, Timeout: 2 * p.r.cfg.Lease,
		Waiting: func(why error) { tell(func() { p.noteObstacle(why) }) },
		Started: func(s Stream) { tell(func() { p.tailStarted(s) }) },
		Ring: func() {
			select {
			case bell <- struct{}{}:
			default: // a ring is waiting already
			}
		},
	}
	p.spawn(func() func() {
		err := p.store.(Tailer).Tail(ctx, tail)
		return func() {
			p.endTail(err)
			p.tail.cancel = nil
			if why := context.Cause(ctx); !errors.Is(why, context.Canceled) {
				p.noteObstacle(why)
			}
			p.tail.retryAt = time.Now().Add(p.tail.retries.next())
		}
	})
}

func (p *pump) initTail() {
	p.tail = tailing{retries: backoff{base: 100 * time.Millisecond, cap: retrySweeps * p.db.SweepInterval}}
}

func (p *pump) tailStarted(s Stream) {
	p.setStream(s, true)
	p.tail.obstacle = nil
	p.tail.retries.reset()
	p.tailStarts.Add(1)
	p.log.Info("tailing", "read", p.readState())
	p.announceRead()
}

// endTail goes back to polling.
func (p *pump) endTail(why error) {
	if p.tail.cancel != nil {
		p.tail.cancel(why)
	}
	if p.tail.up {
		p.setStream(nil, false)
	}
}

// setStream begins out of step: what was known of one stream says nothing of the next.
func (p *pump) setStream(s Stream, up bool) {
	p.tail.streamer = streamer{stream: s, gaps: p.tail.gaps + 1}
	p.tail.up, p.again = up, true
}

func (p *pump) noteObstacle(err error) {
	if was := p.tail.obstacle; was == nil || TroubleOf(was) != TroubleOf(err) { // texts differ in ports and pids
		p.log.Warn("not tailing: polling", "error", safeError(err), hintAttr(HintOf(err)))
		p.announceRead()
	}
	p.tail.obstacle = err
}

// announceRead brings the next renewal forward.
func (p *pump) announceRead() { p.nextRenew = time.Now() }

// What the relay itself has in the way of tailing.
var (
	errSharedLanes = Trouble(Hint(errors.New("other relays own lanes"), "give all relays read: tail"), "shared lanes")
	errBacklog     = Trouble(errors.New("a backlog is read first"), "backlog")
	errStarting    = Trouble(errors.New("the tail is starting"), "starting")
)

// fallback is why a relay polls that should tail; nil if it does not.
func (p *pump) fallback() error {
	switch t := &p.tail; {
	case !p.wantsTail.Load() || p.once || t.up || !p.serves():
		return nil
	case p.lanesToFetch() != nil:
		return errSharedLanes
	case t.obstacle != nil:
		return t.obstacle
	case !t.caughtUp:
		return errBacklog
	}
	return errStarting
}

// readState is DatabaseStatus.Read.
func (p *pump) readState() string {
	switch why := p.fallback(); {
	case HintOf(why) != "":
		return "poll: " + safeError(why) + " (hint: " + HintOf(why) + ")"
	case why != nil:
		return "poll: " + safeError(why)
	case !p.wantsTail.Load() || p.once:
		return ReadPoll
	case p.tail.stream != nil:
		return ReadTail
	case p.tail.up:
		return "tail: wake-up only"
	}
	return "tail: standing by"
}

// withRead adds to the lines of a renewal how this relay reads, in ASCII: no encoding of a
// database may fail a renewal.
func (p *pump) withRead(lines []string) []string {
	state := p.readState()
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
	if n := len(lines) - 1; n >= 0 && strings.HasPrefix(lines[n], readMark) {
		return lines[:n], lines[n][len(readMark):]
	}
	return lines, ReadPoll
}

// mostActive is how many relays may own lanes; 0 is all.
func (p *pump) mostActive(members []Member) int {
	if slices.ContainsFunc(members, func(m Member) bool { return m.Read == ReadPoll && m.Beat > 0 }) { // else it has not said yet
		return p.r.cfg.Active
	}
	return 1
}
