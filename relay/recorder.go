package relay

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// recorder applies the results of a batch to its keys, where relays share lanes. A key
// continues, is held, or is dropped from the buffer. The recorder has no state of its own.
type recorder struct {
	*env
	judge      *judge
	membership *membership
	buffer     *buffer
	rotation   *rotation
	poller     *poller
	heldKeys   *heldKeys
	settler    *settler
}

func (r *recorder) record(b *batch, errs []error, took time.Duration) {
	accepted := r.judge.accept(b, errs, took, r.settler.deliver)
	for _, d := range b.dests {
		if b.resolution != nil {
			d.sizer.limit(b.resolution.most())
		}
		if accepted == len(b.items) {
			d.sizer.learn(accepted, b.turns, took, r.cfg.PublishTimeout)
		}
	}
	// A broker knows only keys, so it also holds an event behind the same key of another topic.
	// ErrHeld is therefore believed if any event of the batch has really failed.
	explained := slices.ContainsFunc(errs, func(err error) bool { return err != nil && !errors.Is(err, ErrHeld) })
	for i := 0; i < len(b.items); { // the items of one key stand together, in order
		q, start := b.items[i].queue, i
		var failed []*item
		var first error
		for ; i < len(b.items) && b.items[i].queue == q; i++ {
			if errs[i] == nil {
				continue // also behind a failed event, an accepted one stays accepted
			}
			if failed = append(failed, b.items[i]); first == nil {
				first = errs[i]
			}
		}
		r.buffer.returned(q, i-start)
		switch {
		case first == nil:
			r.buffer.advance(q)
		case errors.Is(first, errNoRoom) || explained && errors.Is(first, ErrHeld):
			r.poller.fetchSoon()
			r.buffer.drop(q, failed)
		default:
			r.keyFailed(b, failed, first)
		}
	}
	for _, d := range b.dests {
		r.rotation.add(d)
	}
}

// keyFailed handles the failed events of one key. err is the result of the first. Rows that
// are dropped come back in order with a later fetch.
func (r *recorder) keyFailed(b *batch, failed []*item, err error) {
	head := failed[0]
	if refused(err) && b.term != r.membership.term { // the lease was lost: the lane's new owner decides
		r.buffer.drop(head.queue, failed)
		return
	}
	if errors.Is(err, errPanic) {
		r.judge.breaker.isolate(head.dest, head.suspectKey())
	}
	switch v, atFault := r.judge.fail(b, head, err); {
	case v.death != nil:
		r.heldKeys.deadLetter(failed, v.death)
	case atFault:
		r.heldKeys.hold(failed, v.mark)
	default:
		if head.alone { // remove the crash marker
			r.settler.mark(nil, lastError(head, safeError(err)), nil)
		}
		r.buffer.drop(head.queue, failed)
	}
}

// blockSuspect blocks an event that was alone in flight during several crashes.
func (r *recorder) blockSuspect(it *item, crashes int) {
	m := lastError(it, fmt.Sprintf("suspect: alone in flight when a relay died, %d times", crashes))
	m.Held = HeldBlocked
	r.heldKeys.hold([]*item{it}, m)
	r.log.Warn("key blocked: suspect", "topic", it.row.Topic, "key", r.safeKey(it.row.Key.Key), "event", it.row.EventID,
		"crashes", crashes, "hint", `this event was alone in flight at each of these crashes: look at it, then "postrider retry" or "postrider skip" with its --id or --key`)
}
