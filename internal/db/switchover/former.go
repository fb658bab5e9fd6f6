package switchover

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
)

// formerServer watches the outbox of a server that was left.
//
// After a planned switchover, that server often replicates from the new one, and its outbox is a
// copy of the live one. The evidence is a heartbeat that relays wrote on the new server after the
// move. From then on only the events count that it has beyond the new server's. The lag makes that
// number vary, so the least one counts, and the watch ends when it is 0.
//
// A member of the same cluster that has handed over all its commits leaves nothing behind. It is
// still watched until it follows, because a clone of a cluster can pass for a member.
type formerServer struct {
	witness
	told           driver.Switchover
	moved, changed time.Time
	held           int64 // the last count, if it was not reported
	handedOver     bool

	// lookAtNew reads the outbox on the new server.
	lookAtNew func(context.Context, Outbox) (sight, bool)
	firstBeat string   // on the new server; it may be from before the move
	beats     []string // the latest others that were seen there
	oldBeat   string   // on the old server, once no relay wrote there any more
	following time.Time
	excess    int64
}

const (
	// followWithin is how long a read-only server gets to prove that it follows the new one, and a
	// following one to catch up, before its events are reported.
	followWithin = 20 * time.Second
	// keptBeats bounds the lag at which a replica is recognized.
	keptBeats = 64
)

func newFormerServer(from witness, to Server, look func(context.Context, string, Outbox) (sight, bool)) formerServer {
	told := driver.Switchover{From: from.Name, To: to.Name}
	if from.Name == to.Name {
		told.From, told.To = from.Name+" ("+from.ID+")", to.Name+" ("+to.ID+")"
	}
	return formerServer{
		witness: from, told: told, moved: time.Now(), changed: time.Now(), excess: math.MaxInt64,
		lookAtNew: func(ctx context.Context, o Outbox) (sight, bool) { return look(ctx, to.ID, o) },
	}
}

// announce describes the move, with the first count.
func (f *formerServer) announce(ctx context.Context, o Outbox) driver.Switchover {
	if o.Pending == "" {
		f.close()
	} else {
		f.told.Left = f.count(ctx, o)
	}
	if f.handedOver {
		f.told.Left = max(f.told.Left, 0)
	}
	news := f.told
	news.Moved = true
	return news
}

// recount returns news if the count has changed. The end of the old server is none, unless it
// leaves a count that was held back.
func (f *formerServer) recount(ctx context.Context, o Outbox) driver.Switchover {
	if n := f.count(ctx, o); n >= 0 && n != f.told.Left {
		f.told.Left, f.changed = n, time.Now()
		return f.told
	}
	if time.Since(f.changed) > watchFor {
		f.close()
	}
	return driver.Switchover{}
}

// count returns the events that are left, as far as they are to be reported, or -1 if the server
// gives no count.
func (f *formerServer) count(ctx context.Context, o Outbox) int64 {
	old, held := f.look(ctx, o), f.held
	f.held = 0
	if old.pending < 0 && held > 0 {
		return held
	}
	nothingToProve := old.pending == 0 && f.firstBeat != "" && !f.handedOver
	if old.beat == "" || nothingToProve {
		return old.pending
	}
	if f.handedOver && f.receivesBeats(old) {
		f.close()
		return 0
	}
	if current, ok := f.lookAtNew(ctx, o); ok {
		f.compare(old, current)
	}
	switch follows := !f.following.IsZero(); {
	case follows && (f.excess == 0 || f.handedOver):
		f.close()
		return 0
	case follows && time.Since(f.following) >= followWithin:
		return f.excess
	case follows:
		return f.told.Left
	case f.handedOver && time.Since(f.moved) < followWithin:
		return f.told.Left
	case !old.writable && time.Since(f.moved) < followWithin:
		f.held = old.pending
		return f.told.Left
	}
	return old.pending
}

// receivesBeats reports whether heartbeats arrive on the old server although the relays have left it.
// A member that lags may never show the very beat that was seen on the new server.
func (f *formerServer) receivesBeats(old sight) bool {
	relaysHaveLeft := !old.writable || time.Since(f.moved) >= 2*Interval
	if f.oldBeat == "" && relaysHaveLeft {
		f.oldBeat = old.beat
	}
	return f.oldBeat != "" && old.beat != f.oldBeat
}

func (f *formerServer) compare(old, current sight) {
	if f.firstBeat == "" {
		f.firstBeat = current.beat
	}
	if current.beat != f.firstBeat {
		f.beats = append(f.beats[max(len(f.beats)+1-keptBeats, 0):], current.beat)
	}
	if f.following.IsZero() && slices.Contains(f.beats, old.beat) {
		f.following = time.Now()
	}
	if !f.following.IsZero() {
		f.excess = min(f.excess, max(old.pending-current.pending, 0))
	}
}
