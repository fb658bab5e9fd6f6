package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/internal/liveness"
)

// attendance owns the calls of an [Attender]: before each renewal, and often in between while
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
type attendance struct {
	*env
	attender Attender // nil if the store is none
	detector *liveness.Detector

	next     time.Time
	failing  bool
	broke    bool      // a connection has broken, and no renewal was asked for yet
	noticed  int       // the database failures so far
	reassure time.Time // the earliest time of the next renewal for a break
	restEnds time.Time
	rests    backoff
}

const (
	watchEvery    = 250 * time.Millisecond
	attendTimeout = 2 * time.Second
)

func newAttendance(e *env, d *liveness.Detector) *attendance {
	attender, _ := e.db.Store.(Attender)
	if e.db.Claim == ClaimCompeting {
		attender = nil
	}
	return &attendance{env: e, attender: attender, detector: d, rests: backoff{base: 6 * e.cfg.Lease, cap: 24 * time.Hour}}
}

func (a *attendance) enabled(now time.Time) bool { return a.attender != nil && !now.Before(a.restEnds) }

// due reports whether a call is due between two renewals. The first member is this relay.
func (a *attendance) due(members []Member, now time.Time) bool {
	return a.enabled(now) && len(members) > 1 && slices.ContainsFunc(members, attends) && a.loop.reached(a.next, now)
}

// interrupted reports that a renewal is due because peers may be missing this relay. A store may
// replace all its connections when one breaks, so any database failure counts as a break. The
// cause may have broken the peers' connections too, so their absence counts for nothing then.
func (a *attendance) interrupted(members []Member, now time.Time) bool {
	if a.noticed != a.health.failures {
		a.noticed = a.health.failures
		a.failed(now)
	}
	if !a.broke || !a.loop.reached(a.reassure, now) {
		return false
	}
	a.broke, a.reassure = false, now.Add(watchEvery)
	return a.enabled(now) && len(members) > 1 && members[0].Attends
}

// failed is told of a database failure of this relay.
func (a *attendance) failed(now time.Time) {
	a.broke = true
	a.detector.Blinded(now)
}

func attends(m Member) bool { return m.Attends }

// prepare returns one call, which may run outside the loop. The loop must run the call's
// result, which reports whether the detector wants to look at the lease rows.
func (a *attendance) prepare(members []Member, now time.Time) func(context.Context, Fence) (result func() (news bool)) {
	if !a.enabled(now) {
		return func(context.Context, Fence) func() bool { return func() bool { return false } }
	}
	var watched []Member
	for _, m := range members[min(1, len(members)):] {
		if m.Attends {
			watched = append(watched, m)
		}
	}
	if len(members) > 0 { // otherwise the others are not known yet, and are watched as soon as they are
		a.next = now.Add(watchEvery)
	}
	attender := a.attender
	return func(ctx context.Context, fence Fence) func() bool {
		ctx, cancel := context.WithTimeout(ctx, min(a.cfg.Lease/liveness.RenewalsPerLease, attendTimeout))
		defer cancel()
		absent, err := attender.Attend(ctx, fence, watched)
		if err != nil && ctx.Err() != nil {
			err = ctx.Err()
		}
		return func() bool { return a.returned(watched, absent, err, now) }
	}
}

func (a *attendance) returned(watched []Member, absent []string, err error, sent time.Time) (news bool) {
	switch err = a.loop.timeouts.leaseReturned(sent, err); {
	case errors.Is(err, errors.ErrUnsupported):
		a.attender = nil
	case errors.Is(err, context.DeadlineExceeded): // such calls would keep the renewals waiting
		a.detector.Blinded(sent)
		a.restEnds = latest(a.restEnds, sent.Add(a.cfg.Lease))
	case err != nil:
		if a.detector.Blinded(sent); !a.failing {
			a.broke = true
			a.next = sent // a new connection is needed before the peers give up
		}
	default:
		news = a.detector.Watched(allVitals(watched), absent, sent)
	}
	a.failing = err != nil
	return news
}

// evictedEarly is told that peers have evicted this relay while it attended and its lease was good.
func (a *attendance) evictedEarly(now time.Time) {
	if now.Sub(a.restEnds) > a.rests.base { // a set-up that hides sessions shows right after a rest
		a.rests.reset()
	}
	rest := a.rests.next()
	a.restEnds = now.Add(rest)
	a.log.Warn("another relay missed this relay's database session: takeovers wait for the lease", "for", rest.Round(time.Second))
}
