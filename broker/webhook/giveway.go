package webhook

import (
	"context"
	"fmt"
	"time"
)

// # Requests that give way
//
// The default timeout is longer than a healthy event may wait. So after the least timeout, a request
// gives its slot to a URL of its host that lacks its share, if it probably hangs: its URL has never
// been slow, has answered nothing since, and
//
//   - has answered before, and keeps another request in flight, or
//   - is at a host whose last long request has timed out.
//
// The URL then counts as hanging, and its requests get the whole timeout.

var errGaveWay = fmt.Errorf("no answer: request cancelled early, because other URLs of this host were waiting (setting relay.publish_timeout prevents that): %w", context.DeadlineExceeded)

const giveWayEvery = 250 * time.Millisecond

// mayGiveWay calls giveUp if the turn's request gives way before ctx ends. Call done after the request.
func (t *turn) mayGiveWay(ctx context.Context, least time.Duration, giveUp func()) (done func(came progress, gaveWay bool)) {
	timer := time.AfterFunc(least, func() {
		for !t.givesWay() {
			if !waitFor(ctx, time.Now().Add(giveWayEvery)) {
				return
			}
		}
		giveUp()
	})
	return func(came progress, gaveWay bool) {
		if wasLong := !timer.Stop(); wasLong && !gaveWay {
			t.noteLong(came == replied)
		}
	}
}

func (t *turn) noteLong(answered bool) {
	t.hosts.mu.Lock()
	defer t.hosts.mu.Unlock()
	t.host.timesOut = !answered
	t.slot.receiver.slow = t.slot.receiver.slow || answered
}

// givesWay reports true at most once for each request that waits.
func (t *turn) givesWay() bool {
	t.hosts.mu.Lock()
	defer t.hosts.mu.Unlock()
	if !t.probablyHangs() {
		return false
	}
	beyondShare := t.slot.as == untried && t.host.used[untried]+t.host.used[hanging] > t.host.size/6
	for _, w := range t.host.waiting {
		starves := w.receiver.inFlight == 0 && w.receiver.standing != hanging
		owed := beyondShare && w.receiver.standing == proven
		if (starves || owed) && !w.promised {
			w.promised = true
			return true
		}
	}
	return false
}

func (t *turn) probablyHangs() bool {
	r := t.slot.receiver
	if t.slot.as == hanging || r.slow || r.answered.After(t.slot.began) {
		return false
	}
	return t.host.timesOut || t.slot.as == proven && r.inFlight > 1
}
