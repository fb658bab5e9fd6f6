package dispatch

import (
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/heldkeys"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/publish"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/judge"
)

// ResultHandler applies the results of a batch to its keys, where relays share lanes. A key
// continues, is held, or is dropped from the buffer. The recorder has no state of its own.
type ResultHandler struct {
	*env.Env
	Policy     *publish.Policy
	Breaker    *destinations.Breaker
	Screen     *buffer.Screen
	Membership *membership.Membership
	Buffer     *buffer.Buffer
	Rotation   *buffer.Rotation
	Poller     *poll.Poller
	HeldKeys   *heldkeys.HeldKeys
	Settler    *settle.Settler
	SlowStart  *settle.SlowStart
	Splitting  *branches.Splitting
}

func (r *ResultHandler) record(b *state.Batch, errs []error, took time.Duration) {
	accepted := r.accept(b, errs, took)
	// A broker knows only keys, so it also holds an event behind the same key of another topic.
	// ErrHeld is therefore believed if any event of the batch has really failed.
	explained := slices.ContainsFunc(errs, func(err error) bool { return err != nil && !errors.Is(err, errclass.ErrHeld) })
	for i := 0; i < len(b.Items); { // the items of one key stand together, in order
		q, start := b.Items[i].Queue, i
		var failed []*state.Item
		var first error
		for ; i < len(b.Items) && b.Items[i].Queue == q; i++ {
			if errs[i] == nil {
				continue // also behind a failed event, an accepted one stays accepted
			}
			if failed = append(failed, b.Items[i]); first == nil {
				first = errs[i]
			}
		}
		r.Buffer.Returned(q, i-start)
		switch {
		case first == nil:
			r.Buffer.Advance(q)
		case errclass.Postponed(first) && b.Marked: // it was not in flight after all
			r.HeldKeys.SettleFirst(failed, state.Verdict{Mark: state.LastError(failed[0], failed[0].Row.LastError)})
		case errors.Is(first, branches.ErrReadAgain):
			r.HeldKeys.ReadAgain(failed)
		case errclass.Postponed(first) || explained && errors.Is(first, errclass.ErrHeld):
			r.Poller.FetchSoon()
			r.Buffer.Drop(q, failed)
		case r.SlowStart.Crashed(b, first) && r.Membership.Decides(&failed[0].Row, b.Term):
			r.HeldKeys.SettleFirst(failed, state.Verdict{Mark: settle.AfterCrash(b, failed[0])})
		default:
			r.keyFailed(b, failed, first)
		}
	}
	r.learn(b, errs, accepted, took)
}

// accept passes on the events of a batch that are done with, and returns their number.
func (r *ResultHandler) accept(b *state.Batch, errs []error, took time.Duration) int {
	if b.Sink() != routing.Splits {
		return r.Policy.Accept(b, errs, took, r.Settler.Deliver)
	}
	var gone []*state.Item
	r.Policy.Accept(b, errs, took, func(it *state.Item) { gone = append(gone, it) })
	r.Splitting.Release(gone)
	r.Splitting.Returned(b, errs)
	return len(gone)
}

// learn adapts the next batches of a batch's destinations. A refusal or a prompt failure is an
// answer as much as an acceptance, so keys that fail do not keep the batches small.
func (r *ResultHandler) learn(b *state.Batch, errs []error, accepted int, took time.Duration) {
	answered, tried := accepted, accepted
	for i := 0; i < len(errs) && accepted < len(errs); i++ {
		if err := errs[i]; err != nil && !errclass.Postponed(err) && !errors.Is(err, errclass.ErrHeld) {
			if tried++; errclass.Refused(err) || took < r.Cfg.PublishTimeout/2 {
				answered++
			}
		}
	}
	for _, d := range b.Dests {
		if b.Resolution != nil {
			d.Sizer.Limit(b.Resolution.Most())
		}
		if answered > 0 && d.IsClosed() {
			if b.Sink() == routing.Splits {
				d.Sizer.LearnAtomic(answered, took, r.Cfg.PublishTimeout)
			} else {
				d.Sizer.Learn(answered, min(b.Turns, answered), took, r.Cfg.PublishTimeout)
			}
			r.SlowStart.Answered(d)
		}
		if accepted > 0 && b.Sink() == "" && !r.Loop.Once { // a Drain is done sooner without holds
			d.Flow.Answered(time.Now())
		}
		if tried == 0 && errors.Is(errs[0], errclass.ErrNotSent) {
			r.Breaker.MissedProbe(d)
		}
		if b.Outlet.PerEvent() {
			d.LearnRequest(errs[0], b.Retries > 0, took)
		}
		switch {
		case tried == 0 || b.Retries == 0 || !d.IsClosed():
		case b.Outlet.PerEvent():
			d.Pace.LearnOne(b.Retries, accepted > 0, took)
		default:
			d.Pace.Learn(tried, b.Retries, accepted, took)
		}
		r.Rotation.Add(d)
	}
}

// keyFailed handles the failed events of one key. err is the result of the first. Rows that
// are dropped come back in order with a later fetch.
func (r *ResultHandler) keyFailed(b *state.Batch, failed []*state.Item, err error) {
	head := failed[0]
	decides := r.Membership.Decides(&head.Row, b.Term)
	if !decides && (errclass.Refused(err) || errclass.IsAmbiguous(err)) {
		r.Buffer.Drop(head.Queue, failed)
		return
	}
	switch v, fault := r.Policy.Fail(b, head, err, head.Dest.ReadyKeys() > 0); {
	case !decides && !b.Marked: // a mark could shorten a wait that the new owner has set
		r.Buffer.Drop(head.Queue, failed)
	case v.Death != nil, fault == judge.Outage && publish.WorthNoting(head, err):
		r.HeldKeys.SettleFirst(failed, v)
	case fault != judge.Outage:
		r.HeldKeys.Hold(failed, v.Mark)
	case b.Marked: // remove the crash marker
		r.HeldKeys.SettleFirst(failed, state.Verdict{Mark: state.LastError(head, errclass.CauseOf(err))})
	default:
		r.Buffer.Drop(head.Queue, failed)
	}
}

// recordStopped holds or buries the first rows of keys that the screen has stopped. The expired
// rows at the front of a key become dead letters together.
func (r *ResultHandler) recordStopped() {
	screen, expired := r.Screen, 0
	for _, q := range r.Buffer.TakeStopped() {
		if q.Ready || q.Sending > 0 || len(q.Waiting) == 0 {
			continue
		}
		if !screen.Stops(q.Waiting[0]) { // the database's clock has stepped back
			r.Buffer.Advance(q)
			continue
		}
		rows := r.Buffer.Cut(q, 0)
		for ; len(rows) > 1 && screen.Expired(rows[0]) && screen.Expired(rows[1]); rows = rows[1:] {
			r.Settler.Add(rows[0], screen.Verdict(rows[0]), nil)
			expired++
		}
		if screen.Expired(rows[0]) {
			expired++
		}
		if v := screen.Verdict(rows[0]); v.Death != nil {
			r.HeldKeys.SettleFirst(rows, v)
		} else {
			r.HeldKeys.Hold(rows, v.Mark)
		}
	}
	screen.LogExpired(expired)
}
