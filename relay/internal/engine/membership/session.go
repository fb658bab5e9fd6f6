package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/liveness"
)

// sessionWatch owns the calls of an [storeapi.Attender]: before each renewal, and often in between while
// the outbox has other relays. Each call restores this relay's own attendance and checks theirs.
//
// A broken connection ends the attendance of a live relay too. If its connections break again and
// again, peers can miss it at every look. So it renews its lease after each break, because a new
// heartbeat makes the peers count its absence from the start.
//
// Some set-ups hide a live relay's attendance from its peers, such as a cluster whose nodes each
// have their own locks. The peers would evict that relay again and again. So a relay that is
// evicted before its lease has expired stops attending for a while, twice as long each time.
//
// With competing claims no relay attends, because row locks end with their session anyway.
type sessionWatch struct {
	*env.Env
	lease    time.Duration
	attender storeapi.Attender // nil if the store is none
	detector *liveness.Detector

	next     time.Time
	failing  bool
	broke    bool      // a connection has broken, and no renewal was asked for yet
	noticed  int       // the database failures so far
	reassure time.Time // the earliest time of the next renewal for a break
	restEnds time.Time
	rests    backoff.Backoff
}

const (
	watchEvery    = 250 * time.Millisecond
	attendTimeout = 2 * time.Second
)

func newSessionWatch(e *env.Env, cfg Settings, attender storeapi.Attender, d *liveness.Detector) *sessionWatch {
	if cfg.competes() {
		attender = nil
	}
	return &sessionWatch{Env: e, lease: cfg.Lease, attender: attender, detector: d, rests: backoff.Backoff{Base: 6 * cfg.Lease, Cap: 24 * time.Hour}}
}

func (w *sessionWatch) enabled(now time.Time) bool {
	return w.attender != nil && !now.Before(w.restEnds)
}

// due reports whether a call is due between two renewals. The first member is this relay.
func (w *sessionWatch) due(members []driver.Member, now time.Time) bool {
	watched := len(members) > 1 && slices.ContainsFunc(members, attends)
	return w.enabled(now) && watched && w.Loop.Reached(w.next, now)
}

// interrupted reports that a renewal is due because peers may be missing this relay. A store may
// replace all its connections when one breaks, so any database failure counts as a break. The
// cause may have broken the peers' connections too, so their absence counts for nothing then.
func (w *sessionWatch) interrupted(members []driver.Member, now time.Time) bool {
	if w.noticed != w.Health.Failures() {
		w.noticed = w.Health.Failures()
		w.failed(now)
	}
	if !w.broke || !w.Loop.Reached(w.reassure, now) {
		return false
	}
	w.broke, w.reassure = false, now.Add(watchEvery)
	return w.enabled(now) && len(members) > 1 && members[0].Attends
}

// failed is told of a database failure of this relay.
func (w *sessionWatch) failed(now time.Time) {
	w.broke = true
	w.detector.Blinded(now)
}

func attends(m driver.Member) bool { return m.Attends }

// prepare returns one call, which may run outside the loop. The loop must run the call's
// result, which reports whether the detector wants to look at the lease rows.
func (w *sessionWatch) prepare(members []driver.Member, now time.Time) func(context.Context, driver.Fence) (result func() (news bool)) {
	if !w.enabled(now) {
		return func(context.Context, driver.Fence) func() bool { return func() bool { return false } }
	}
	var watched []driver.Member
	for _, m := range members[min(1, len(members)):] {
		if m.Attends {
			watched = append(watched, m)
		}
	}
	if len(members) > 0 { // otherwise the others are not known yet, and are watched as soon as they are
		w.next = now.Add(watchEvery)
	}
	attender := w.attender
	return func(ctx context.Context, fence driver.Fence) func() bool {
		ctx, cancel := context.WithTimeout(ctx, min(w.lease/liveness.RenewalsPerLease, attendTimeout))
		defer cancel()
		absent, err := attender.Attend(ctx, fence, watched)
		if err != nil && ctx.Err() != nil {
			err = ctx.Err()
		}
		return func() bool { return w.returned(watched, absent, err, now) }
	}
}

func (w *sessionWatch) returned(watched []driver.Member, absent []string, err error, sent time.Time) (news bool) {
	err = w.Loop.Timeouts().LeaseReturned(sent, err)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		w.attender = nil
	case errors.Is(err, context.DeadlineExceeded): // such calls would keep the renewals waiting
		w.detector.Blinded(sent)
		w.restEnds = instant.Later(w.restEnds, sent.Add(w.lease))
	case err != nil:
		w.detector.Blinded(sent)
		if !w.failing {
			w.broke = true
			w.next = sent // a new connection is needed before the peers give up
		}
	default:
		news = w.detector.Watched(allVitals(watched), absent, sent)
	}
	w.failing = err != nil
	return news
}

// evictedEarly is told that peers have evicted this relay while it attended and its lease was good.
func (w *sessionWatch) evictedEarly(now time.Time) {
	if now.Sub(w.restEnds) > w.rests.Base { // a set-up that hides sessions shows right after a rest
		w.rests.Reset()
	}
	rest := w.rests.Next()
	w.restEnds = now.Add(rest)
	w.Log.Warn("another relay missed this relay's database session: takeovers wait for the lease", "for", rest.Round(time.Second))
}
