package branches

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/naming"
)

// # A branch ends only by name
//
// A route may leave out a recorded branch only if the record says that it is retired, or if the route
// names it in formerly. Otherwise the relay lacks the branch, as with an outdated file. It leaves the
// record as it is, so the topic waits, and it is not ready. That needs no other relay as a witness.
//
// A relay learns the records from its fetches. One that does not fetch surveys them instead: at its
// start, after a reload, and from time to time while it lacks a branch.

const (
	surveyEvery = 5 * time.Second
	// listedLacks bounds [Registry.Lacks].
	listedLacks = 8
)

// Events are told of changes, synchronously.
type Events interface {
	// BranchLacked gets the first branch that the routes lack, or nil when they lack none any more.
	BranchLacked(error)
}

// Lacks returns the stored topics of the copies of the first branches that the routes lack.
func (r *Registry) Lacks() []string { return r.lacks }

// noteLack reports whether that is news. branch is "" if the topic's route lacks none.
func (r *Registry) noteLack(topic, branch string) bool {
	if r.lacking[topic] == branch {
		return false
	}
	delete(r.lacking, topic)
	if branch != "" {
		r.lacking[topic] = branch
	}
	return true
}

// reportLacks follows some calls of noteLack.
func (r *Registry) reportLacks() {
	before := r.lacks
	r.lacks = nil
	topics := slices.Sorted(maps.Keys(r.lacking))
	for _, topic := range topics[:min(len(topics), listedLacks)] {
		r.lacks = append(r.lacks, naming.CopyTopic(topic, r.lacking[topic]))
	}
	switch {
	case slices.Equal(before, r.lacks):
	case len(r.lacks) == 0:
		r.Log.Info("the routes no longer lack a branch")
		r.events.BranchLacked(nil)
	default:
		err := routing.LackedBranch(naming.CutBranch(r.lacks[0]))
		r.Log.Warn("not ready", "cause", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
		r.events.BranchLacked(err)
	}
}

// Survey reads the records, before the loop runs.
func (r *Registry) Survey(ctx context.Context) {
	if r.bulk.Records != nil && r.lease.Exists() {
		r.survey(ctx)()
	}
}

// survey runs outside the loop, and its result inside.
func (r *Registry) survey(ctx context.Context) func() {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	records, err := r.bulk.Records(ctx, nil)
	return func() {
		r.surveying, r.nextSurvey = false, time.Now().Add(surveyEvery)
		if err == nil && !r.isCurrent() {
			r.surveyed(records)
		}
	}
}

// surveyed takes only the records that show a lack, or the end of one.
func (r *Registry) surveyed(records []driver.Control) {
	r.wantsSurvey = false
	topics := slices.Collect(maps.Keys(r.lacking))
	for _, c := range records {
		if route := r.router.RouteOf(c.Name); route != nil && route.Lacks(c.Reason) != "" {
			topics = append(topics, c.Name)
		}
	}
	r.readSome(topics, records)
}

// surveyAgain is told that the routes have changed. If the store cannot be surveyed, a relay that
// does not fetch must not judge its new routes by records that may have changed since its last fetch.
func (r *Registry) surveyAgain(now time.Time) {
	r.wantsSurvey, r.nextSurvey = true, now
	if r.bulk.Records == nil && !r.lease.Delivers() {
		r.surveyed(nil)
	}
}

func (r *Registry) stepSurvey(now time.Time) {
	if r.isCurrent() {
		r.wantsSurvey = false
	}
	wanted := r.wantsSurvey || len(r.lacking) > 0
	if !wanted || r.surveying || r.bulk.Records == nil {
		return
	}
	idle := !r.lease.Delivers() && r.lease.Valid(now)
	if idle && !r.Loop.Stopping() && r.Loop.Reached(r.nextSurvey, now) {
		r.surveying = true
		r.Loop.Query(eventloop.MaintenanceTimeout, r.survey)
	}
}

// isCurrent reports whether the relay fetches, and has listed the records since it last gained lanes.
func (r *Registry) isCurrent() bool { return r.current && r.lease.Delivers() }
